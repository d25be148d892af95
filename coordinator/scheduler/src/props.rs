//! Property tests of the state machine: random interleavings of joins, losses, late and repeated answers, failures,
//! learner ranks that die, and coordinators that crash.

use super::fixtures::RANKS;
use super::world::{Op, WORKERS, World};
use proptest::prelude::*;

fn any_op() -> impl Strategy<Value = Op> {
    let worker = 0..WORKERS.len();
    prop_oneof![
        2 => worker.clone().prop_map(Op::Join),
        2 => worker.clone().prop_map(Op::Beat),
        1 => worker.clone().prop_map(Op::Leave),
        6 => (worker.clone(), 0u32..4).prop_map(|(worker, capacity)| Op::Grant(worker, capacity)),
        8 => (worker.clone(), 0usize..40).prop_map(|(worker, age)| Op::Submit(worker, age)),
        1 => (worker.clone(), 0usize..40).prop_map(|(worker, age)| Op::Fail(worker, age)),
        2 => (worker, 0usize..40).prop_map(|(worker, age)| Op::Reject(worker, age)),
        1 => (0u32..4).prop_map(Op::SendBack),
        8 => Just(Op::Durable),
        3 => (0.0f64..4.0).prop_map(Op::Tick),
        4 => (0..RANKS.len()).prop_map(Op::LearnerJoin),
        6 => (0..RANKS.len()).prop_map(Op::LearnerMeet),
        6 => Just(Op::LearnerStep),
        1 => (0..RANKS.len()).prop_map(Op::LearnerLeave),
        1 => (0..RANKS.len()).prop_map(Op::Intruder),
        1 => Just(Op::Crash),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn any_interleaving_keeps_the_invariants_and_ends(
        ranks in 1..4usize,
        lag in 0..4u64,
        ops in prop::collection::vec(any_op(), 0..250),
    ) {
        let mut world = World::new(ranks, lag);
        for op in &ops {
            world.apply(op);
        }
        world.run_to_completion();
        // INV-1 over the whole run: every prompt of every step once, every question of every evaluation once.
        prop_assert!(world.durable.values().all(|writes| *writes == 1));
        for step in 0..3 {
            prop_assert_eq!(world.groups_of(step).count(), 4);
        }
        let tasks_of = |step: u64| world.durable.keys().filter(move |task| task.step == step);
        let evaluated = |version| tasks_of(version).filter(|task| !task.purpose.is_of_step()).count();
        // Two questions in three evaluation modes each, plus the teacher's questions.
        prop_assert_eq!([0, 1, 2, 3].map(evaluated), [6 + 3, 0, 6 + 1, 6]);
        prop_assert_eq!(world.digests.len(), 4);
    }
}
