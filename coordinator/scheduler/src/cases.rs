//! Example-based tests of the state machine.

use super::fixtures::{LEARNER, RANKS, digest, meeting, terms};
use super::*;
use quorum_proto::v1::Role;

fn ready() -> RunState {
    let mut s = RunState::new(Terms { questions: 0, ..terms() }, Recovered { epoch: 1, ..Recovered::default() });
    s.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    s.published(0.0, 0, &digest(0));
    s.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    s
}

#[test]
fn an_overdue_lease_goes_to_another_worker_and_its_first_holder_is_told() {
    let mut s = ready();
    let first = s.grant(0.0, "w0", 1).unwrap()[0];
    s.touch(9.0, "w0").unwrap();
    s.touch(9.0, LEARNER).unwrap();
    assert_eq!(s.tick(10.5).deadline, 1);
    assert_eq!(s.heartbeat(10.5, "w0", 0, 0.0, 0).unwrap().cancelled, [first.lease]);
    s.join(10.5, "w1", Member::new(Role::RolloutWorker, 10.5)).unwrap();
    let second = s.grant(10.5, "w1", 1).unwrap()[0];
    assert_eq!(second.task, first.task);
    assert!(second.fence > first.fence);
    let late = s.submit(10.6, "w0", first.lease, first.fence, 0).unwrap();
    assert!(matches!(late, Admission::StaleFence(_)), "{late:?}");
    assert_eq!(s.submit(10.7, "w1", second.lease, second.fence, 0).unwrap(), Admission::Record);
    assert_eq!(s.submit(10.7, "w1", second.lease, second.fence, 0).unwrap(), Admission::Duplicate { durable: false });
    assert!(s.recorded(10.8, second.task));
    assert_eq!(s.submit(10.9, "w1", second.lease, second.fence, 0).unwrap(), Admission::Duplicate { durable: true });
}

#[test]
fn a_prompt_is_given_up_only_when_two_workers_failed_or_there_is_but_one() {
    let mut s = ready();
    s.join(0.0, "w1", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    let first = s.grant(0.0, "w0", 1).unwrap()[0];
    assert_eq!(s.fail(0.0, "w0", first.lease, first.fence, "no image").unwrap(), Failure::Requeued);
    // The failed task does not return to the same worker while another is available.
    let others = s.grant(0.0, "w0", 9).unwrap();
    assert!(!others.is_empty() && others.iter().all(|g| g.task != first.task));
    let second = s.grant(0.0, "w1", 9).unwrap()[0];
    assert_eq!(second.task, first.task);
    let given_up = s.fail(0.0, "w1", second.lease, second.fence, "no image").unwrap();
    assert_eq!(given_up, Failure::Quarantine(vec!["no image".into(), "no image".into()]));

    let mut s = ready();
    let good = s.grant(0.0, "w0", 1).unwrap()[0];
    assert_eq!(s.submit(0.0, "w0", good.lease, good.fence, 0).unwrap(), Admission::Record);
    for prompt_index in [1, 2, 3, 1] {
        let g = s.grant(0.0, "w0", 1).unwrap()[0];
        assert_eq!(g.task.slot, prompt_index, "what it could not answer comes last");
        let failed = s.fail(0.0, "w0", g.lease, g.fence, "bad").unwrap();
        assert_eq!(failed == Failure::Quarantine(vec!["bad".into(), "bad".into()]), g.lease > good.lease + 3);
    }
}

#[test]
fn a_worker_alone_that_can_answer_nothing_gives_no_prompt_up_and_another_is_waited_for() {
    let mut s = ready();
    let fail = |s: &mut RunState| {
        let g = s.grant(5.0, "w0", 1).unwrap()[0];
        s.fail(5.0, "w0", g.lease, g.fence, "no memory").unwrap()
    };
    assert!((0..7).all(|_| fail(&mut s) == Failure::Requeued));
    let Failure::Barred(message) = fail(&mut s) else { panic!("it is asked for ever") };
    assert!(
        message.contains("`w0` could answer none of its first 8 prompts") && message.contains("no memory"),
        "{message}"
    );
    assert!(s.grant(5.0, "w0", 9).unwrap().is_empty());
    assert!(s.late(64.0, &[]).is_none() && s.late(66.0, &[]).unwrap().contains("no memory; no other rollout worker"));
    s.join(6.0, "w1", Member::new(Role::RolloutWorker, 6.0)).unwrap();
    assert_eq!(s.grant(6.0, "w1", 9).unwrap().len(), 4);
}

#[test]
fn a_spoilt_slot_goes_to_whoever_has_not_spoilt_it() {
    let mut s = ready();
    let join = |s: &mut RunState, id: &str| s.join(0.0, id, Member::new(Role::RolloutWorker, 0.0)).unwrap();
    join(&mut s, "w1");
    join(&mut s, "w2");
    // Returns the grant of prompt 0, if `id` gets it.
    let first = |s: &mut RunState, id: &str| {
        let granted = s.grant(0.0, id, 1).unwrap();
        let first = granted.iter().find(|g| g.task.slot == 0).copied();
        s.ungrant(if first.is_some() { &[] } else { &granted });
        first
    };
    let spoil = |s: &mut RunState, id: &str| {
        let g = first(s, id).unwrap_or_else(|| panic!("{id} does not get it"));
        s.reject(0.0, id, g.lease, g.fence, "no group").unwrap().unwrap()
    };
    assert_eq!([spoil(&mut s, "w0"), spoil(&mut s, "w1")], [InvalidGroupAction::Again, InvalidGroupAction::Again]);
    assert!(first(&mut s, "w0").is_none() && first(&mut s, "w1").is_none());
    // With no other worker left, these two may retry until a new one joins.
    s.remove(0.0, "w2");
    let g = first(&mut s, "w0").unwrap();
    s.ungrant(&[g]);
    join(&mut s, "w3");
    assert!(first(&mut s, "w0").is_none());
    let InvalidGroupAction::Barred(why) = spoil(&mut s, "w3") else { panic!("everybody has spoilt it") };
    assert!(why.contains("3 groups for slot 0 of step 1") && why.contains("`w3`: no group"), "{why}");

    // The run waits for other workers, with the usual join timeout.
    assert!(["w0", "w1", "w3"].iter().all(|id| s.grant(1.0, id, 9).unwrap().is_empty()));
    let waiting = s.waiting(1.0, &[("worker-0".to_owned(), 7)]).unwrap();
    assert_eq!((waiting.whom.as_str(), waiting.own), ("rollout workers other than `w0`, `w1`, `w3`", false));
    assert!(s.late(59.0, &[]).is_none());
    let late = s.late(61.0, &[]).unwrap();
    assert!(late.contains("`w3`: no group; no other rollout worker has joined for 60 s"), "{late}");
    join(&mut s, "w4");
    assert!(s.waiting(1.0, &[]).is_none() && s.late(49.0, &[]).is_none());
    assert!(first(&mut s, "w4").is_some());
    // A restarted worker may be a different build, so it gets prompts again.
    join(&mut s, "w0");
    assert!(!s.grant(1.0, "w0", 9).unwrap().is_empty());
}

#[test]
fn whoever_is_silent_is_lost_with_its_process() {
    let mut s = ready();
    s.join(0.0, "w7", Member { pid: 4711, ..Member::new(Role::RolloutWorker, 0.0) }).unwrap();
    s.touch(4.0, "w0").unwrap();
    s.touch(4.0, LEARNER).unwrap();
    assert!(s.tick(5.0).members.is_empty());
    // Time in which the coordinator was stalled does not count as silence.
    s.forgive(2.0);
    assert!(s.tick(6.5).members.is_empty());
    assert_eq!(s.tick(7.5).members, [("w7".to_owned(), 4711)]);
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
    let mut s = RunState::new(terms.clone(), recovered(0, &[]));
    s.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    s.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    s.published(0.0, 0, &digest(0));
    let answer = |s: &mut RunState, most: u32| {
        let grants = s.grant(1.0, "w0", most).unwrap();
        for g in &grants {
            assert_eq!(s.submit(1.0, "w0", g.lease, g.fence, g.version).unwrap(), Admission::Record);
            assert!(s.recorded(1.0, g.task));
        }
        grants.iter().map(|g| (g.task.step, g.version)).collect::<Vec<_>>()
    };
    // Two steps are sampled from version 0, since no older version exists.
    assert_eq!(answer(&mut s, 6), [(0, 0), (0, 0), (0, 0), (0, 0), (1, 0), (1, 0)]);
    assert_eq!((s.phase(), s.counts()), (Phase::Train { step: 0 }, (4, 0, 0, 0)));
    // A lease that is live when the step is committed stays valid.
    let lease = s.grant(1.0, "w0", 1).unwrap()[0];
    s.published(2.0, 1, &digest(1));
    s.commit(2.0, 0, &digest(1));
    assert_eq!((s.phase(), s.counts()), (Phase::Sample { step: 1 }, (4, 1, 1, 2)));
    assert_eq!(s.submit(2.0, "w0", lease.lease, lease.fence, 0).unwrap(), Admission::Record);
    assert!(s.recorded(2.0, lease.task));
    assert_eq!(answer(&mut s, 9), [(1, 0), (2, 1), (2, 1), (2, 1), (2, 1)], "no further: version 2 is not there");
    assert_eq!(s.phase(), Phase::Train { step: 1 });
    // A learner must resume early enough to reproduce the versions that sampling still needs.
    let step = |step, indices: std::ops::Range<u32>| {
        indices.map(move |prompt_index| Task { purpose: quorum_core::TaskKind::Train, step, slot: prompt_index })
    };
    for (done, lacking) in [(step(1, 0..3), Some(0)), (step(1, 0..4), Some(1))] {
        let s = RunState::new(terms.clone(), recovered(1, &done.collect::<Vec<_>>()));
        assert_eq!(s.lacking(), lacking);
    }
}

#[test]
fn whoever_is_late_is_named() {
    let s = RunState::new(terms(), Recovered::default());
    assert!(s.late(59.0, &[]).is_none());
    assert!(s.late(61.0, &[]).unwrap().contains("start one with `learner"));
    let children = [("learner-0".to_owned(), 71), ("worker-0".to_owned(), 72)];
    assert!(s.late(61.0, &children).unwrap().contains("late: `learner-0` (process 71); see its log"));
    let mut s = ready();
    s.remove(1.0, "w0");
    assert!(s.late(62.0, &[]).unwrap().contains("no rollout worker"));
    assert!(s.late(62.0, &children).unwrap().contains("late: `worker-0` (process 72)"));
    let mut s = ready();
    s.join(0.0, "w9", Member { pid: 99, ..Member::new(Role::RolloutWorker, 0.0) }).unwrap();
    assert!(s.late(51.0, &[]).unwrap().contains("`w0`, `w9` (process 99), none asks for work"));
    s.grant(0.0, "w9", 1).unwrap();
    assert!(s.late(51.0, &[]).unwrap().contains("late: `w9` (process 99)"));
    let mut s = ready();
    for g in s.grant(0.0, "w0", 9).unwrap() {
        s.submit(0.0, "w0", g.lease, g.fence, 0).unwrap();
        s.recorded(0.0, g.task);
    }
    assert_eq!(s.phase(), Phase::Train { step: 0 });
    assert!(s.late(61.0, &[]).unwrap().contains("learner `l`"));
}

fn group(ranks: usize) -> RunState {
    let terms = Terms { questions: 0, ranks: ranks as u32, ..terms() };
    let mut s = RunState::new(terms, Recovered { epoch: 1, ..Recovered::default() });
    for (rank, id) in RANKS.iter().enumerate().take(ranks) {
        rejoin(&mut s, 0.0, rank);
        assert!(s.touch_learner(0.0, id, 0).is_err(), "not before the group has met");
    }
    s
}

fn rejoin(s: &mut RunState, now: f64, rank: usize) {
    let member = Member { rank: rank as u32, pid: 100 + rank as u32, ..Member::new(Role::Learner, now) };
    s.join(now, RANKS[rank], member).unwrap();
}

#[test]
fn a_group_meets_and_a_lost_rank_fences_the_others() {
    let mut s = group(3);
    let ask = |s: &mut RunState, rank: usize| s.form_group(1.0, RANKS[rank], meeting(rank, 3)).unwrap();
    assert_eq!(ask(&mut s, 1), Formation::Pending { missing: vec![0, 2] });
    assert_eq!(ask(&mut s, 0), Formation::Pending { missing: vec![2] });
    let ready = ask(&mut s, 2);
    assert!(matches!(&ready, Formation::Ready { members, .. } if members == &RANKS), "{ready:?}");
    assert_eq!(ask(&mut s, 1), ready, "asking again changes nothing");
    RANKS.iter().for_each(|id| s.touch_learner(1.0, id, 0).unwrap());
    let e = s.touch_first(1.0, RANKS[2]).unwrap_err();
    assert!(matches!(&e, Refusal::Forbidden(r) if r.contains("rank 2") && r.contains("rank 0")), "{e:?}");

    let before = s.generation();
    s.remove(2.0, RANKS[1]);
    assert!(s.generation() > before && !s.group_formed());
    for id in RANKS {
        assert!(matches!(s.heartbeat(2.0, id, 0, 0.0, 0), Err(Refusal::Rejoin(_))), "{id} must join again");
    }
    (0..3).for_each(|rank| rejoin(&mut s, 3.0, rank));
    (0..2).for_each(|rank| drop(ask(&mut s, rank)));
    assert!(matches!(ask(&mut s, 2), Formation::Ready { .. }));
}

#[test]
fn a_rank_that_cannot_take_part_is_told_why() {
    let mut s = group(2);
    s.form_group(0.0, RANKS[0], meeting(0, 2)).unwrap();
    let refused = |s: &mut RunState, m: Meeting| match s.form_group(0.0, RANKS[1], m).unwrap() {
        Formation::Refused(reason) => reason,
        other => panic!("{other:?}"),
    };
    assert!(refused(&mut s, meeting(0, 2)).contains("joined as rank 1"));
    assert!(refused(&mut s, meeting(1, 4)).contains("learner.ranks = 2"));
    let other = Meeting { transport: "mpi".into(), ..meeting(1, 2) };
    assert!(refused(&mut s, other).contains("transport `mpi`"));
    let member = |rank| Member { rank, ..Member::new(Role::Learner, 0.0) };
    let e = s.join(0.0, "l9", member(2)).unwrap_err();
    assert!(matches!(&e, Refusal::Forbidden(r) if r.contains("no learner rank 2")), "{e:?}");
    let e = s.join(0.0, "l9", member(1)).unwrap_err();
    assert!(matches!(&e, Refusal::Forbidden(r) if r.contains("`l1`") && r.contains("not lost")), "{e:?}");
    s.remove(0.0, RANKS[1]);
    s.join(0.0, "l9", member(1)).unwrap();
}

#[test]
fn missing_and_slow_ranks_are_named() {
    let mut s = group(3);
    s.form_group(0.0, RANKS[1], meeting(1, 3)).unwrap();
    assert!(s.late(59.0, &[]).is_none());
    let late = s.late(61.0, &[]).unwrap();
    assert!(late.contains("learner ranks 0, 2 of 3") && late.contains("mpirun -n 3"), "{late}");
    let late = s.late(61.0, &[("learner".to_owned(), 71)]).unwrap();
    assert!(late.contains("late: `learner` (process 71)"), "{late}");
    [0, 2].iter().for_each(|&rank| drop(s.form_group(1.0, RANKS[rank], meeting(rank, 3)).unwrap()));
    s.published(1.0, 0, &digest(0));
    s.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    for g in s.grant(1.0, "w0", 9).unwrap() {
        s.submit(1.0, "w0", g.lease, g.fence, 0).unwrap();
        s.recorded(1.0, g.task);
    }
    [0, 2].iter().for_each(|&rank| s.touch_learner(1.0, RANKS[rank], 1).unwrap());
    let late = s.late(62.0, &[]).unwrap();
    assert!(late.contains("`l1` (process 101)") && !late.contains("`l2`"), "{late}");
}

#[test]
fn ranks_leave_a_learned_run_one_by_one() {
    let mut s = group(2);
    (0..2).for_each(|rank| drop(s.form_group(0.0, RANKS[rank], meeting(rank, 2)).unwrap()));
    s.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    s.published(0.0, 0, &digest(0));
    for step in 0..3 {
        for g in s.grant(0.0, "w0", 9).unwrap() {
            s.submit(0.0, "w0", g.lease, g.fence, step).unwrap();
            s.recorded(0.0, g.task);
        }
        s.published(0.0, step + 1, &digest(step + 1));
        s.commit(0.0, step, &digest(step + 1));
    }
    s.remove(0.0, RANKS[1]);
    s.touch_learner(0.0, RANKS[0], 3).unwrap();
    s.remove(0.0, RANKS[0]);
}
