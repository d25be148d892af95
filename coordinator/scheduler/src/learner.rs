//! Rules for what the learner may publish and commit, and in which order.
//! A version in the ledger must keep its digest (INV-8, INV-10).

use super::phase::Phase;
use super::run::RunState;
use quorum_core::Task;
use std::cmp::Ordering;

/// The outcome of a request to publish a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The coordinator should store this version.
    Keep,
    /// An older version published during a replay: valid, but no longer needed.
    Known,
    /// The version cannot be published now; nothing changes.
    Refused(String),
    /// The digest differs from the ledger's, so the run cannot continue.
    Diverged(String),
}

/// The outcome of a request to commit a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitOutcome {
    /// A new commit: make it durable, then call `commit`.
    Fresh,
    /// A replayed or duplicate commit with the correct digest.
    Replayed,
    Refused(String),
    Diverged(String),
}

impl RunState {
    /// Checks a published `version` and its `digest` before the weights are stored.
    pub fn judge_publish(&self, version: u64, digest: &str) -> PublishOutcome {
        if let Some(known) = self.digests.get(&version) {
            if known != digest {
                return PublishOutcome::Diverged(diverged(version, known, digest));
            }
            let newest = version >= self.served.unwrap_or(0);
            let missing = version >= self.needed() && !self.has(version);
            return if newest || missing { PublishOutcome::Keep } else { PublishOutcome::Known };
        }
        self.judge_new(version)
    }

    /// Checks a teacher's weights at `version`. The ledger fixes the teacher's answers, not its digest.
    pub fn judge_teacher(&self, version: u64) -> PublishOutcome {
        match version.cmp(&self.committed) {
            Ordering::Less => PublishOutcome::Known,
            Ordering::Equal => PublishOutcome::Keep,
            Ordering::Greater => self.judge_new(version),
        }
    }

    fn judge_new(&self, version: u64) -> PublishOutcome {
        match self.phase {
            _ if version == 0 && self.committed == 0 => PublishOutcome::Keep,
            Phase::Train { step } if version == step + 1 => PublishOutcome::Keep,
            phase => PublishOutcome::Refused(format!(
                "version {version} cannot be published now: {} steps are committed and the run is {}",
                self.committed,
                phase.describe()
            )),
        }
    }

    /// Called once the store holds `version`.
    /// The digest of version 0 becomes binding now, and later ones when they are committed.
    pub fn published(&mut self, now: f64, version: u64, digest: &str) {
        self.progress_at = self.progress_at.max(now);
        if version == 0 {
            self.digests.entry(0).or_insert_with(|| digest.to_owned());
        }
        self.served = Some(self.served.map_or(version, |s| s.max(version)));
        self.stored.insert(version);
        while self.stored.len() > self.terms.versions() {
            self.stored.pop_first();
        }
        self.turns.iter_mut().for_each(|turns| turns.loaded |= version >= self.committed);
        self.offered = Some((version, digest.to_owned()));
    }

    /// Checks a request to commit `step`.
    pub fn judge_commit(&self, step: u64, version: u64, digest: &str) -> CommitOutcome {
        if version != step + 1 {
            return CommitOutcome::Refused(format!(
                "the commit of step {} must name version {0}, not {version}",
                step + 1
            ));
        }
        if step < self.committed {
            return match self.digests.get(&version) {
                Some(known) if known == digest => CommitOutcome::Replayed,
                Some(known) => CommitOutcome::Diverged(diverged(version, known, digest)),
                None => CommitOutcome::Refused(format!("the ledger has no digest of version {version}")),
            };
        }
        if self.phase != (Phase::Train { step }) {
            return CommitOutcome::Refused(format!(
                "step {} cannot be committed: the run is {}",
                step + 1,
                self.phase.describe()
            ));
        }
        match &self.offered {
            Some((v, d)) if *v == version && d == digest => CommitOutcome::Fresh,
            _ => CommitOutcome::Refused(format!("version {version} with digest {digest} was not published")),
        }
    }

    /// Records learner progress that changes no other state, such as a replay.
    pub fn learner_lives(&mut self, now: f64) {
        self.progress_at = self.progress_at.max(now);
    }

    /// Called once the commit of `step` is durable; opens the next phase.
    pub fn commit(&mut self, now: f64, step: u64, digest: &str) {
        if step != self.committed {
            return;
        }
        self.digests.insert(step + 1, digest.to_owned());
        self.committed += 1;
        self.progress_at = self.progress_at.max(now);
        // Groups and anchors of later steps may already be recorded.
        let later = |task: &Task| task.purpose.is_of_step() && task.step > step;
        self.done.retain(later);
        self.invalid_groups.retain(|task, _| later(task));
        self.no_signal.retain(later);
        self.advance(now);
    }
}

fn diverged(version: u64, known: &str, digest: &str) -> String {
    if version == 0 {
        return format!(
            "the start weights have digest {digest}, but this run began with {known}: the model directory changed"
        );
    }
    format!(
        "the replay of step {version} gave weights {digest}, but the ledger says {known}: results are bit-identical \
         on one kind of CPU only. Elsewhere, `quorum rewind RUN_DIR` takes back the steps behind the checkpoint"
    )
}
