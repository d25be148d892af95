//! A run without a learner. The weights never change, so no task waits for another and all of them form one phase.

use super::phase::{Phase, Recovered, Terms};
use super::run::RunState;
use quorum_core::{Task, TaskKind};

impl RunState {
    /// The initial state of a sample-only run, which has one task per question and given task kind, plus the groups of
    /// all steps.
    pub fn sample_only(terms: Terms, recovered: Recovered, kinds: &[TaskKind]) -> Self {
        // The tasks of a question are adjacent, so that they reach one engine together and can share its prompt.
        let mut tasks = Vec::new();
        for question in 0..terms.questions {
            tasks.extend(kinds.iter().map(|&kind| Task { purpose: kind, step: 0, slot: question }));
        }
        // A run that was started with a learner may have committed steps.
        for step in recovered.committed..terms.steps {
            tasks.extend(terms.tasks(Phase::Sample { step }));
        }

        // With no steps to train and version 0 in the store, the run does not wait for a learner.
        let mut state =
            Self::new(Terms { steps: 0, drift: Default::default(), ..terms }, Recovered { committed: 0, ..recovered });
        state.queued = tasks;
        state.served = Some(0);
        state.stored = [0].into();
        if state.phase != Phase::Spell {
            state.open_answer_phase();
        }
        state
    }

    /// Opens the `Answer` phase with all queued tasks.
    pub(super) fn open_answer_phase(&mut self) {
        let tasks: Vec<_> = self.queued.drain(..).map(|task| (task, 0)).collect();
        let count = tasks.len();
        self.phase = Phase::Answer;
        self.fastest_idle = None;
        self.board.load(tasks, count, &self.done);
        if self.board.open_count() == 0 {
            self.close_phase();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Member;
    use super::super::fixtures::terms;
    use super::*;
    use TaskKind::{EvalGreedy, EvalSampled, Train};
    use quorum_proto::v1::Role;

    #[test]
    fn one_worker_completes_what_is_left_without_a_learner() {
        let done = [Task { purpose: Train, step: 1, slot: 0 }].into();
        let recovered = Recovered { epoch: 2, committed: 1, done, ..Recovered::default() };
        let terms = Terms { questions: 2, steps: 3, leased_slots: 1, ..terms() };
        let mut state = RunState::sample_only(terms, recovered, &[EvalGreedy, EvalSampled]);
        assert_eq!(state.waiting(0.0, &[]).unwrap().whom, "rollout workers");
        assert!(state.late(1e9, &[]).unwrap().starts_with("no rollout worker has joined"));
        state.join(0.0, "w", Member::new(Role::RolloutWorker, 0.0)).unwrap();
        let grants = state.grant(0.0, "w", 99).unwrap();
        let leased: Vec<_> =
            grants.iter().map(|grant| (grant.task.purpose, grant.task.step, grant.task.slot)).collect();
        assert_eq!(
            leased,
            [(EvalGreedy, 0, 0), (EvalSampled, 0, 0), (EvalGreedy, 0, 1), (EvalSampled, 0, 1), (Train, 2, 0)]
        );
        for grant in grants {
            assert_eq!((state.phase(), grant.version), (Phase::Answer, 0));
            state.submit(0.0, "w", grant.lease, grant.fence, 0).unwrap();
            state.recorded(0.0, grant.task);
        }
        assert_eq!(state.phase(), Phase::Complete);
    }
}
