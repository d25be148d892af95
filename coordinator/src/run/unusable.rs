//! Groups that are untrainable or damaged in the ledger. They are detected on submission, when the ledger is opened,
//! when the batch is read, or by the learner. Each is dropped and its prompt resampled, so the run's result is bitwise
//! the same as without them.

use super::actor::Actor;
use super::counts;
use super::error::{RunError, Unreadable};
use quorum_cluster::foreign::{REASON, printable};
use quorum_core::task::TaskKind;
use quorum_proto::v1::{self, SubmitOutcome};
use quorum_scheduler::{InvalidGroupAction, ONE_BUILD, Refusal, Task, Unusable};
use quorum_store::ledger::Write;
use quorum_votes::check;

/// A step's groups by prompt index, each decoded or with its read error.
pub(super) type StoredGroups = Vec<(u32, Result<v1::GroupMsg, Unreadable>)>;

impl Actor {
    /// Ends the lease of a submission that failed validation before it reached the state machine.
    pub(super) async fn reject_submission(
        &mut self,
        caller: &v1::Caller,
        lease: u64,
        fence: u64,
        reason: &str,
    ) -> Result<(), Refusal> {
        self.check_caller(caller)?;
        let now = self.epoch.now();
        let id = &caller.caller_id;
        let action = self.state.reject(now, id, lease, fence, reason)?;
        counts::submission(SubmitOutcome::Invalid);
        if let Some(left_out) = self.observed.complaints.about(now, id) {
            tracing::warn!(worker = id, lease, reason, left_out, "invalid submission");
        }
        if let Some(action) = action {
            self.observed.lease_ended(lease, "invalid", None);
            self.wake();
            self.act_on_invalid_group(action).await;
        }
        Ok(())
    }

    /// A step's groups in prompt order; `None` if some are unusable, in which case those are dropped for resampling.
    ///
    /// # Errors
    /// The step's groups cannot be loaded.
    pub(super) async fn load_usable_groups(&mut self, step: u64) -> Result<Option<Vec<v1::GroupMsg>>, RunError> {
        let stored = self.load_groups(step).await?;
        let unusable = self.find_unusable_groups(step, &stored);
        if unusable.is_empty() {
            return Ok(Some(stored.into_iter().map(|(_, group)| group).collect::<Result<_, _>>()?));
        }
        // On a full disk they stay in the ledger, and are detected again next time.
        let _ = self.sample_again(step, unusable).await;
        Ok(None)
    }

    /// Finds a step's unusable groups, by prompt index. The open step is validated once, however often the learner
    /// requests it. A committed step has been trained on, so its groups only need to be readable.
    fn find_unusable_groups(&mut self, step: u64, stored: &StoredGroups) -> Vec<(u32, Unusable)> {
        if self.inputs.supervised() {
            return Vec::new();
        }
        let is_validated = self.validated_step == Some(step) || step < self.state.committed();
        let wrong = |(prompt_index, group): &(u32, Result<v1::GroupMsg, Unreadable>)| {
            let task = Task { purpose: TaskKind::Train, step, slot: *prompt_index };
            let (worker, reason) = match group {
                Ok(_) if is_validated => return None,
                Ok(group) => (
                    group.worker.as_str(),
                    check::validate_stored(&self.inputs, task, group.clone()).err()?.to_string(),
                ),
                Err(unreadable) => ("", unreadable.to_string()),
            };
            // A ledger may come from anyone.
            let plain = |text: &str| printable(text, REASON);
            Some((*prompt_index, Unusable { worker: plain(worker), reason: plain(&reason) }))
        };
        let found: Vec<_> = stored.iter().filter_map(wrong).collect();
        self.validated_step = found.is_empty().then_some(step);
        found
    }

    /// Drops groups from the ledger and reopens their prompts.
    /// If training has moved past the step, the run fails and resamples them on resume.
    ///
    /// # Errors
    /// The disk is full; retry later.
    pub(super) async fn sample_again(&mut self, step: u64, groups: Vec<(u32, Unusable)>) -> Result<(), Refusal> {
        let Some((prompt_index, first)) = groups.first() else { return Ok(()) };
        let more = if groups.len() > 1 { format!(" (and {} more)", groups.len() - 1) } else { String::new() };
        let by = if first.worker.is_empty() { String::new() } else { format!(" of worker `{}`", first.worker) };
        let message =
            format!("step {}: the group{by} for slot {prompt_index}{more} cannot be used: {}", step + 1, first.reason);
        let write = Write::Forget { step, slots: groups.iter().map(|(prompt_index, _)| *prompt_index).collect() };
        match self.ledger.commit(vec![write]).await {
            Err(error) if error.is_full() => return Err(Refusal::Later(error.to_string())),
            Err(error) => {
                self.fail(error.to_string()).await;
                return Ok(());
            }
            Ok(()) => {}
        }
        self.validated_step = None;
        let Some(action) = self.state.reopen(self.epoch.now(), step, &groups) else {
            let dir = quorum_core::shell::path(self.dir.path());
            self.fail(format!("{message}; it is sampled again with quorum resume {dir}")).await;
            return Ok(());
        };
        let samples = TaskKind::Train.samples(&self.inputs.config).len() * groups.len();
        self.observed.tally.samples = self.observed.tally.samples.saturating_sub(samples as u64);
        for (prompt_index, Unusable { worker, reason }) in &groups {
            tracing::info!(step = step + 1, slot = prompt_index, worker, reason, "unusable group dropped");
        }
        self.observed.note(format!("{message}; sampling it again"));
        self.act_on_invalid_group(action).await;
        Ok(())
    }

    /// Reports a worker that is barred from further prompts, or fails the run if a retry cannot be expected to help.
    async fn act_on_invalid_group(&mut self, action: InvalidGroupAction) {
        match action {
            InvalidGroupAction::Again => {}
            InvalidGroupAction::Barred(message) => self.observed.note(message),
            InvalidGroupAction::Hopeless(reason) => {
                let dir = quorum_core::shell::path(self.dir.path());
                self.fail(format!("{reason}. {ONE_BUILD}, then run quorum resume {dir}")).await;
            }
        }
    }
}
