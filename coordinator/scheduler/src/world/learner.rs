//! The simulated learner: its ranks join, form a group, publish weights and commit steps.

use super::World;
use crate::fixtures::{ID, LEARNER, RANKS, digest, meeting, terms};
use crate::{CommitOutcome, Formation, Member, Phase, PublishOutcome, Refusal};
use quorum_proto::v1::Role;
use std::collections::HashSet;

impl World {
    pub(super) fn join_rank(&mut self, rank: usize) {
        let formed = self.state.group_formed();
        let member = Member { rank: rank as u32, ..Member::new(Role::Learner, self.now) };
        self.state.join(self.now, RANKS[rank], member).unwrap();
        // The rank resumes from a checkpoint, here always that of step 0 or 2.
        let can_skip_replay = self.state.lacking().is_none_or(|version| version >= 2);
        self.learners[rank] = Some(if self.committed >= 2 && can_skip_replay { 2 } else { 0 });
        if formed && self.learners.len() > 1 && self.state.needs_learner() {
            assert_eq!(self.state.members.learners().count(), 1, "the others of a formed group are fenced");
        }
    }

    pub(super) fn request_group(&mut self, rank: usize) {
        let Some(version) = self.learners[rank] else { return };
        let world = self.learners.len();
        match self.state.form_group(self.now, RANKS[rank], meeting(rank, world)) {
            Ok(Formation::Ready { members, collective_id }) => {
                assert_eq!(
                    (members, collective_id),
                    (RANKS[..world].iter().map(|id| id.to_string()).collect(), ID.into())
                );
                assert!(
                    self.learners.iter().all(|held| *held == Some(version)),
                    "all start alike: {:?}",
                    self.learners
                );
            }
            Ok(Formation::Pending { missing }) => assert!(!missing.is_empty() && !missing.contains(&(rank as u32))),
            Ok(Formation::Refused(reason)) => panic!("an honest rank is refused: {reason}"),
            Err(_) => self.learners[rank] = None,
        }
    }

    pub(super) fn remove_rank(&mut self, rank: usize) {
        self.state.remove(self.now, RANKS[rank]);
        self.learners[rank] = None;
    }

    pub(super) fn claim_held_rank(&mut self, rank: usize) {
        let generation = self.state.generation();
        let held = self.state.members.holder_of_rank(rank as u32).is_some();
        let member = Member { rank: rank as u32, ..Member::new(Role::Learner, self.now) };
        if held {
            let refusal = self.state.join(self.now, "other", member);
            assert!(matches!(refusal, Err(Refusal::Later(_) | Refusal::Forbidden(_))));
            assert_eq!(self.state.generation(), generation, "whoever is refused changes nothing");
        }
    }

    /// Trains the next step (a replay or the open step) if its batch is ready.
    pub(super) fn run_learner_step(&mut self) {
        let Some(step) = self.learners[0] else { return };
        if !self.state.group_formed() && self.state.needs_learner() {
            assert!(self.state.touch_first(self.now, LEARNER).is_err(), "nobody trains alone");
            return;
        }
        for (learner, id) in self.learners.iter_mut().zip(RANKS) {
            if self.state.touch_learner(self.now, id, step).is_err() {
                *learner = None;
            }
        }
        if self.learners.iter().any(Option::is_none) {
            return;
        }
        for id in &RANKS[1..self.learners.len()] {
            assert!(self.state.touch_first(self.now, id).is_err(), "rank 0 alone acts for all");
        }
        self.state.touch_first(self.now, LEARNER).unwrap();
        self.publish();
        self.train_and_commit(step);
    }

    /// Commits `step` if it is open or a replay, and otherwise asserts that it cannot be committed.
    fn train_and_commit(&mut self, step: u64) {
        let open = self.state.phase() == Phase::Train { step };
        if step >= terms().steps || !(step < self.committed || open) {
            assert_ne!(self.state.judge_commit(step, step + 1, &digest(step + 1)), CommitOutcome::Fresh);
            return;
        }
        if open {
            let indices: HashSet<u32> = self.groups_of(step).collect();
            assert_eq!(indices.len(), 4, "INV-2: a batch is whole");
        }
        self.learners.fill(Some(step + 1));
        self.publish();
        match self.state.judge_commit(step, step + 1, &digest(step + 1)) {
            CommitOutcome::Fresh => {
                assert!(open);
                self.digests.insert(step + 1, digest(step + 1));
                self.committed += 1;
                self.state.commit(self.now, step, &digest(step + 1));
            }
            CommitOutcome::Replayed => assert!(!open),
            other => panic!("an honest commit is refused: {other:?}"),
        }
        // Committing is idempotent.
        assert_eq!(self.state.judge_commit(step, step + 1, &digest(step + 1)), CommitOutcome::Replayed);
        assert_eq!(self.state.committed(), self.committed);
    }

    fn publish(&mut self) {
        let Some(version) = self.learners[0] else { return };
        let wrong = self.state.judge_publish(version, "other bits");
        if self.digests.contains_key(&version) {
            assert!(matches!(wrong, PublishOutcome::Diverged(_)), "INV-8: known versions keep their bits");
        }
        match self.state.judge_publish(version, &digest(version)) {
            PublishOutcome::Keep => {
                if version == 0 {
                    self.digests.insert(0, digest(0));
                }
                self.state.published(self.now, version, &digest(version));
            }
            PublishOutcome::Known => {}
            other => panic!("an honest learner is refused: {other:?}"),
        }
    }
}
