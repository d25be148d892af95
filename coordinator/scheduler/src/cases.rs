//! Example-based tests of the state machine.

use super::fixtures::{LEARNER, RANKS, digest, meeting, terms};
use super::*;
use quorum_proto::v1::Role;

/// A run without evaluations, with a learner, version 0 and the worker `w0`.
fn start_run() -> RunState {
    let mut state = RunState::new(Terms { questions: 0, ..terms() }, Recovered { epoch: 1, ..Recovered::default() });
    state.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    state.published(0.0, 0, &digest(0));
    state.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    state
}

#[test]
fn an_overdue_lease_goes_to_another_worker_and_its_first_holder_is_told() {
    let mut state = start_run();
    let first = state.grant(0.0, "w0", 1).unwrap()[0];
    state.touch(9.0, "w0").unwrap();
    state.touch(9.0, LEARNER).unwrap();
    assert_eq!(state.tick(10.5).deadline, 1);
    assert_eq!(state.heartbeat(10.5, "w0", 0, 0.0, 0).unwrap().cancelled, [first.lease]);
    state.join(10.5, "w1", Member::new(Role::RolloutWorker, 10.5)).unwrap();
    let second = state.grant(10.5, "w1", 1).unwrap()[0];
    assert_eq!(second.task, first.task);
    assert!(second.fence > first.fence);
    let late = state.submit(10.6, "w0", first.lease, first.fence, 0).unwrap();
    assert!(matches!(late, Admission::StaleFence(_)), "{late:?}");
    assert_eq!(state.submit(10.7, "w1", second.lease, second.fence, 0).unwrap(), Admission::Record);
    assert_eq!(
        state.submit(10.7, "w1", second.lease, second.fence, 0).unwrap(),
        Admission::Duplicate { durable: false }
    );
    assert!(state.recorded(10.8, second.task));
    assert_eq!(
        state.submit(10.9, "w1", second.lease, second.fence, 0).unwrap(),
        Admission::Duplicate { durable: true }
    );
}

#[test]
fn a_prompt_is_given_up_only_when_two_workers_failed_or_there_is_but_one() {
    let mut state = start_run();
    state.join(0.0, "w1", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    let first = state.grant(0.0, "w0", 1).unwrap()[0];
    assert_eq!(state.fail(0.0, "w0", first.lease, first.fence, "no image").unwrap(), Failure::Requeued);
    // The failed task does not return to the same worker while another is available.
    let others = state.grant(0.0, "w0", 9).unwrap();
    assert!(!others.is_empty() && others.iter().all(|grant| grant.task != first.task));
    let second = state.grant(0.0, "w1", 9).unwrap()[0];
    assert_eq!(second.task, first.task);
    let given_up = state.fail(0.0, "w1", second.lease, second.fence, "no image").unwrap();
    assert_eq!(given_up, Failure::Quarantine(vec!["no image".into(), "no image".into()]));

    let mut state = start_run();
    let good = state.grant(0.0, "w0", 1).unwrap()[0];
    assert_eq!(state.submit(0.0, "w0", good.lease, good.fence, 0).unwrap(), Admission::Record);
    for prompt_index in [1, 2, 3, 1] {
        let grant = state.grant(0.0, "w0", 1).unwrap()[0];
        assert_eq!(grant.task.slot, prompt_index, "what it could not answer comes last");
        let failed = state.fail(0.0, "w0", grant.lease, grant.fence, "bad").unwrap();
        assert_eq!(failed == Failure::Quarantine(vec!["bad".into(), "bad".into()]), grant.lease > good.lease + 3);
    }
}

#[test]
fn a_worker_alone_that_can_answer_nothing_gives_no_prompt_up_and_another_is_waited_for() {
    let mut state = start_run();
    let fail = |state: &mut RunState| {
        let grant = state.grant(5.0, "w0", 1).unwrap()[0];
        state.fail(5.0, "w0", grant.lease, grant.fence, "no memory").unwrap()
    };
    assert!((0..7).all(|_| fail(&mut state) == Failure::Requeued));
    let Failure::Barred(message) = fail(&mut state) else { panic!("it is asked for ever") };
    assert!(
        message.contains("`w0` could answer none of its first 8 prompts") && message.contains("no memory"),
        "{message}"
    );
    assert!(state.grant(5.0, "w0", 9).unwrap().is_empty());
    assert!(
        state.late(64.0, &[]).is_none()
            && state.late(66.0, &[]).unwrap().contains("no memory; no other rollout worker")
    );
    state.join(6.0, "w1", Member::new(Role::RolloutWorker, 6.0)).unwrap();
    assert_eq!(state.grant(6.0, "w1", 9).unwrap().len(), 4);
}

#[test]
fn a_spoilt_slot_goes_to_whoever_has_not_spoilt_it() {
    let mut state = start_run();
    let join = |state: &mut RunState, id: &str| state.join(0.0, id, Member::new(Role::RolloutWorker, 0.0)).unwrap();
    join(&mut state, "w1");
    join(&mut state, "w2");
    // Returns the grant of prompt 0, if `id` gets it.
    let request_first = |state: &mut RunState, id: &str| {
        let granted = state.grant(0.0, id, 1).unwrap();
        let first = granted.iter().find(|grant| grant.task.slot == 0).copied();
        if first.is_none() {
            state.ungrant(&granted);
        }
        first
    };
    let spoil = |state: &mut RunState, id: &str| {
        let grant = request_first(state, id).unwrap_or_else(|| panic!("{id} does not get it"));
        state.reject(0.0, id, grant.lease, grant.fence, "no group").unwrap().unwrap()
    };
    assert_eq!(
        [spoil(&mut state, "w0"), spoil(&mut state, "w1")],
        [InvalidGroupAction::Again, InvalidGroupAction::Again]
    );
    assert!(request_first(&mut state, "w0").is_none() && request_first(&mut state, "w1").is_none());
    // With no other worker left, these two may retry until a new one joins.
    state.remove(0.0, "w2");
    let grant = request_first(&mut state, "w0").unwrap();
    state.ungrant(&[grant]);
    join(&mut state, "w3");
    assert!(request_first(&mut state, "w0").is_none());
    let InvalidGroupAction::Barred(why) = spoil(&mut state, "w3") else { panic!("everybody has spoilt it") };
    assert!(why.contains("3 groups for slot 0 of step 1") && why.contains("`w3`: no group"), "{why}");

    // The run waits for other workers, with the usual join timeout.
    assert!(["w0", "w1", "w3"].iter().all(|id| state.grant(1.0, id, 9).unwrap().is_empty()));
    let waiting = state.waiting(1.0, &[("worker-0".to_owned(), 7)]).unwrap();
    assert_eq!((waiting.whom.as_str(), waiting.own), ("rollout workers other than `w0`, `w1`, `w3`", false));
    assert!(state.late(59.0, &[]).is_none());
    let late = state.late(61.0, &[]).unwrap();
    assert!(late.contains("`w3`: no group; no other rollout worker has joined for 60 s"), "{late}");
    join(&mut state, "w4");
    assert!(state.waiting(1.0, &[]).is_none() && state.late(49.0, &[]).is_none());
    assert!(request_first(&mut state, "w4").is_some());
    // A restarted worker may be a different build, so it gets prompts again.
    join(&mut state, "w0");
    assert!(!state.grant(1.0, "w0", 9).unwrap().is_empty());
}

#[test]
fn whoever_is_silent_is_lost_with_its_process() {
    let mut state = start_run();
    state.join(0.0, "w7", Member { pid: 4711, ..Member::new(Role::RolloutWorker, 0.0) }).unwrap();
    state.touch(4.0, "w0").unwrap();
    state.touch(4.0, LEARNER).unwrap();
    assert!(state.tick(5.0).members.is_empty());
    // Time in which the coordinator was stalled does not count as silence.
    state.forgive(2.0);
    assert!(state.tick(6.5).members.is_empty());
    assert_eq!(state.tick(7.5).members, [("w7".to_owned(), 4711)]);
}

#[test]
fn the_next_step_is_sampled_while_the_learner_is_at_this_one() {
    let terms = Terms { questions: 0, max_lag: 1, ..terms() };
    let recovered = |committed, done: &[Task]| Recovered {
        epoch: 1,
        committed,
        done: done.iter().copied().collect(),
        ..Recovered::default()
    };
    let mut state = RunState::new(terms.clone(), recovered(0, &[]));
    state.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    state.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    state.published(0.0, 0, &digest(0));
    let answer = |state: &mut RunState, most: u32| {
        let grants = state.grant(1.0, "w0", most).unwrap();
        for grant in &grants {
            assert_eq!(state.submit(1.0, "w0", grant.lease, grant.fence, grant.version).unwrap(), Admission::Record);
            assert!(state.recorded(1.0, grant.task));
        }
        grants.iter().map(|grant| (grant.task.step, grant.version)).collect::<Vec<_>>()
    };
    // Two steps are sampled from version 0, since no older version exists.
    assert_eq!(answer(&mut state, 6), [(0, 0), (0, 0), (0, 0), (0, 0), (1, 0), (1, 0)]);
    assert_eq!((state.phase(), state.counts()), (Phase::Train { step: 0 }, (4, 0, 0, 0)));
    // A lease that is live when the step is committed stays valid.
    let lease = state.grant(1.0, "w0", 1).unwrap()[0];
    state.published(2.0, 1, &digest(1));
    state.commit(2.0, 0, &digest(1));
    assert_eq!((state.phase(), state.counts()), (Phase::Sample { step: 1 }, (4, 1, 1, 2)));
    assert_eq!(state.submit(2.0, "w0", lease.lease, lease.fence, 0).unwrap(), Admission::Record);
    assert!(state.recorded(2.0, lease.task));
    assert_eq!(answer(&mut state, 9), [(1, 0), (2, 1), (2, 1), (2, 1), (2, 1)], "no further: version 2 is not there");
    assert_eq!(state.phase(), Phase::Train { step: 1 });
    // A learner must resume early enough to reproduce the versions that sampling still needs.
    let step = |step, indices: std::ops::Range<u32>| {
        indices.map(move |prompt_index| Task { purpose: quorum_core::TaskKind::Train, step, slot: prompt_index })
    };
    for (done, lacking) in [(step(1, 0..3), Some(0)), (step(1, 0..4), Some(1))] {
        let state = RunState::new(terms.clone(), recovered(1, &done.collect::<Vec<_>>()));
        assert_eq!(state.lacking(), lacking);
    }
}

#[test]
fn whoever_is_late_is_named() {
    let state = RunState::new(terms(), Recovered::default());
    assert!(state.late(59.0, &[]).is_none());
    assert!(state.late(61.0, &[]).unwrap().contains("start one with `learner"));
    let children = [("learner-0".to_owned(), 71), ("worker-0".to_owned(), 72)];
    assert!(state.late(61.0, &children).unwrap().contains("late: `learner-0` (process 71); see its log"));
    let mut state = start_run();
    state.remove(1.0, "w0");
    assert!(state.late(62.0, &[]).unwrap().contains("no rollout worker"));
    assert!(state.late(62.0, &children).unwrap().contains("late: `worker-0` (process 72)"));
    let mut state = start_run();
    state.join(0.0, "w9", Member { pid: 99, ..Member::new(Role::RolloutWorker, 0.0) }).unwrap();
    assert!(state.late(51.0, &[]).unwrap().contains("`w0`, `w9` (process 99), none asks for work"));
    state.grant(0.0, "w9", 1).unwrap();
    assert!(state.late(51.0, &[]).unwrap().contains("late: `w9` (process 99)"));
    let mut state = start_run();
    for grant in state.grant(0.0, "w0", 9).unwrap() {
        state.submit(0.0, "w0", grant.lease, grant.fence, 0).unwrap();
        state.recorded(0.0, grant.task);
    }
    assert_eq!(state.phase(), Phase::Train { step: 0 });
    assert!(state.late(61.0, &[]).unwrap().contains("learner `l`"));
}

/// A run whose learner ranks have all joined, but have not formed their group.
fn join_ranks(ranks: usize) -> RunState {
    let terms = Terms { questions: 0, ranks: ranks as u32, ..terms() };
    let mut state = RunState::new(terms, Recovered { epoch: 1, ..Recovered::default() });
    for (rank, id) in RANKS.iter().enumerate().take(ranks) {
        rejoin(&mut state, 0.0, rank);
        assert!(state.touch_learner(0.0, id, 0).is_err(), "not before the group has met");
    }
    state
}

fn rejoin(state: &mut RunState, now: f64, rank: usize) {
    let member = Member { rank: rank as u32, pid: 100 + rank as u32, ..Member::new(Role::Learner, now) };
    state.join(now, RANKS[rank], member).unwrap();
}

#[test]
fn a_group_meets_and_a_lost_rank_fences_the_others() {
    let mut state = join_ranks(3);
    let ask = |state: &mut RunState, rank: usize| state.form_group(1.0, RANKS[rank], meeting(rank, 3)).unwrap();
    assert_eq!(ask(&mut state, 1), Formation::Pending { missing: vec![0, 2] });
    assert_eq!(ask(&mut state, 0), Formation::Pending { missing: vec![2] });
    let ready = ask(&mut state, 2);
    assert!(matches!(&ready, Formation::Ready { members, .. } if members == &RANKS), "{ready:?}");
    assert_eq!(ask(&mut state, 1), ready, "asking again changes nothing");
    for id in RANKS {
        state.touch_learner(1.0, id, 0).unwrap();
    }
    let refusal = state.touch_first(1.0, RANKS[2]).unwrap_err();
    assert!(
        matches!(&refusal, Refusal::Forbidden(reason) if reason.contains("rank 2") && reason.contains("rank 0")),
        "{refusal:?}"
    );

    let before = state.generation();
    state.remove(2.0, RANKS[1]);
    assert!(state.generation() > before && !state.group_formed());
    for id in RANKS {
        assert!(matches!(state.heartbeat(2.0, id, 0, 0.0, 0), Err(Refusal::Rejoin(_))), "{id} must join again");
    }
    for rank in 0..3 {
        rejoin(&mut state, 3.0, rank);
    }
    for rank in 0..2 {
        ask(&mut state, rank);
    }
    assert!(matches!(ask(&mut state, 2), Formation::Ready { .. }));
}

#[test]
fn a_rank_that_cannot_take_part_is_told_why() {
    let mut state = join_ranks(2);
    state.form_group(0.0, RANKS[0], meeting(0, 2)).unwrap();
    let refused = |state: &mut RunState, request: Meeting| match state.form_group(0.0, RANKS[1], request).unwrap() {
        Formation::Refused(reason) => reason,
        other => panic!("{other:?}"),
    };
    assert!(refused(&mut state, meeting(0, 2)).contains("joined as rank 1"));
    assert!(refused(&mut state, meeting(1, 4)).contains("learner.ranks = 2"));
    let other = Meeting { transport: "mpi".into(), ..meeting(1, 2) };
    assert!(refused(&mut state, other).contains("transport `mpi`"));
    let member = |rank| Member { rank, ..Member::new(Role::Learner, 0.0) };
    let refusal = state.join(0.0, "l9", member(2)).unwrap_err();
    assert!(matches!(&refusal, Refusal::Forbidden(reason) if reason.contains("no learner rank 2")), "{refusal:?}");
    let refusal = state.join(0.0, "l9", member(1)).unwrap_err();
    assert!(
        matches!(&refusal, Refusal::Later(reason) if reason.contains("`l1`") && reason.contains("not lost")),
        "{refusal:?}"
    );
    state.remove(0.0, RANKS[1]);
    state.join(0.0, "l9", member(1)).unwrap();
}

#[test]
fn missing_and_slow_ranks_are_named() {
    let mut state = join_ranks(3);
    state.form_group(0.0, RANKS[1], meeting(1, 3)).unwrap();
    assert!(state.late(59.0, &[]).is_none());
    let late = state.late(61.0, &[]).unwrap();
    assert!(late.contains("learner ranks 0, 2 of 3") && late.contains("mpirun -n 3"), "{late}");
    let late = state.late(61.0, &[("learner".to_owned(), 71)]).unwrap();
    assert!(late.contains("late: `learner` (process 71)"), "{late}");
    for rank in [0, 2] {
        state.form_group(1.0, RANKS[rank], meeting(rank, 3)).unwrap();
    }
    state.published(1.0, 0, &digest(0));
    state.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    for grant in state.grant(1.0, "w0", 9).unwrap() {
        state.submit(1.0, "w0", grant.lease, grant.fence, 0).unwrap();
        state.recorded(1.0, grant.task);
    }
    for rank in [0, 2] {
        state.touch_learner(1.0, RANKS[rank], 1).unwrap();
    }
    let late = state.late(62.0, &[]).unwrap();
    assert!(late.contains("`l1` (process 101)") && !late.contains("`l2`"), "{late}");
}

#[test]
fn ranks_leave_a_learned_run_one_by_one() {
    let mut state = join_ranks(2);
    for rank in 0..2 {
        state.form_group(0.0, RANKS[rank], meeting(rank, 2)).unwrap();
    }
    state.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    state.published(0.0, 0, &digest(0));
    for step in 0..3 {
        for grant in state.grant(0.0, "w0", 9).unwrap() {
            state.submit(0.0, "w0", grant.lease, grant.fence, step).unwrap();
            state.recorded(0.0, grant.task);
        }
        state.published(0.0, step + 1, &digest(step + 1));
        state.commit(0.0, step, &digest(step + 1));
    }
    assert_eq!(state.phase(), Phase::Complete);
    state.remove(0.0, RANKS[1]);
    state.touch_learner(0.0, RANKS[0], 3).unwrap();
    state.remove(0.0, RANKS[0]);
}
