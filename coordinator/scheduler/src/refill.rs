//! Refill: extra prompts that replace a step's groups without a reward signal. Their number is fixed once the step's
//! own groups are durable, and does not depend on which worker answered, on timing, or on coordinator restarts.

use super::Seconds;
use super::phase::Phase;
use super::run::RunState;
use quorum_core::{Task, TaskKind};

impl RunState {
    /// Marks the task's group as having no reward signal. Call before `recorded`.
    pub fn mark_no_signal(&mut self, task: Task) {
        if task.purpose.trains() {
            self.no_signal.insert(task);
        }
    }

    /// Restores the groups without a reward signal that an earlier coordinator recorded.
    /// Call before any other transition.
    pub fn recall(&mut self, now: Seconds, no_signal: &[Task]) {
        self.no_signal.extend(no_signal);
        self.advance(now);
    }

    /// The phase's tasks known so far. Refill tasks are added once the step's own tasks are done.
    pub(super) fn tasks(&self) -> Vec<Task> {
        let mut tasks = self.terms.tasks(self.phase);
        let Phase::Sample { step } = self.phase else { return tasks };
        if self.terms.refill > 0 && tasks.iter().all(|task| self.done.contains(task)) {
            let no_signal = tasks.iter().filter(|task| self.no_signal.contains(task)).count();
            let further = (self.terms.leased_slots..).take(no_signal.min(self.terms.refill as usize));
            tasks.extend(further.map(|index| Task { purpose: TaskKind::Train, step, slot: index }));
        }
        tasks
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{LEARNER, digest, terms};
    use super::super::{Member, Recovered, Terms, Unusable};
    use super::*;
    use quorum_proto::v1::Role;
    use std::collections::HashSet;

    const STEP: Phase = Phase::Sample { step: 0 };
    const TRAIN: Phase = Phase::Train { step: 0 };

    fn train_task(index: u32) -> Task {
        Task { purpose: TaskKind::Train, step: 0, slot: index }
    }

    fn state(refill: u32, done: &[u32]) -> RunState {
        let recovered =
            Recovered { epoch: 1, done: done.iter().map(|s| train_task(*s)).collect(), ..Recovered::default() };
        let mut s = RunState::new(Terms { questions: 0, refill, ..terms() }, recovered);
        s.join(0.0, "w", Member::new(Role::RolloutWorker, 0.0)).unwrap();
        s.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
        s.published(0.0, 0, &digest(0));
        s
    }

    /// Leases and answers all tasks in reverse order; the listed prompts have no reward signal. Returns the leased
    /// prompt indices.
    fn answer(s: &mut RunState, no_signal: &[u32]) -> Vec<u32> {
        let grants = s.grant(1.0, "w", 100).unwrap();
        for g in grants.iter().rev() {
            s.submit(1.0, "w", g.lease, g.fence, g.version).unwrap();
            if no_signal.contains(&g.task.slot) {
                s.mark_no_signal(g.task);
            }
            assert!(s.recorded(1.0, g.task));
        }
        grants.iter().map(|g| g.task.slot).collect()
    }

    #[test]
    fn groups_that_pay_nobody_are_followed_by_as_many_further_ones() {
        for (refill, no_signal, further) in
            [(0, &[0, 1][..], &[][..]), (3, &[], &[]), (3, &[2], &[4]), (3, &[0, 3], &[4, 5]), (1, &[0, 1, 2, 3], &[4])]
        {
            let mut s = state(refill, &[]);
            assert_eq!(answer(&mut s, no_signal), [0, 1, 2, 3]);
            if !further.is_empty() {
                assert_eq!(s.phase(), STEP, "{no_signal:?}");
                // A step is refilled only once: the rewards of refill groups do not matter.
                assert_eq!(answer(&mut s, &[4, 5]), further);
            }
            assert_eq!(s.phase(), TRAIN, "{no_signal:?}");
        }
    }

    #[test]
    fn a_new_coordinator_goes_on_where_the_last_one_was() {
        for (done, left) in [(&[0, 1, 2, 3][..], &[4, 5][..]), (&[0, 1, 2, 3, 5], &[4]), (&[0, 1, 2, 3, 4, 5], &[])] {
            let mut s = state(2, done);
            s.recall(0.0, &[train_task(1), train_task(2)]);
            assert_eq!(answer(&mut s, &[]), left);
            assert_eq!(s.phase(), TRAIN);
        }
        let mut s = state(2, &[0, 1, 2]);
        s.recall(0.0, &[train_task(1)]);
        assert_eq!((answer(&mut s, &[3]), answer(&mut s, &[])), (vec![3], vec![4, 5]));
        assert_eq!(s.phase(), TRAIN);
    }

    #[test]
    fn a_group_that_is_sampled_again_is_counted_again() {
        let mut s = state(2, &[]);
        assert_eq!((answer(&mut s, &[1, 2]).len(), answer(&mut s, &[]).len()), (4, 2));
        let again = |s: &mut RunState, n: u32| {
            let unusable = Unusable { worker: "w".into(), reason: "no group".into() };
            s.reopen(2.0, 0, &[(n, unusable)]).unwrap();
            assert_eq!(s.phase(), STEP);
        };
        again(&mut s, 5);
        assert_eq!((answer(&mut s, &[]), s.phase()), (vec![5], TRAIN));
        // The reward signal is unchanged, and the refill groups are already recorded.
        again(&mut s, 1);
        assert_eq!((answer(&mut s, &[1]), s.phase()), (vec![1], TRAIN));
        again(&mut s, 1);
        assert_eq!((answer(&mut s, &[]), s.phase()), (vec![1], TRAIN));
        s.published(3.0, 1, &digest(1));
        s.commit(3.0, 0, &digest(1));
        let open: HashSet<u32> = answer(&mut s, &[]).into_iter().collect();
        assert_eq!((open.len(), s.phase()), (4, Phase::Train { step: 1 }), "another step, another count");
    }
}
