//! Exchanges a gradient batch's losses between ranks, and reports groups whose worker log-probs differ from the
//! learner's.

use crate::batch::{Packs, Part};
use crate::error::LearnerError;
use crate::learner::{COMMIT_TIMEOUT, Learner, RETRY_TIMEOUT};
use crate::losses::{self, BatchLosses, PackLosses};
use crate::mismatch::{self, Differing};
use quorum_proto::v1;
use std::time::Instant;

/// The first byte of a message that holds losses. A rank whose values were not finite sends an empty message.
const HAS_LOSSES: u8 = 1;

impl Learner<'_> {
    /// Sums the losses of all ranks in pack order, as a single rank would. Returns `None` if any rank has none because
    /// its values were not finite. Fails if a worker's log-probs differ from the learner's where they must be equal.
    pub(crate) fn exchange_losses(
        &mut self,
        packs: &Packs,
        part: &Part,
        own: Result<Option<Vec<PackLosses>>, LearnerError>,
    ) -> Result<Option<BatchLosses>, LearnerError> {
        let start = Instant::now();
        let messages = self.group.agree("losses of a gradient batch", own.map(encode_message))?;
        self.timer.add("all_reduce", start);
        if messages.iter().any(Vec::is_empty) {
            return Ok(None);
        }

        let owners = packs.outline.owners(&part.packs, self.group.share());
        let Some(losses) = decode_in_pack_order(&messages, &owners) else {
            return Err(LearnerError::Batch {
                step: self.step,
                reason: "losses of a rank do not fit the batch".into(),
            });
        };
        let mismatched = self.check_mismatches(packs, part, &losses)?;
        Ok(Some(BatchLosses { mismatched, ..BatchLosses::sum(&losses) }))
    }

    /// Returns how many groups differ from the learner's log-probs by more than the bound.
    /// Fails if a group that must match exactly differs at all.
    fn check_mismatches(&mut self, packs: &Packs, part: &Part, losses: &[PackLosses]) -> Result<u64, LearnerError> {
        let prompt_indices = packs.outline.in_part(part).iter().map(|(prompt_index, ..)| *prompt_index);
        let differences = losses.iter().map(|pack| pack.mismatch);
        let found = mismatch::judge(prompt_indices.zip(differences), &packs.sampled_by, self.config.mismatch_bound());

        if let Some(worst) = mismatch::worst(&found.broken) {
            return Err(self.refuse_mismatched(worst.clone(), &found.broken));
        }
        if self.group.leads()
            && let Some(worst) = mismatch::worst(&found.beyond)
        {
            tracing::warn!(
                step = self.step,
                slot = worst.slot,
                worker = worst.by.worker,
                nats = worst.nats,
                groups = found.beyond.len(),
                "log-probs differ by more than learner.max_mismatch_nats"
            );
        }
        Ok(found.beyond.len() as u64)
    }

    /// Reports groups whose log-probs should have matched exactly but do not; the coordinator drops them and ends the
    /// run. Every rank finds the same groups, and exits once rank 0 has sent the report.
    fn refuse_mismatched(&mut self, worst: Differing, broken: &[Differing]) -> LearnerError {
        let to_refusal =
            |group: &Differing| v1::RefusedGroup { slot: group.slot as u32, nats: group.nats, reason: String::new() };
        if let Err(error) = self.report_refused(broken.iter().map(to_refusal).collect()) {
            tracing::warn!(%error, "the coordinator was not told of the groups that differ");
        }
        LearnerError::Mismatch {
            step: self.step,
            slot: worst.slot,
            worker: worst.by.worker,
            instruction_set: worst.by.instruction_set,
            nats: worst.nats,
            groups: broken.len(),
        }
    }

    /// Reports refused groups to the coordinator. Rank 0 sends the report while the other ranks wait.
    pub(crate) fn report_refused(&mut self, groups: Vec<v1::RefusedGroup>) -> Result<(), LearnerError> {
        let reported = if self.group.leads() { self.send_refusal(groups) } else { Ok(()) };
        self.group.ensure_all_ok("groups that are refused", reported)
    }

    fn send_refusal(&self, groups: Vec<v1::RefusedGroup>) -> Result<(), LearnerError> {
        let session = &self.connection.session;
        let step = self.step;
        let link = &session.link;
        let attempt = || async {
            let caller = Some(session.caller(format!("refuse-{step}")));
            let request = v1::RefuseRequest { caller, step, groups: groups.clone() };
            link.call("Refuse", COMMIT_TIMEOUT, link.learner().refuse(request)).await
        };
        self.connection.wait(session.retry("Refuse", RETRY_TIMEOUT, attempt))?;
        Ok(())
    }
}

fn encode_message(own: Option<Vec<PackLosses>>) -> Vec<u8> {
    let Some(own) = own else { return Vec::new() };
    let mut message = vec![HAS_LOSSES];
    message.extend(losses::to_bytes(&own));
    message
}

/// Decodes each rank's message and interleaves the losses, given the rank that owns each pack.
/// Returns `None` if a message is malformed or holds too few packs.
fn decode_in_pack_order(messages: &[Vec<u8>], owners: &[usize]) -> Option<Vec<PackLosses>> {
    let mut by_rank = Vec::with_capacity(messages.len());
    for message in messages {
        let (_marker, payload) = message.split_first()?;
        by_rank.push(losses::from_bytes(payload)?.into_iter());
    }
    owners.iter().map(|&rank| by_rank.get_mut(rank)?.next()).collect()
}
