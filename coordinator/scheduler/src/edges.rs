//! Tests of the state machine's boundary cases and status reporting.

use super::fixtures::{LEARNER, digest, meeting, terms};
use super::*;
use quorum_proto::v1::Role;

fn join(s: &mut RunState, now: Seconds, id: &str) {
    s.join(now, id, Member::new(Role::RolloutWorker, now)).unwrap();
}

/// A state without evaluations and with version 0 in the store.
fn of(terms: Terms, workers: &[&str]) -> RunState {
    let mut s = RunState::new(Terms { questions: 0, ..terms }, Recovered::default());
    s.join(0.0, LEARNER, Member { pid: 7, ..Member::new(Role::Learner, 0.0) }).unwrap();
    s.published(0.0, 0, &digest(0));
    workers.iter().for_each(|id| join(&mut s, 0.0, id));
    s
}

fn one(s: &mut RunState, now: Seconds, id: &str) -> Grant {
    s.grant(now, id, 1).unwrap()[0]
}

fn answer(s: &mut RunState, now: Seconds, id: &str, g: Grant) {
    assert_eq!(s.submit(now, id, g.lease, g.fence, g.version), Ok(Admission::Record));
    assert!(s.recorded(now, g.task));
}

/// Takes a prompt, and answers it `seconds` later.
fn works(s: &mut RunState, now: Seconds, id: &str, seconds: Seconds) {
    let g = one(s, now, id);
    answer(s, now + seconds, id, g);
}

fn spoils(s: &mut RunState, now: Seconds, id: &str) -> InvalidGroupAction {
    let g = one(s, now, id);
    s.reject(now, id, g.lease, g.fence, "no group").unwrap().unwrap()
}

fn trained(s: &mut RunState, step: u64) {
    s.published(0.0, step + 1, &digest(step + 1));
    s.commit(0.0, step, &digest(step + 1));
}

/// Requests leases for a worker and returns their (step, prompt index).
fn given(s: &mut RunState, now: Seconds, id: &str, capacity: u32) -> Vec<(u64, u32)> {
    s.grant(now, id, capacity).unwrap().iter().map(|g| (g.task.step, g.task.slot)).collect()
}

fn by(worker: &str) -> Unusable {
    Unusable { worker: worker.into(), reason: "no group".into() }
}

#[test]
fn it_tells_who_is_there_and_what_they_hold() {
    let mut s = of(terms(), &["a", "b"]);
    let [first, second, _] = ["a", "a", "b"].map(|id| one(&mut s, 0.0, id));
    assert_eq!(s.held(), [("a", 2), ("b", 1)].into());
    assert_eq!([7, 8, 0].map(|pid| s.member_of_pid(pid)), [Some(LEARNER.into()), None, None]);
    assert_eq!((s.is_member("a"), s.is_member("c"), s.members.count(Role::Learner)), (true, false, 1));
    assert_eq!((s.served(), s.digest(0)), (Some(0), Some(&*digest(0))));
    assert_eq!(RunState::new(terms(), Recovered::default()).served(), None);
    assert_eq!(s.heartbeat(0.0, "a", 0, 0.0, 0).unwrap().stop, None);
    assert_eq!(s.phase().name_and_number(), ("sample", Some(("step", 1))));
    answer(&mut s, 1.0, "a", first);
    assert_eq!(s.members.get("a").unwrap().delivered, 1);
    assert!(s.give_up(1.0, "a", &second) && !s.give_up(1.0, "a", &second) && s.recorded(1.0, second.task));
    s.members.insert("a", Member::new(Role::RolloutWorker, 1.0));
    assert_eq!(s.members.count(Role::RolloutWorker), 2, "one name is one worker");
    (0..127).for_each(|n| join(&mut s, 1.0, &n.to_string()));
    assert_eq!((s.members.share_of_peers(1000), of(terms(), &[]).members.share_of_peers(1000)), (500, 1000));
    let with_teacher = Terms { lessons: [(0, 1), (2, 3), (3, 5), (4, 7)].into(), questions: 0, ..terms() };
    assert_eq!((with_teacher.questions_for_teachers(2), with_teacher.evaluates(0)), (12, false));
}

#[test]
fn deadlines_count_heartbeats_and_leave_out_a_standstill() {
    let slow = || of(Terms { heartbeat_seconds: 4.0, ..terms() }, &["a"]);
    let mut s = slow();
    let g = one(&mut s, 3.0, "a");
    s.forgive(100.0);
    assert_eq!(s.board.lease(g.lease).unwrap().age(105.0), 2.0);
    assert_eq!([113.0, 113.5].map(|now| s.tick(now).deadline), [0, 1]);
    assert_eq!([150.0, 150.5].map(|now| s.late(now, &[]).is_some()), [false, true]);
    assert_eq!([120.0, 120.5].map(|now| s.tick(now).members.len()), [0, 1]);
    let mut s = slow();
    one(&mut s, 0.0, "a");
    assert_eq!([20.0, 20.5].map(|now| s.holds_nothing(now, "a")), [false, true]);
    let mut complaints = complaints::Complaints::default();
    assert_eq!((0..9).filter_map(|_| complaints.about(100.0, "a")).count(), 5);
}

#[test]
fn an_anchor_that_was_answered_ahead_is_not_asked_again() {
    let mut config = quorum_core::RunConfig::default();
    config.rollout.anchor_share = 1.0;
    let anchors = quorum_core::anchor::Anchors::of(&config, 1);
    let mut s = of(Terms { steps: 2, leased_slots: 1, max_lag: 1, anchors, ..terms() }, &["a"]);
    let grants = s.grant(0.0, "a", 9).unwrap();
    assert_eq!(grants.iter().map(|g| (g.task.step, g.version)).collect::<Vec<_>>(), [(0, 0), (0, 0), (1, 0), (1, 0)]);
    for g in grants {
        s.submit(1.0, "a", g.lease, g.fence, 0).unwrap();
        s.recorded(1.0, g.task);
    }
    s.commit(2.0, 0, "next");
    assert_eq!(s.phase(), Phase::Train { step: 1 });
}

#[test]
fn a_learner_is_late_though_later_steps_are_answered_but_not_while_it_replays() {
    let mut s = of(Terms { leased_slots: 1, max_lag: 1, ..terms() }, &["a"]);
    let g = one(&mut s, 0.0, "a");
    s.submit(40.0, "a", g.lease, g.fence, 0).unwrap();
    assert_eq!(s.late(89.0, &[]), None, "an answer of the open step counts before it is durable");
    s.recorded(40.0, g.task);
    works(&mut s, 90.0, "a", 1.0);
    s.remove(91.0, "a");
    assert!(s.late(101.0, &[]).is_some() && s.waiting(101.0, &[]).is_none(), "no worker is needed");
    s.learner_lives(100.0);
    assert_eq!(s.late(159.0, &[]), None);
}

#[test]
fn the_open_step_gets_a_second_lease_before_a_later_one_gets_its_first() {
    let begun = || {
        let mut s = of(Terms { leased_slots: 2, max_lag: 1, ..terms() }, &["quick", "slow"]);
        one(&mut s, 0.0, "slow");
        works(&mut s, 0.0, "quick", 1.0);
        s
    };
    // `slow` was due after 1 s; a second lease is granted once it is more than 1.5 times that late.
    assert_eq!([2.5, 2.6].map(|now| given(&mut begun(), now, "quick", 1)), [[(1, 0)], [(0, 0)]]);
    let mut s = begun();
    assert_eq!(s.board.unfinished(), 3);
    (0..2).for_each(|_| assert_eq!(one(&mut s, 1.0, "slow").task.step, 1));
    assert_eq!(given(&mut s, 9.0, "quick", 9), [(0, 0)], "nobody waits for the later step");
}

#[test]
fn second_leases_come_last_of_one_worker_and_within_the_room() {
    let begun = |leased_slots, others: &[&str]| {
        let mut s = of(Terms { leased_slots, ..terms() }, &["quick"]);
        works(&mut s, 0.0, "quick", 1.0);
        for id in others {
            join(&mut s, 1.0, id);
            (0..4).for_each(|_| assert_eq!(given(&mut s, 1.0, id, 1).len(), 1));
        }
        s
    };
    assert_eq!(given(&mut begun(6, &["slow"]), 99.0, "quick", 3), [(0, 5), (0, 4), (0, 3)]);
    assert_eq!(given(&mut begun(9, &["slow", "too"]), 99.0, "quick", 9), [(0, 8), (0, 7)]);
    let mut s = begun(20, &["slow"]);
    join(&mut s, 99.0, "new");
    assert_eq!(given(&mut s, 99.0, "new", 9), [(0, 5), (0, 6)], "there are prompts that nobody has");
    assert_eq!(given(&mut s, 99.0, "new", 0), []);
}

#[test]
fn a_worker_that_was_sent_away_before_any_answer_is_called_back() {
    let mut s = of(Terms { leased_slots: 2, ..terms() }, &["a", "b", "c"]);
    let [g, _] = ["a", "b"].map(|id| one(&mut s, 0.0, id));
    assert_eq!(given(&mut s, 0.0, "c", 1), []);
    answer(&mut s, 1.0, "a", g);
    assert!(s.overdue(9.0));
}

#[test]
fn newer_calls_weigh_more_in_a_speed() {
    let speed = |calls: &[(Seconds, usize)]| {
        let mut speed = Speed::default();
        calls.iter().for_each(|&(seconds, n)| (0..n).for_each(|_| speed.answered(seconds, n)));
        speed.cost().unwrap()
    };
    assert!((speed(&[(1.0, 1), (18.0, 1)]).of(1) - (0.7 + 18.0) / 1.7).abs() < 1e-9);
    assert!(speed(&[(100.0, 90), (100.0, 110)]).of(0) < 20.0, "sizes so near hardly tell what is fixed");
}

#[test]
fn versions_are_kept_while_they_are_sampled_from_and_refused_out_of_turn() {
    let resumed = |committed: u64| {
        let digests = (0..=committed).map(|v| (v, digest(v))).collect();
        let mut s =
            RunState::new(Terms { max_lag: 1, ..terms() }, Recovered { committed, digests, ..Default::default() });
        s.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
        s.published(0.0, committed, &digest(committed));
        s
    };
    let mut s = resumed(2);
    assert_eq!([0, 1].map(|v| s.judge_publish(v, &digest(v))), [PublishOutcome::Known, PublishOutcome::Keep]);
    assert_eq!(s.late(999.0, &[]), None, "no worker is late for what is not there");
    s.published(0.0, 1, &digest(1));
    assert_eq!((s.judge_publish(1, &digest(1)), resumed(3).lacking()), (PublishOutcome::Known, None));

    let mut s = of(Terms { leased_slots: 1, ..terms() }, &["a"]);
    works(&mut s, 0.0, "a", 1.0);
    assert!(matches!(s.judge_publish(2, ""), PublishOutcome::Refused(_)));
    assert_eq!(s.reopen(0.0, 0, &[]), None);
    s.published(0.0, 1, &digest(1));
    assert_eq!(s.reopen(0.0, 0, &[(0, by("a"))]), None, "it has been learned from");
    trained(&mut s, 0);
    assert!(s.done.is_empty());
    let mut top_up = |version, partial| {
        let grants = s.top_up(0.0, "a", 1, super::TopUp { version, partial }).unwrap();
        s.ungrant(&grants);
        grants.len()
    };
    assert_eq!([0, 1].map(|version| top_up(version, false)), [0, 1]);
    assert_eq!(top_up(0, true), 1, "with partial rollouts prompts of version 1 join an engine of version 0");
}

#[test]
fn those_who_spoilt_a_slot_are_barred_once_the_others_have_failed_at_it() {
    let mut s = of(Terms { lessons: [(0, 1)].into(), ..terms() }, &["a", "b"]);
    let g = one(&mut s, 0.0, "b");
    s.fail(0.0, "b", g.lease, g.fence, "no image").unwrap();
    let outcomes = [(); 3].map(|()| spoils(&mut s, 5.0, "a"));
    assert!(
        matches!(&outcomes[2], InvalidGroupAction::Barred(why) if why.contains("labelling with the start model")),
        "{outcomes:?}"
    );
    assert_eq!(s.members.workers().collect::<Vec<_>>(), ["b"]);
    // The wait for other workers starts when the last one is barred, not when it leaves.
    assert!(matches!(spoils(&mut s, 20.0, "b"), InvalidGroupAction::Barred(_)));
    s.remove(25.0, "b");
    assert_eq!(s.waiting(30.0, &[]).unwrap().seconds, 10.0);
}

#[test]
fn what_a_barred_worker_still_sends_does_not_lengthen_the_wait() {
    let mut s = of(Terms { leased_slots: 2, ..terms() }, &["a"]);
    for times in [[1.0, 1.0], [2.0, 2.0], [3.0, 9.0]] {
        for (g, now) in s.grant(times[0], "a", 2).unwrap().into_iter().zip(times) {
            s.reject(now, "a", g.lease, g.fence, "no group").unwrap();
        }
    }
    assert_eq!(s.waiting(10.0, &[]).unwrap().seconds, 7.0);
}

#[test]
fn the_sixteenth_unusable_group_of_a_slot_ends_the_run() {
    let sent_back = |groups: &[(u32, Unusable)], there: bool| {
        let mut s = of(Terms { leased_slots: 2, ..terms() }, &["a"]);
        (0..2).for_each(|_| works(&mut s, 0.0, "a", 1.0));
        if !there {
            s.remove(1.0, "a");
        }
        s.reopen(2.0, 0, groups).unwrap()
    };
    let gone = |n| vec![(0, by("gone")); n];
    assert_eq!(
        [true, false].map(|there| sent_back(&gone(15), there)),
        [InvalidGroupAction::Again, InvalidGroupAction::Again]
    );
    assert!(matches!(sent_back(&[gone(16), vec![(1, by("a")); 3]].concat(), true), InvalidGroupAction::Hopeless(_)));
    let mut s = of(terms(), &["a", "b", "c", "d"]);
    assert!(["a", "b", "c"].iter().all(|id| spoils(&mut s, 0.0, id) == InvalidGroupAction::Again), "`d` has not tried");
    let g = one(&mut s, 0.0, "d");
    s.fail(0.0, "d", g.lease, g.fence, "no image").unwrap();
    assert_eq!(s.members.get("d").unwrap().doubts, 0, "it is not alone");
}

#[test]
fn one_learner_and_one_rank_are_spoken_of_as_one() {
    assert!(RunState::new(terms(), Recovered::default()).late(61.0, &[]).unwrap().starts_with("no learner has joined"));
    let mut s = of(terms(), &[]);
    assert!(s.missing_ranks().is_empty());
    let second = s.join(0.0, "other", Member::new(Role::Learner, 0.0));
    assert!(matches!(second, Err(Refusal::Forbidden(why)) if why.ends_with("a run has one")));
    let mut s = of(Terms { ranks: 2, ..terms() }, &[]);
    let without_id = Meeting { collective_id: Default::default(), ..meeting(0, 2) };
    assert!(matches!(s.form_group(0.0, LEARNER, without_id), Ok(Formation::Refused(_))));
    s.form_group(0.0, LEARNER, meeting(0, 2)).unwrap();
    assert!(s.late(61.0, &[]).unwrap().starts_with("learner rank 1 of 2 has not"));
}
