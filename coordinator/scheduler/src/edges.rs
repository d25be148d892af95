//! Tests of the state machine's boundary cases and status reporting.

use super::fixtures::{LEARNER, digest, meeting, terms};
use super::*;
use quorum_proto::v1::Role;

fn join(state: &mut RunState, now: Seconds, id: &str) {
    state.join(now, id, Member::new(Role::RolloutWorker, now)).unwrap();
}

/// A state without evaluations and with version 0 in the store.
fn start_run(terms: Terms, workers: &[&str]) -> RunState {
    let mut state = RunState::new(Terms { questions: 0, ..terms }, Recovered::default());
    state.join(0.0, LEARNER, Member { pid: 7, ..Member::new(Role::Learner, 0.0) }).unwrap();
    state.published(0.0, 0, &digest(0));
    for id in workers {
        join(&mut state, 0.0, id);
    }
    state
}

fn grant_one(state: &mut RunState, now: Seconds, id: &str) -> Grant {
    state.grant(now, id, 1).unwrap()[0]
}

fn answer(state: &mut RunState, now: Seconds, id: &str, grant: Grant) {
    assert_eq!(state.submit(now, id, grant.lease, grant.fence, grant.version), Ok(Admission::Record));
    assert!(state.recorded(now, grant.task));
}

/// Takes a prompt, and answers it `seconds` later.
fn answer_one(state: &mut RunState, now: Seconds, id: &str, seconds: Seconds) {
    let grant = grant_one(state, now, id);
    answer(state, now + seconds, id, grant);
}

fn send_invalid_group(state: &mut RunState, now: Seconds, id: &str) -> InvalidGroupAction {
    let grant = grant_one(state, now, id);
    state.reject(now, id, grant.lease, grant.fence, "no group").unwrap().unwrap()
}

fn commit_step(state: &mut RunState, step: u64) {
    state.published(0.0, step + 1, &digest(step + 1));
    state.commit(0.0, step, &digest(step + 1));
}

/// Requests leases for a worker and returns their (step, prompt index).
fn request_prompts(state: &mut RunState, now: Seconds, id: &str, capacity: u32) -> Vec<(u64, u32)> {
    state.grant(now, id, capacity).unwrap().iter().map(|grant| (grant.task.step, grant.task.slot)).collect()
}

fn invalid_group_from(worker: &str) -> Unusable {
    Unusable { worker: worker.into(), reason: "no group".into() }
}

#[test]
fn it_tells_who_is_there_and_what_they_hold() {
    let mut state = start_run(terms(), &["a", "b"]);
    let [first, second, _] = ["a", "a", "b"].map(|id| grant_one(&mut state, 0.0, id));
    assert_eq!(state.held(), [("a", 2), ("b", 1)].into());
    assert_eq!([7, 8, 0].map(|pid| state.member_of_pid(pid)), [Some(LEARNER.into()), None, None]);
    assert_eq!((state.is_member("a"), state.is_member("c"), state.members.count(Role::Learner)), (true, false, 1));
    assert_eq!((state.served(), state.digest(0)), (Some(0), Some(&*digest(0))));
    assert_eq!(RunState::new(terms(), Recovered::default()).served(), None);
    assert_eq!(state.heartbeat(0.0, "a", 0, 0.0, 0).unwrap().stop, None);
    assert_eq!(state.phase().name_and_number(), ("sample", Some(("step", 1))));
    answer(&mut state, 1.0, "a", first);
    assert_eq!(state.members.get("a").unwrap().delivered, 1);
    assert!(state.give_up(1.0, "a", &second) && !state.give_up(1.0, "a", &second) && state.recorded(1.0, second.task));
    state.members.insert("a", Member::new(Role::RolloutWorker, 1.0));
    assert_eq!(state.members.count(Role::RolloutWorker), 2, "one name is one worker");
    for n in 0..127 {
        join(&mut state, 1.0, &n.to_string());
    }
    assert_eq!((state.members.share_of_peers(1000), start_run(terms(), &[]).members.share_of_peers(1000)), (500, 1000));
    let with_teacher = Terms { teacher_questions: [(0, 1), (2, 3), (3, 5), (4, 7)].into(), questions: 0, ..terms() };
    assert_eq!((with_teacher.questions_for_teachers(2), with_teacher.evaluates(0)), (12, false));
}

#[test]
fn deadlines_count_heartbeats_and_leave_out_a_standstill() {
    let slow = || start_run(Terms { heartbeat_seconds: 4.0, ..terms() }, &["a"]);
    let mut state = slow();
    let grant = grant_one(&mut state, 3.0, "a");
    state.forgive(100.0);
    assert_eq!(state.board.lease(grant.lease).unwrap().age(105.0), 2.0);
    assert_eq!([113.0, 113.5].map(|now| state.tick(now).deadline), [0, 1]);
    assert_eq!([150.0, 150.5].map(|now| state.late(now, &[]).is_some()), [false, true]);
    assert_eq!([120.0, 120.5].map(|now| state.tick(now).members.len()), [0, 1]);
    let mut state = slow();
    grant_one(&mut state, 0.0, "a");
    assert_eq!([20.0, 20.5].map(|now| state.holds_nothing(now, "a")), [false, true]);
    let mut complaints = complaints::Complaints::default();
    assert_eq!((0..9).filter_map(|_| complaints.about(100.0, "a")).count(), 5);
}

#[test]
fn a_learner_is_late_though_later_steps_are_answered_but_not_while_it_replays() {
    let mut state = start_run(Terms { leased_slots: 1, max_lag: 1, ..terms() }, &["a"]);
    let grant = grant_one(&mut state, 0.0, "a");
    state.submit(40.0, "a", grant.lease, grant.fence, 0).unwrap();
    assert_eq!(state.late(89.0, &[]), None, "an answer of the open step counts before it is durable");
    state.recorded(40.0, grant.task);
    answer_one(&mut state, 90.0, "a", 1.0);
    state.remove(91.0, "a");
    assert!(state.late(101.0, &[]).is_some() && state.waiting(101.0, &[]).is_none(), "no worker is needed");
    state.learner_lives(100.0);
    assert_eq!(state.late(159.0, &[]), None);
}

#[test]
fn the_open_step_gets_a_second_lease_before_a_later_one_gets_its_first() {
    let start = || {
        let mut state = start_run(Terms { leased_slots: 2, max_lag: 1, ..terms() }, &["quick", "slow"]);
        grant_one(&mut state, 0.0, "slow");
        answer_one(&mut state, 0.0, "quick", 1.0);
        state
    };
    // `slow` was due after 1 s; a second lease is granted once it is more than 1.5 times that late.
    assert_eq!([2.5, 2.6].map(|now| request_prompts(&mut start(), now, "quick", 1)), [[(1, 0)], [(0, 0)]]);
    let mut state = start();
    assert_eq!(state.board.unfinished_count(), 3);
    for _ in 0..2 {
        assert_eq!(grant_one(&mut state, 1.0, "slow").task.step, 1);
    }
    assert_eq!(request_prompts(&mut state, 9.0, "quick", 9), [(0, 0)], "nobody waits for the later step");
}

#[test]
fn second_leases_come_last_of_one_worker_and_within_the_room() {
    let start = |leased_slots, others: &[&str]| {
        let mut state = start_run(Terms { leased_slots, ..terms() }, &["quick"]);
        answer_one(&mut state, 0.0, "quick", 1.0);
        for id in others {
            join(&mut state, 1.0, id);
            for _ in 0..4 {
                assert_eq!(request_prompts(&mut state, 1.0, id, 1).len(), 1);
            }
        }
        state
    };
    assert_eq!(request_prompts(&mut start(6, &["slow"]), 99.0, "quick", 3), [(0, 5), (0, 4), (0, 3)]);
    assert_eq!(request_prompts(&mut start(9, &["slow", "too"]), 99.0, "quick", 9), [(0, 8), (0, 7)]);
    let mut state = start(20, &["slow"]);
    join(&mut state, 99.0, "new");
    assert_eq!(request_prompts(&mut state, 99.0, "new", 9), [(0, 5), (0, 6)], "there are prompts that nobody has");
    assert_eq!(request_prompts(&mut state, 99.0, "new", 0), []);
}

#[test]
fn a_worker_that_was_sent_away_before_any_answer_is_called_back() {
    let mut state = start_run(Terms { leased_slots: 2, ..terms() }, &["a", "b", "c"]);
    let [grant, _] = ["a", "b"].map(|id| grant_one(&mut state, 0.0, id));
    assert_eq!(request_prompts(&mut state, 0.0, "c", 1), []);
    answer(&mut state, 1.0, "a", grant);
    assert!(state.overdue(9.0));
}

#[test]
fn newer_calls_weigh_more_in_a_speed() {
    let speed = |calls: &[(Seconds, usize)]| {
        let mut speed = Speed::default();
        for &(seconds, prompts) in calls {
            for _ in 0..prompts {
                speed.record_answer(seconds, prompts);
            }
        }
        speed.cost().unwrap()
    };
    assert!((speed(&[(1.0, 1), (18.0, 1)]).duration(1) - (0.7 + 18.0) / 1.7).abs() < 1e-9);
    assert!(speed(&[(100.0, 90), (100.0, 110)]).duration(0) < 20.0, "sizes so near hardly tell what is fixed");
}

#[test]
fn versions_are_kept_while_they_are_sampled_from_and_refused_out_of_turn() {
    let resume = |committed: u64| {
        let digests = (0..=committed).map(|v| (v, digest(v))).collect();
        let mut state =
            RunState::new(Terms { max_lag: 1, ..terms() }, Recovered { committed, digests, ..Default::default() });
        state.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
        state.published(0.0, committed, &digest(committed));
        state
    };
    let mut state = resume(2);
    assert_eq!([0, 1].map(|v| state.judge_publish(v, &digest(v))), [PublishOutcome::Known, PublishOutcome::Keep]);
    assert_eq!(state.late(999.0, &[]), None, "no worker is late for what is not there");
    state.published(0.0, 1, &digest(1));
    assert_eq!((state.judge_publish(1, &digest(1)), resume(3).lacking()), (PublishOutcome::Known, None));

    let mut state = start_run(Terms { leased_slots: 1, ..terms() }, &["a"]);
    answer_one(&mut state, 0.0, "a", 1.0);
    assert!(matches!(state.judge_publish(2, ""), PublishOutcome::Refused(_)));
    assert_eq!(state.reopen(0.0, 0, &[]), None);
    state.published(0.0, 1, &digest(1));
    assert_eq!(state.reopen(0.0, 0, &[(0, invalid_group_from("a"))]), None, "it has been learned from");
    commit_step(&mut state, 0);
    assert!(state.done.is_empty());
    let mut top_up = |version, partial| {
        let grants = state.top_up(0.0, "a", 1, super::TopUp { version, partial }).unwrap();
        state.ungrant(&grants);
        grants.len()
    };
    assert_eq!([0, 1].map(|version| top_up(version, false)), [0, 1]);
    assert_eq!(top_up(0, true), 1, "with partial rollouts prompts of version 1 join an engine of version 0");
}

#[test]
fn those_who_spoilt_a_slot_are_barred_once_the_others_have_failed_at_it() {
    let mut state = start_run(Terms { teacher_questions: [(0, 1)].into(), ..terms() }, &["a", "b"]);
    let grant = grant_one(&mut state, 0.0, "b");
    state.fail(0.0, "b", grant.lease, grant.fence, "no image").unwrap();
    let outcomes = [(); 3].map(|()| send_invalid_group(&mut state, 5.0, "a"));
    assert!(
        matches!(&outcomes[2], InvalidGroupAction::Barred(why) if why.contains("labelling with the start model")),
        "{outcomes:?}"
    );
    assert_eq!(state.members.eligible_workers().collect::<Vec<_>>(), ["b"]);
    // The wait for other workers starts when the last one is barred, not when it leaves.
    assert!(matches!(send_invalid_group(&mut state, 20.0, "b"), InvalidGroupAction::Barred(_)));
    state.remove(25.0, "b");
    assert_eq!(state.waiting(30.0, &[]).unwrap().seconds, 10.0);
}

#[test]
fn what_a_barred_worker_still_sends_does_not_lengthen_the_wait() {
    let mut state = start_run(Terms { leased_slots: 2, ..terms() }, &["a"]);
    for times in [[1.0, 1.0], [2.0, 2.0], [3.0, 9.0]] {
        let grants = state.grant(times[0], "a", 2).unwrap();
        assert_eq!(grants.len(), times.len());
        for (grant, now) in grants.into_iter().zip(times) {
            state.reject(now, "a", grant.lease, grant.fence, "no group").unwrap();
        }
    }
    assert_eq!(state.waiting(10.0, &[]).unwrap().seconds, 7.0);
}

#[test]
fn the_sixteenth_unusable_group_of_a_slot_ends_the_run() {
    let send_back = |groups: &[(u32, Unusable)], worker_stays: bool| {
        let mut state = start_run(Terms { leased_slots: 2, ..terms() }, &["a"]);
        for _ in 0..2 {
            answer_one(&mut state, 0.0, "a", 1.0);
        }
        if !worker_stays {
            state.remove(1.0, "a");
        }
        state.reopen(2.0, 0, groups).unwrap()
    };
    let gone = |n| vec![(0, invalid_group_from("gone")); n];
    assert_eq!(
        [true, false].map(|worker_stays| send_back(&gone(15), worker_stays)),
        [InvalidGroupAction::Again, InvalidGroupAction::Again]
    );
    assert!(matches!(
        send_back(&[gone(16), vec![(1, invalid_group_from("a")); 3]].concat(), true),
        InvalidGroupAction::Hopeless(_)
    ));
    let mut state = start_run(terms(), &["a", "b", "c", "d"]);
    assert!(
        ["a", "b", "c"].iter().all(|id| send_invalid_group(&mut state, 0.0, id) == InvalidGroupAction::Again),
        "`d` has not tried"
    );
    let grant = grant_one(&mut state, 0.0, "d");
    state.fail(0.0, "d", grant.lease, grant.fence, "no image").unwrap();
    assert_eq!(state.members.get("d").unwrap().doubts, 0, "it is not alone");
}

#[test]
fn one_learner_and_one_rank_are_spoken_of_as_one() {
    assert!(RunState::new(terms(), Recovered::default()).late(61.0, &[]).unwrap().starts_with("no learner has joined"));
    let mut state = start_run(terms(), &[]);
    assert!(state.missing_ranks().is_empty());
    let second = state.join(0.0, "other", Member::new(Role::Learner, 0.0));
    assert!(matches!(second, Err(Refusal::Later(why)) if why.contains("a run has one")));
    let mut state = start_run(Terms { ranks: 2, ..terms() }, &[]);
    let without_id = Meeting { collective_id: Default::default(), ..meeting(0, 2) };
    assert!(matches!(state.form_group(0.0, LEARNER, without_id), Ok(Formation::Refused(_))));
    state.form_group(0.0, LEARNER, meeting(0, 2)).unwrap();
    assert!(state.late(61.0, &[]).unwrap().starts_with("learner rank 1 of 2 has not"));
}
