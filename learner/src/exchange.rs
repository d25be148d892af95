//! Exchanges a gradient batch's losses between ranks, and reports groups whose worker log-probs differ from the
//! learner's.

use crate::batch::{Packs, Part};
use crate::error::LearnerError;
use crate::learner::{COMMIT, Learner, RETRY_TIMEOUT};
use crate::losses::{self, BatchLosses, PackLosses};
use crate::mismatch;
use quorum_proto::v1;
use std::time::Instant;

impl Learner<'_> {
    /// The losses of all ranks, added up in the order of one rank.
    /// `None` if those of some rank are. Ends the step if log-probs differ that must not.
    pub(crate) fn exchange(
        &mut self,
        packs: &Packs,
        part: &Part,
        own: Result<Option<Vec<PackLosses>>, LearnerError>,
    ) -> Result<Option<BatchLosses>, LearnerError> {
        let start = Instant::now();
        // One byte before the losses; nothing = not finite.
        let message = own.map(|own| own.map(|own| [&[1][..], &losses::to_bytes(&own)].concat()).unwrap_or_default());
        let messages = self.group.agree("losses of a gradient batch", message)?;
        self.timer.add("all_reduce", start);
        if messages.iter().any(Vec::is_empty) {
            return Ok(None);
        }
        let torn = || LearnerError::Batch { step: self.step, reason: "losses of a rank do not fit the batch".into() };
        let open = |message: &Vec<u8>| losses::from_bytes(message.get(1..)?).map(Vec::into_iter);
        let mut ranks = messages.iter().map(open).collect::<Option<Vec<_>>>().ok_or_else(torn)?;
        let owners = packs.outline.owners(&part.packs, self.group.share());
        let next = |rank: usize| ranks.get_mut(rank).and_then(Iterator::next).ok_or_else(torn);
        let all = owners.into_iter().map(next).collect::<Result<Vec<_>, _>>()?;
        let prompt_indices = packs
            .outline
            .packs
            .get(part.packs.clone())
            .unwrap_or_default()
            .iter()
            .map(|(prompt_index, ..)| *prompt_index);
        let compared = prompt_indices.zip(all.iter().map(|p| p.mismatch));
        let found = mismatch::judge(compared, &packs.sampled_by, self.config.mismatch_bound());
        if let Some(worst) = mismatch::worst(&found.broken).cloned() {
            return Err(self.refuse(worst, &found.broken));
        }
        if let Some(worst) = mismatch::worst(&found.beyond).filter(|_| self.group.leads()) {
            let prompt_index = worst.slot;
            let worker = &worst.by.worker;
            let nats = worst.nats;
            tracing::warn!(
                step = self.step,
                slot = prompt_index,
                worker,
                nats,
                groups = found.beyond.len(),
                "log-probs differ by more than learner.max_mismatch_nats"
            );
        }
        Ok(Some(BatchLosses { mismatched: found.beyond.len() as u64, ..BatchLosses::of(&all) }))
    }

    /// Reports groups whose log-probs should have matched exactly but do not; the coordinator drops them and ends the
    /// run. Every rank finds the same groups, and exits once rank 0 has sent the report.
    fn refuse(&mut self, worst: mismatch::Differing, broken: &[mismatch::Differing]) -> LearnerError {
        let group =
            |d: &mismatch::Differing| v1::RefusedGroup { slot: d.slot as u32, nats: d.nats, reason: String::new() };
        if let Err(error) = self.report_refused(broken.iter().map(group).collect()) {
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
        let c = &self.connection;
        let caller = Some(c.session.caller(format!("refuse-{}", self.step)));
        let request = v1::RefuseRequest { caller, step: self.step, groups };
        let mut reported = Ok(Vec::new());
        if self.group.leads() {
            reported = c.wait(c.session.retry("Refuse", RETRY_TIMEOUT, || {
                let link = c.session.link.clone();
                let request = request.clone();
                async move { link.call("Refuse", COMMIT, link.learner().refuse(request)).await.map(|_| Vec::new()) }
            }));
        }
        self.group.agree("groups that are refused", reported).map(drop)
    }
}
