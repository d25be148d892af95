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
    pub(super) fn phase_tasks(&self) -> Vec<Task> {
        let mut tasks = self.terms.tasks(self.phase);
        let Phase::Sample { step } = self.phase else { return tasks };
        if self.terms.refill > 0 && tasks.iter().all(|task| self.done.contains(task)) {
            let no_signal = tasks.iter().filter(|task| self.no_signal.contains(task)).count();
            let refill_slots = (self.terms.leased_slots..).take(no_signal.min(self.terms.refill as usize));
            tasks.extend(refill_slots.map(|slot| Task { purpose: TaskKind::Train, step, slot }));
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

    fn start_run(refill: u32, done: &[u32]) -> RunState {
        let recovered =
            Recovered { epoch: 1, done: done.iter().copied().map(train_task).collect(), ..Recovered::default() };
        let mut state = RunState::new(Terms { questions: 0, refill, ..terms() }, recovered);
        state.join(0.0, "w", Member::new(Role::RolloutWorker, 0.0)).unwrap();
        state.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
        state.published(0.0, 0, &digest(0));
        state
    }

    /// Leases and answers all tasks in reverse order; the listed prompts have no reward signal. Returns the leased
    /// prompt indices.
    fn answer(state: &mut RunState, no_signal: &[u32]) -> Vec<u32> {
        let grants = state.grant(1.0, "w", 100).unwrap();
        for grant in grants.iter().rev() {
            state.submit(1.0, "w", grant.lease, grant.fence, grant.version).unwrap();
            if no_signal.contains(&grant.task.slot) {
                state.mark_no_signal(grant.task);
            }
            assert!(state.recorded(1.0, grant.task));
        }
        grants.iter().map(|grant| grant.task.slot).collect()
    }

    #[test]
    fn groups_without_rewards_are_followed_by_as_many_further_ones() {
        for (refill, no_signal, further) in
            [(0, &[0, 1][..], &[][..]), (3, &[], &[]), (3, &[2], &[4]), (3, &[0, 3], &[4, 5]), (1, &[0, 1, 2, 3], &[4])]
        {
            let mut state = start_run(refill, &[]);
            assert_eq!(answer(&mut state, no_signal), [0, 1, 2, 3]);
            if !further.is_empty() {
                assert_eq!(state.phase(), STEP, "{no_signal:?}");
                // A step is refilled only once: the rewards of refill groups do not matter.
                assert_eq!(answer(&mut state, &[4, 5]), further);
            }
            assert_eq!(state.phase(), TRAIN, "{no_signal:?}");
        }
    }

    #[test]
    fn a_new_coordinator_goes_on_where_the_last_one_was() {
        for (done, left) in [(&[0, 1, 2, 3][..], &[4, 5][..]), (&[0, 1, 2, 3, 5], &[4]), (&[0, 1, 2, 3, 4, 5], &[])] {
            let mut state = start_run(2, done);
            state.recall(0.0, &[train_task(1), train_task(2)]);
            assert_eq!(answer(&mut state, &[]), left);
            assert_eq!(state.phase(), TRAIN);
        }
        let mut state = start_run(2, &[0, 1, 2]);
        state.recall(0.0, &[train_task(1)]);
        assert_eq!((answer(&mut state, &[3]), answer(&mut state, &[])), (vec![3], vec![4, 5]));
        assert_eq!(state.phase(), TRAIN);
    }

    #[test]
    fn a_group_that_is_sampled_again_is_counted_again() {
        let mut state = start_run(2, &[]);
        assert_eq!((answer(&mut state, &[1, 2]).len(), answer(&mut state, &[]).len()), (4, 2));
        let send_back = |state: &mut RunState, slot: u32| {
            let unusable = Unusable { worker: "w".into(), reason: "no group".into() };
            state.reopen(2.0, 0, &[(slot, unusable)]).unwrap();
            assert_eq!(state.phase(), STEP);
        };
        send_back(&mut state, 5);
        assert_eq!((answer(&mut state, &[]), state.phase()), (vec![5], TRAIN));
        // The reward signal is unchanged, and the refill groups are already recorded.
        send_back(&mut state, 1);
        assert_eq!((answer(&mut state, &[1]), state.phase()), (vec![1], TRAIN));
        send_back(&mut state, 1);
        assert_eq!((answer(&mut state, &[]), state.phase()), (vec![1], TRAIN));
        state.published(3.0, 1, &digest(1));
        state.commit(3.0, 0, &digest(1));
        let open: HashSet<u32> = answer(&mut state, &[]).into_iter().collect();
        assert_eq!((open.len(), state.phase()), (4, Phase::Train { step: 1 }), "another step, another count");
    }
}
