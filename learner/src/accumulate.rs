//! The forward and backward pass over one gradient batch, which is the part of a step's data that one optimiser step
//! learns from. Each rank computes its own share of the *packs*, each of which is a prompt with its responses.

use crate::batch::{Packs, Part};
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::losses::{BatchLosses, PackLosses};
use crate::objective::GradientBatch;
use crate::reference::{self, Reader};
use quorum_core::objective::ObjectiveError;
use quorum_engine::EngineError;
use std::time::Instant;

impl Learner<'_> {
    /// Accumulates the gradient of this rank's packs of one gradient batch, and returns the losses of all ranks.
    /// If any rank met a value that is not finite, all ranks drop their gradient and return `None`.
    ///
    /// `old` and `reference` have the log-probs under the weights before this step and under the reference policy, by
    /// pack, response and token.
    ///
    /// # Errors
    /// The engine or the objective fails on any rank, or the learner was asked to stop.
    pub fn accumulate(
        &mut self,
        packs: &Packs,
        part: &Part,
        old: Option<&[Vec<Vec<f32>>]>,
        reference: Option<&[Vec<Vec<f32>>]>,
    ) -> Result<Option<BatchLosses>, LearnerError> {
        self.connection.check()?;

        let start = Instant::now();
        let rule = self.rule.clone();
        let batch = GradientBatch {
            rule: &rule,
            packs: packs.in_part(part),
            old: old.and_then(|logprobs| logprobs.get(part.own.clone())),
            reference: reference.and_then(|logprobs| logprobs.get(part.own.clone())),
            normaliser: rule.normaliser(&packs.outline, part, self.config.rollout.max_new_tokens as usize),
        };
        let own_losses = match self.run_backward(&batch) {
            Ok(losses) => Ok(Some(losses)),
            Err(LearnerError::Engine { source: EngineError::NotFinite(location), .. }) => {
                tracing::error!(step = self.step + 1, place = location, "gradient batch skipped: not finite");
                Ok(None)
            }
            // The error is not returned yet, because the other ranks must be told of it first.
            Err(error) => Err(error),
        };
        self.timer.add("forward_backward", start);

        let losses = self.exchange_losses(packs, part, own_losses)?;
        if losses.is_none() {
            self.backend.clear_gradient()?;
        }
        Ok(losses)
    }

    /// Adds the gradient of this rank's packs to the backend's, and returns their losses.
    fn run_backward(&mut self, batch: &GradientBatch<'_>) -> Result<Vec<PackLosses>, LearnerError> {
        let step = self.step;
        let objective_error = |error: ObjectiveError| LearnerError::Batch { step, reason: error.to_string() };

        // A rank that has nothing to add still calls the backend, where the other ranks may wait for it.
        let inputs = if batch.is_finite() { reference::packs(batch.packs, Reader::Policy) } else { Vec::new() };
        let questions = Vec::from_iter(batch.packs.iter().map(|pack| pack.slot));
        let (backend, cx) = self.backend_and_context();
        let backend_result = batch
            .with_objective(|objective| backend.backward(cx, &inputs, &questions, objective))
            .map_err(objective_error)?;
        let scores = backend_result?;

        if !batch.is_finite() {
            let source = EngineError::NotFinite("log-probs before the first update".into());
            return Err(LearnerError::Engine { step, source });
        }
        batch.pack_losses(&scores).map_err(objective_error)
    }
}
