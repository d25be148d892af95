//! The training loop: receive a batch, update the weights, publish them and commit the step.
//! Each stage is a method of [`Learner`]. The advantages are computed in `batch/sequences.rs`, the GRPO loss in
//! `core/src/objective.rs`, and the sum of the ranks' gradients in `zero.rs`.
//!
//! A *batch* holds one group of sampled responses for each prompt of a step. A *pack* is one encoded prompt with the
//! responses that share its forward pass. The packs are split into *parts*, or gradient batches, and the optimiser
//! takes one step for each part, as it would for a minibatch.

use crate::batch::Batch;
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::metrics::StepRecord;

/// Trains until the coordinator has no more steps. Every rank runs this loop; only rank 0 publishes and commits.
/// After a crash, committed steps are replayed through the same code, which on CPUs gives bitwise identical
/// weights.
///
/// # Errors
/// Any failure that prevents a step from being committed. An uncommitted step leaves no trace (INV-10).
pub fn run(learner: &mut Learner) -> Result<(), LearnerError> {
    run_steps(learner).map_err(|error| learner.cause(error))
}

fn run_steps(learner: &mut Learner) -> Result<(), LearnerError> {
    // The workers need the current weights before they can sample a batch.
    learner.publish()?;

    while let Some(batch) = learner.receive_batch()? {
        let record = match &batch.rollback_to {
            None => train(learner, &batch)?,
            Some(checkpoint) => learner.roll_back(&batch, checkpoint)?,
        };
        learner.advance(&batch)?;
        let checkpoint = learner.checkpoint(&batch)?;
        learner.publish()?;
        learner.commit(record, checkpoint)?;
    }
    Ok(())
}

/// Updates the weights from one batch, and returns the step's metrics.
fn train(learner: &mut Learner, batch: &Batch) -> Result<StepRecord, LearnerError> {
    let start_loss = if batch.step == 0 { learner.measure_held_out(batch, 0)? } else { None };
    let packs = learner.encode(batch)?;
    let reference = learner.reference_logprobs(&packs)?;
    let old = learner.old_logprobs(&packs)?;
    let learning_rate = learner.learning_rate(batch);

    let mut record = StepRecord::new(batch, learning_rate, reference.is_some(), learner.staleness());
    for part in &packs.parts {
        let Some(losses) = learner.accumulate(&packs, part, old.as_deref(), reference.as_deref())? else {
            record.skip_non_finite();
            continue;
        };
        // This also sums the gradient over the ranks.
        let stats = learner.optimizer_step(part, learning_rate)?;
        record.add(&losses, &stats);
    }
    record.add_held_out(start_loss, learner.measure_held_out(batch, batch.step + 1)?);
    Ok(record)
}
