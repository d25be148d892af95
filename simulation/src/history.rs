//! Checks the replies that members receive against the invariants of ARCHITECTURE.md, as they happen.
//! Never reads the coordinator's state.

use crate::arithmetic::NO_ANSWER;
use anyhow::ensure;
use quorum_core::RunConfig;
use quorum_core::digest::params_digest;
use quorum_learner::batch::Batch;
use quorum_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// What a lease asks for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Task {
    purpose: v1::Purpose,
    /// The step, or for an evaluation the version.
    step: u64,
    slot: u32,
}

/// Violations name a task briefly, as in `(Train, 2, 0)`.
impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({:?}, {}, {})", self.purpose, self.step, self.slot)
    }
}

#[derive(Default)]
pub struct History {
    /// The first thing that must not have happened.
    pub violation: Option<String>,
    /// Rises whenever the run gets further.
    pub progress: u64,
    pub complete: bool,
    /// Steps whose commit the learner was assured of.
    pub committed: u64,
    /// Groups in the batches of all steps.
    pub trained: u64,
    /// Weights as the learner made them.
    pub versions: BTreeMap<u64, Vec<f32>>,
    /// Of all acknowledgements and their times: two runs with the same went the same way.
    pub fingerprint: blake3::Hasher,
    leases: BTreeMap<u64, Task>,
    /// Tasks whose group was acknowledged as accepted.
    accepted: BTreeSet<Task>,
    epoch: u64,
}

impl History {
    /// Notes an error, if it is the first.
    pub fn check(&mut self, held: impl FnOnce(&mut Self) -> anyhow::Result<()>) {
        if let Err(error) = held(self) {
            self.violation.get_or_insert(format!("{error:#}"));
        }
    }

    /// A coordinator has read its ledger.
    pub fn recovered(&mut self, ledger: &quorum_store::ledger::History) -> anyhow::Result<()> {
        let steps = ledger.steps.len() as u64;
        let acknowledged = self.committed;
        ensure!(ledger.epoch > self.epoch, "INV-4: epoch {} follows {}", ledger.epoch, self.epoch);
        ensure!(steps >= acknowledged, "INV-4: {acknowledged} steps were committed, the ledger has {steps}");
        self.epoch = ledger.epoch;

        let uncommitted = self.accepted.iter().filter(|task| task.purpose == v1::Purpose::Train && task.step >= steps);
        for Task { step, slot, .. } in uncommitted {
            ensure!(
                ledger.open_groups.contains(&(*step, *slot)),
                "INV-1: slot {slot} of step {step} was accepted and is lost"
            );
        }
        let answered: BTreeSet<_> =
            ledger.evals.iter().map(|row| (row.purpose.as_str(), row.version, row.slot)).collect();
        for task in self.accepted.iter().filter(|task| task.purpose != v1::Purpose::Train) {
            let name = quorum_proto::wire::task_kind(task.purpose.into())?.name();
            ensure!(answered.contains(&(name, task.step, task.slot)), "INV-1: {task:?} was accepted and is lost");
        }
        Ok(())
    }

    /// An engine is to answer a lease with these weights.
    pub fn leased(&mut self, lease: &v1::LeaseGrant, weights: &[f32]) -> anyhow::Result<()> {
        let id = lease.lease_id;
        let version = lease.version;
        let before = self.leases.insert(id, Task { purpose: lease.purpose(), step: lease.step, slot: lease.slot });
        ensure!(before.is_none(), "INV-5: lease {id} was granted twice");
        let published = self.versions.get(&version).is_some_and(|made| made == weights);
        ensure!(published, "INV-8: a worker samples version {version} from weights {}", params_digest(weights));
        Ok(())
    }

    /// Records that the coordinator acknowledged this lease's group as accepted.
    pub fn accepted(&mut self, lease: u64) -> anyhow::Result<()> {
        let task = self.leases.get(&lease);
        ensure!(task.is_some_and(|task| self.accepted.insert(*task)), "INV-1: {task:?} was accepted twice");
        self.progress += 1;
        Ok(())
    }

    /// Whether any such acknowledgement has been recorded.
    pub fn has_acknowledgements(&self) -> bool {
        !self.accepted.is_empty()
    }

    /// The learner has made `weights` of a batch.
    pub fn learned(
        &mut self,
        (head, items): (&v1::BatchHead, &[v1::BatchItem]),
        weights: &[f32],
        config: &RunConfig,
    ) -> anyhow::Result<()> {
        let step = head.step;
        let rollout = &config.rollout;
        let groups = || items.iter().filter_map(|item| item.group.as_ref());
        let rows: BTreeSet<u64> = groups().map(|group| group.prompt).collect();
        let expected = rollout.prompts_per_step as usize;
        let whole =
            rows.len() == items.len() && (rows.len() == expected || rollout.refill > 0 && rows.len() > expected);
        ensure!(whole, "INV-1: step {step} has {} groups of {} prompts, not {expected}", items.len(), rows.len());
        for v1::GroupMsg { slot: prompt_index, version, completions, rewards, .. } in groups() {
            let all = completions.iter().map(|c| c.sample).eq(0..rollout.group_size);
            ensure!(all, "INV-2: slot {prompt_index} of step {step} has {} samples", completions.len());
            ensure!(
                *version == step.saturating_sub(rollout.max_lag.into()),
                "INV-3: step {step} has a group of version {version}"
            );
            let rewarded = completions.iter().zip(rewards).any(|(c, reward)| c.text == NO_ANSWER && *reward > 0.0);
            ensure!(!rewarded, "INV-9: slot {prompt_index} of step {step} rewards a missing answer");
        }
        for item in Batch::read(head, items.to_vec(), config)?.items {
            let sum: f32 = item.sequences.iter().map(|s| s.advantage).sum();
            ensure!(sum.abs() < 1e-4, "INV-6: advantages of a group of step {step} add up to {sum}");
        }
        match self.versions.insert(step + 1, weights.to_vec()) {
            Some(before) => ensure!(before == weights, "INV-1: step {step} was handed out again with other groups"),
            None => self.trained += items.len() as u64,
        }
        self.progress += 1;
        Ok(())
    }
}
