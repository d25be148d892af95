//! Tests of outages: how long a run waits, and when a learner may carry on.

use super::fixtures::{LEARNER, RANKS, digest, meeting, terms};
use super::*;
use quorum_proto::v1::{HeldWeights, Role};

fn make_member(role: Role, now: Seconds) -> Member {
    Member { host: "gpu-7".into(), reconnect_seconds: 600.0, ..Member::new(role, now) }
}

fn make_rank(rank: usize, now: Seconds) -> Member {
    Member { rank: rank as u32, ..make_member(Role::Learner, now) }
}

fn hold(version: u64) -> HeldWeights {
    HeldWeights {
        version,
        digest: digest(version),
        previous_digest: version.checked_sub(1).map(digest).unwrap_or_default(),
    }
}

/// A run at its first step, with the worker `w0`.
fn start_run(ranks: usize) -> RunState {
    let terms = Terms { questions: 0, ranks: ranks as u32, ..terms() };
    let mut state = RunState::new(terms, Recovered { epoch: 1, ..Recovered::default() });
    for (rank, id) in RANKS.into_iter().enumerate().take(ranks) {
        state.join(0.0, id, make_rank(rank, 0.0)).unwrap();
        if ranks > 1 {
            state.form_group(0.0, id, meeting(rank, ranks)).unwrap();
        }
    }
    state.published(0.0, 0, &digest(0));
    state.join(0.0, "w0", make_member(Role::RolloutWorker, 0.0)).unwrap();
    state
}

/// A restarted coordinator with one committed step. With `is_sampled`, it has all groups of the second.
fn resume_run(is_sampled: bool) -> RunState {
    let terms = Terms { questions: 0, ..terms() };
    let done = terms.tasks(Phase::Sample { step: 1 }).into_iter().filter(|_| is_sampled).collect();
    let digests = [(0, digest(0)), (1, digest(1))].into();
    RunState::new(terms, Recovered { epoch: 2, committed: 1, digests, done, clear_anchors: 0 })
}

/// Lets the run lose every member but `survivors` at `now`.
fn lose_all_but(state: &mut RunState, now: Seconds, survivors: &[&str]) {
    for id in survivors {
        state.heartbeat(now, id, 0, 0.0, 0).unwrap();
    }
    state.tick(now);
}

fn list_lost(state: &RunState) -> Vec<&str> {
    state.lost_members().map(|(id, _)| id.as_str()).collect()
}

#[test]
fn a_run_waits_for_a_lost_member_as_long_as_the_member_waits_and_names_it() {
    for (lost, survivor) in [(LEARNER, "w0"), ("w0", LEARNER)] {
        let mut state = start_run(1);
        lose_all_but(&mut state, 10.0, &[survivor]);

        let waiting = state.waiting(20.0, &[]).unwrap().text();
        assert!(waiting.starts_with(&format!("lost `{lost}` on gpu-7; waiting for ")), "{waiting}");
        assert_eq!(state.late(609.0, &[]), None);
        let late = state.late(611.0, &[]).unwrap();
        assert!(late.starts_with(&format!("`{lost}` on gpu-7 was lost")) && late.contains("600 s"), "{late}");
    }
}

#[test]
fn the_first_join_and_the_wait_after_a_goodbye_have_the_join_timeout() {
    let state = RunState::new(terms(), Recovered { epoch: 1, ..Recovered::default() });
    assert!(state.late(59.0, &[]).is_none() && state.late(61.0, &[]).is_some());

    let mut state = start_run(1);
    state.remove(1.0, LEARNER);
    assert!(state.late(60.0, &[]).is_none() && state.late(62.0, &[]).is_some());
    assert!(list_lost(&state).is_empty());
}

#[test]
fn a_resumed_run_waits_for_members_on_other_machines_as_after_any_outage() {
    let state = resume_run(false);
    assert!(state.late(599.0, &[]).is_none() && state.late(601.0, &[]).is_some());
    assert!(state.late(61.0, &[("learner-0".to_owned(), 7)]).is_some());
}

#[test]
fn a_lost_member_is_listed_until_it_returns_or_long_after() {
    let mut state = start_run(1);
    state.join(0.0, "w1", make_member(Role::RolloutWorker, 0.0)).unwrap();
    lose_all_but(&mut state, 10.0, &[]);
    assert_eq!(list_lost(&state), [LEARNER, "w0", "w1"]);

    state.join(20.0, "w0", make_member(Role::RolloutWorker, 20.0)).unwrap();
    assert_eq!(list_lost(&state), [LEARNER, "w1"]);
    lose_all_but(&mut state, 1000.0, &["w0"]);
    assert_eq!(list_lost(&state), [LEARNER]);
}

#[test]
fn a_lost_learner_carries_on_unless_another_has_joined() {
    let mut state = start_run(1);
    lose_all_but(&mut state, 10.0, &["w0"]);
    state.carry_on(20.0, LEARNER, make_rank(0, 20.0), &hold(0)).unwrap();
    assert!(state.group_formed() && list_lost(&state).is_empty());

    lose_all_but(&mut state, 30.0, &["w0"]);
    state.join(31.0, "other", make_rank(0, 31.0)).unwrap();
    assert!(matches!(state.carry_on(32.0, LEARNER, make_rank(0, 32.0), &hold(0)), Err(Refusal::Rejoin(_))));
    // The other one may have trained, so its leaving changes nothing.
    state.remove(33.0, "other");
    assert!(matches!(state.carry_on(34.0, LEARNER, make_rank(0, 34.0), &hold(0)), Err(Refusal::Rejoin(_))));
}

#[test]
fn a_group_waits_for_its_lost_rank_and_ends_when_that_restarts() {
    let mut state = start_run(2);
    lose_all_but(&mut state, 10.0, &["w0", RANKS[0]]);
    assert!(state.heartbeat(11.0, RANKS[0], 0, 0.0, 0).unwrap().is_rank_lost);
    assert!(matches!(state.touch_first(11.0, RANKS[0]), Err(Refusal::Later(_))));

    state.carry_on(12.0, RANKS[1], make_rank(1, 12.0), &hold(0)).unwrap();
    assert_eq!(state.touch_first(12.0, RANKS[0]), Ok(()));
    assert!(!state.heartbeat(12.0, RANKS[0], 0, 0.0, 0).unwrap().is_rank_lost);

    lose_all_but(&mut state, 20.0, &["w0", RANKS[0]]);
    state.join(21.0, RANKS[1], make_rank(1, 21.0)).unwrap();
    assert!(matches!(state.touch_rank(22.0, RANKS[0]), Err(Refusal::Rejoin(_))));
    assert!(matches!(state.carry_on(22.0, RANKS[0], make_rank(0, 22.0), &hold(0)), Err(Refusal::Rejoin(_))));
}

#[test]
fn a_restarted_coordinator_takes_only_the_committed_weights_or_the_result_of_the_open_step() {
    let is_taken = |is_sampled, held| resume_run(is_sampled).carry_on(1.0, LEARNER, make_rank(0, 1.0), &held).is_ok();
    assert!(is_taken(false, hold(1)));
    assert!(is_taken(true, hold(2)));

    assert!(!is_taken(false, hold(0)));
    assert!(!is_taken(false, hold(2)), "the step's groups are gone, as after a rewind");
    assert!(!is_taken(false, HeldWeights { digest: "other".into(), ..hold(1) }));
    assert!(!is_taken(true, HeldWeights { previous_digest: "other".into(), ..hold(2) }));
    assert!(!is_taken(false, HeldWeights::default()));
}

#[test]
fn a_second_learner_waits_out_a_dead_one_and_is_refused_by_a_live_one() {
    let mut state = start_run(1);
    assert!(matches!(state.join(1.0, "new", make_rank(0, 1.0)), Err(Refusal::Later(_))));
    lose_all_but(&mut state, 6.0, &["w0"]);
    state.join(6.5, "new", make_rank(0, 6.5)).unwrap();
    assert!(list_lost(&state).is_empty());

    assert!(matches!(state.join(7.0, "third", make_rank(0, 7.0)), Err(Refusal::Later(_))));
    state.heartbeat(8.5, "new", 0, 0.0, 0).unwrap();
    assert!(matches!(state.join(9.0, "third", make_rank(0, 9.0)), Err(Refusal::Forbidden(_))));
}

#[test]
fn the_runs_clock_stands_while_a_workers_server_starts() {
    let mut state = start_run(1);
    assert!(state.late(1000.0, &[]).is_some());

    state.record_starting(1000.0, "w0", true);
    assert_eq!(state.late(1001.0, &[]), None);
    state.record_starting(1002.0, "w0", false);
    assert!(state.late(2000.0, &[]).is_some());
}

#[test]
fn a_worker_that_ends_a_long_wait_gets_time_to_answer() {
    let mut state = start_run(1);
    lose_all_but(&mut state, 10.0, &[LEARNER]);
    state.join(500.0, "w0", make_member(Role::RolloutWorker, 500.0)).unwrap();
    assert_eq!(state.late(501.0, &[]), None);
    assert!(state.late(600.0, &[]).unwrap().contains("no answer"));
}
