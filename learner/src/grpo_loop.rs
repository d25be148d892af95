//! The training loop: receive a batch, update the weights, publish them and commit the step.
//! The other modules implement each stage.

use crate::batch::Batch;
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::metrics::StepRecord;
use crate::schedule::learning_rate;
use quorum_core::health::rollback;

/// Trains until the coordinator has no more steps. Every rank runs this loop; only rank 0 publishes and commits.
/// After a crash, committed steps are replayed through the same code and must produce bit-identical weights.
///
/// # Errors
/// Any failure that prevents a step from being committed. An uncommitted step leaves no trace (INV-10).
pub fn run(learner: &mut Learner) -> Result<(), LearnerError> {
    steps(learner).map_err(|error| learner.cause(error))
}

fn steps(learner: &mut Learner) -> Result<(), LearnerError> {
    learner.publish()?;
    while let Some(batch) = learner.receive_batch()? {
        let record = match &batch.rollback_to {
            None => learn(learner, &batch)?,
            Some(checkpoint) => learner.roll_back(&batch, checkpoint)?,
        };
        learner.advance(&batch)?;
        let checkpoint = learner.checkpoint(&batch)?;
        learner.publish()?;
        learner.commit(record, checkpoint)?;
    }
    Ok(())
}

fn learn(learner: &mut Learner, batch: &Batch) -> Result<StepRecord, LearnerError> {
    let packs = learner.encode(batch)?;
    let reference = learner.reference_logprobs(&packs)?;
    let old = learner.old_logprobs(&packs)?;
    let rate = learning_rate(&learner.config.optim, learner.config.run.horizon(learner.step()), learner.step());
    let rate = rate * rollback::rate_factor(batch.rollbacks);
    let lag = learner.step() - learner.config.sampled_by(learner.step());
    let mut record = StepRecord::of(batch, rate, reference.is_some(), lag);
    for part in &packs.parts {
        if let Some(losses) = learner.accumulate(&packs, part, old.as_deref(), reference.as_deref())? {
            let stats = learner.optimizer_step(part, rate)?;
            record.add(&losses, &stats);
        } else {
            record.skip_non_finite();
        }
    }
    Ok(record)
}
