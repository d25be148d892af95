//! Groups that cannot be trained on, found before any arithmetic.
//! The coordinator checks what workers send; this is what a learner needs to be true.

use crate::error::LearnerError;
use crate::learner::Learner;
use quorum_core::types::Completion;
use quorum_proto::v1;

/// Times that groups of a step are refused before the learner gives up; the coordinator does so earlier.
const MAX_ATTEMPTS: usize = 20;

/// Which groups hold tokens that the policy gives no probability, or cannot be read, and why. `forbidden` is ascending.
pub fn unusable(items: &[v1::BatchItem], vocabulary: usize, forbidden: &[u32]) -> Vec<v1::RefusedGroup> {
    let impossible = |t: &&u32| **t as usize >= vocabulary || forbidden.binary_search(t).is_ok();
    let wrong = |c: &v1::CompletionMsg| match c.tokens.iter().find(impossible) {
        Some(token) => Some(format!("sample {} has token {token}, which the policy gives no probability", c.sample)),
        None if c.tokens.is_empty() => Some(format!("sample {} has no tokens", c.sample)),
        None => Completion::try_from(c.clone()).err().map(|e| e.to_string()),
    };
    let refused = |group: &v1::GroupMsg| {
        let reason = group.completions.iter().find_map(wrong)?;
        Some(v1::RefusedGroup { slot: group.slot, nats: 0.0, reason })
    };
    items.iter().filter_map(|item| item.group.as_ref()).filter_map(refused).collect()
}

impl Learner<'_> {
    /// The batch of the present step, once all its groups can be trained on; `None` at the end of the run.
    pub(crate) fn usable_batch(&mut self) -> Result<Option<(v1::BatchHead, Vec<v1::BatchItem>)>, LearnerError> {
        for _ in 0..MAX_ATTEMPTS {
            let Some((head, items)) = self.connection.next_batch(self.step)? else { return Ok(None) };
            // Replayed steps were already trained on, and supervised responses come from the data, so neither can be
            // resampled.
            let sampled = self.config.objective.kind.samples() && head.expected_digest.is_empty();
            let vocabulary = self.model.config.text.vocab_size;
            let forbidden = &self.policy.forbidden;
            let refused = if sampled { unusable(&items, vocabulary, forbidden) } else { Vec::new() };
            if refused.is_empty() {
                return Ok(Some((head, items)));
            }
            for group in &refused {
                tracing::warn!(step = self.step + 1, slot = group.slot, reason = group.reason, "group refused");
            }
            self.report_refused(refused)?;
        }
        let reason = format!("{MAX_ATTEMPTS} times it held groups that cannot be trained on");
        Err(LearnerError::Batch { step: self.step, reason })
    }
}
