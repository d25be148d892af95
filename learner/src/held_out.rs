//! Measures the loss of SFT on held-out rows: the mean over their responses' tokens, in nats.

use crate::batch::Batch;
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::reference::Reader;

#[derive(Debug, Clone, Copy)]
pub struct HeldOutLoss {
    /// NaN if a value was not finite.
    pub mean: f64,
    pub rows: usize,
}

impl Learner<'_> {
    /// Measures the weights after `steps` steps, if that is due. The ledger has the loss of a replayed step already.
    pub(crate) fn measure_held_out(&mut self, batch: &Batch, steps: u64) -> Result<Option<HeldOutLoss>, LearnerError> {
        let config = self.config.clone();
        let is_due = steps == config.run.steps || steps.is_multiple_of(config.eval.every);
        if !config.eval.loss || !config.learns_responses() || !is_due || batch.is_replay() {
            return Ok(None);
        }

        let (head, items) = self.connection.fetch_held_out(self.step)?;
        let mut held_out = Batch::read(&head, items, &config)?;
        let items = std::mem::take(&mut held_out.items);
        let mut own_sum = 0.0;
        // So many rows are known to fit into memory.
        for chunk in items.chunks(config.rollout.prompts_per_step.max(1) as usize) {
            self.connection.check()?;
            held_out.items = chunk.to_vec();
            let packs = self.encode(&held_out)?;
            for pack in self.score(&packs, Reader::Policy)? {
                own_sum -= if pack.is_empty() { f64::NAN } else { pack.iter().flatten().copied().map(f64::from).sum() };
            }
        }

        let sums = self.group.agree("the held-out loss", Ok(own_sum.to_le_bytes().to_vec()))?;
        let sum: f64 = sums.into_iter().map(|bytes| bytes.try_into().map_or(f64::NAN, f64::from_le_bytes)).sum();
        let tokens: usize = items.iter().flat_map(|item| &item.sequences).map(|sequence| sequence.tokens.len()).sum();
        Ok((tokens > 0).then(|| HeldOutLoss { mean: sum / tokens as f64, rows: items.len() }))
    }
}
