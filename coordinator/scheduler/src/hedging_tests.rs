//! Tests of second (hedged) leases: which worker gets them, which answer counts, and how much a slow worker delays a
//! step.

use super::fixtures::{LEARNER, digest, terms};
use super::*;
use proptest::prelude::*;
use quorum_proto::v1::Role;

fn start_run(prompts: u32, workers: &[&str]) -> RunState {
    let terms = Terms { questions: 0, steps: 8, leased_slots: prompts, lease_seconds: 1e6, ..terms() };
    let mut state = RunState::new(terms, Recovered { epoch: 1, ..Recovered::default() });
    state.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    state.published(0.0, 0, &digest(0));
    for worker in workers {
        state.join(0.0, worker, Member::new(Role::RolloutWorker, 0.0)).unwrap();
    }
    state
}

/// A run in which one prompt has two leases.
struct Hedged {
    state: RunState,
    /// The lease of the worker `slow`.
    held: Grant,
    /// The lease of the worker `quick`.
    second: Grant,
}

/// `slow` gets two prompts at 0 s. `quick` answers the other two at 1 s, and gets a second lease on `slow`'s last
/// prompt at 5 s.
fn hedge_one_prompt() -> Hedged {
    let mut state = start_run(4, &["quick", "slow", "third"]);
    let held = state.grant(0.0, "slow", 9).unwrap();
    let others = [state.grant(0.0, "quick", 9).unwrap(), state.grant(0.0, "quick", 9).unwrap()].concat();
    assert_eq!((held.len(), others.len()), (2, 2));
    for grant in others {
        assert_eq!(state.submit(1.0, "quick", grant.lease, grant.fence, 0).unwrap(), Admission::Record);
        assert!(state.recorded(1.0, grant.task));
    }
    assert_eq!(state.grant(1.1, "quick", 9).unwrap(), [], "`slow` is expected to end now");
    assert!(!state.overdue(1.2));
    assert!(state.overdue(5.0), "and is late: whoever was sent away must ask again");
    let second = state.grant(5.0, "quick", 9).unwrap();
    assert_eq!((second.len(), second[0].task), (1, held[1].task), "its part of what `slow` holds");
    assert!(second[0].fence > held[1].fence);
    assert_eq!(state.counts(), (4, 0, 2, 2), "a prompt with two leases is one prompt");
    Hedged { state, held: held[1], second: second[0] }
}

#[test]
fn a_top_up_is_of_the_engines_version_and_never_a_second_lease() {
    let mut state = start_run(4, &["a", "b"]);
    let engine_at = |version| super::TopUp { version, partial: false };
    let first = state.grant(0.0, "a", 1).unwrap().remove(0);
    state.submit(1.0, "a", first.lease, first.fence, 0).unwrap();
    assert_eq!(
        [(1, 1), (0, 0)].map(|(capacity, version)| state.top_up(1.0, "b", capacity, engine_at(version)).unwrap().len()),
        [0, 0]
    );
    assert_eq!([1.0, 2.0, 3.0].map(|now| state.top_up(now, "b", 1, engine_at(0)).unwrap()[0].task.slot), [1, 2, 3]);
    assert_eq!(state.top_up(100.0, "a", 9, engine_at(0)).unwrap(), []);
    assert_eq!(state.grant(100.0, "a", 9).unwrap().len(), 3, "all that is overdue, of whichever call");
    assert!(state.top_up(100.0, LEARNER, 1, engine_at(0)).is_err());
}

#[test]
fn a_prompt_whose_group_has_come_gets_no_second_lease() {
    let mut state = start_run(2, &["a", "b"]);
    let [quick, held] = ["a", "b"].map(|id| state.grant(0.0, id, 1).unwrap().remove(0));
    state.submit(1.0, "a", quick.lease, quick.fence, 0).unwrap();
    assert!(state.hold(1.0, "b", held.lease) && state.grant(100.0, "a", 1).unwrap().is_empty());
}

#[test]
fn a_worker_whose_groups_the_learner_sends_back_again_and_again_is_barred() {
    let mut state = start_run(1, &["a"]);
    let sent_back = [(); 3].map(|()| {
        let grant = state.grant(0.0, "a", 1).unwrap().remove(0);
        state.submit(0.0, "a", grant.lease, grant.fence, 0).unwrap();
        state.recorded(0.0, grant.task);
        state.reopen(0.0, 0, &[(0, Unusable { worker: "a".into(), reason: "false".into() })]).unwrap()
    });
    assert!(
        matches!(sent_back, [InvalidGroupAction::Again, InvalidGroupAction::Again, InvalidGroupAction::Barred(_)]),
        "{sent_back:?}"
    );
    assert_eq!(state.generation(), 1, "one learner has joined");
}

#[test]
fn among_hundreds_of_equal_workers_each_gets_its_share() {
    let names: Vec<String> = (0..300).map(|n| format!("w{n}")).collect();
    let mut state = start_run(300 * 9, &names.iter().map(String::as_str).collect::<Vec<_>>());
    for id in &names {
        let grant = state.grant(0.0, id, 1).unwrap().remove(0);
        state.submit(1.0, id, grant.lease, grant.fence, 0).unwrap();
    }
    assert_eq!(state.grant(1.0, "w100", 16).unwrap().len(), 8);
}

#[test]
fn an_idle_worker_loses_the_leases_that_have_had_time_to_reach_it() {
    let mut state = start_run(4, &["a", "b"]);
    let [_, other, recent] =
        [(1.0, "a"), (1.0, "b"), (3.0, "a")].map(|(at, id)| state.grant(at, id, 1).unwrap()[0].lease);
    assert!(!state.holds_nothing(6.0, "a") && state.holds_nothing(6.5, "a"));
    assert_eq!((state.holds("a"), state.holds("b"), state.counts().1), (vec![recent], vec![other], 2));
}

#[test]
fn nobody_is_late_for_a_coordinator_that_stood_still() {
    let mut state = start_run(1, &["a"]);
    let grant = state.grant(0.0, "a", 1).unwrap().remove(0);
    state.submit(1.0, "a", grant.lease, grant.fence, 0).unwrap();
    state.recorded(1.0, grant.task);
    state.forgive(1000.0);
    assert!(state.late(1060.0, &[]).is_none() && state.late(1062.0, &[]).is_some());
}

#[test]
fn the_first_answer_counts_and_the_other_worker_is_told() {
    for slow_first in [true, false] {
        let Hedged { mut state, held, second } = hedge_one_prompt();
        let mut order = [("slow", held), ("quick", second)];
        if !slow_first {
            order.reverse();
        }
        let [(first_worker, first), (late_worker, late)] = order;

        assert_eq!(state.submit(5.5, first_worker, first.lease, first.fence, 0).unwrap(), Admission::Record);
        assert_eq!(state.take_ended(), [(late.lease, OVERTAKEN)]);
        assert_eq!(state.heartbeat(5.5, late_worker, 0, 0.0, 0).unwrap().cancelled, [late.lease]);
        let again = |state: &mut RunState| state.submit(5.6, late_worker, late.lease, late.fence, 0).unwrap();
        assert_eq!(again(&mut state), Admission::Duplicate { durable: false });
        assert!(state.recorded(5.7, held.task));
        assert_eq!(again(&mut state), Admission::Duplicate { durable: true });
        assert!(!state.recorded(5.8, held.task));
        assert_eq!(state.counts(), (4, 0, 1, 1));
    }
}

#[test]
fn no_prompt_has_three_leases_or_two_of_one_worker() {
    let Hedged { mut state, held, .. } = hedge_one_prompt();
    let other = state.grant(5.0, "third", 9).unwrap();
    assert!(other.len() == 1 && other[0].task != held.task, "{other:?}");
    for worker in ["quick", "slow", "third"] {
        assert_eq!(state.grant(500.0, worker, 9).unwrap(), []);
    }
}

#[test]
fn a_failure_leaves_the_prompt_to_the_other_worker_and_a_second_one_gives_it_up() {
    let Hedged { mut state, held, second } = hedge_one_prompt();
    assert_eq!(state.fail(6.0, "slow", held.lease, held.fence, "no image").unwrap(), Failure::Requeued);
    assert_eq!(state.counts(), (4, 0, 2, 2), "nobody else is asked");
    assert_eq!(state.fail(6.0, "slow", held.lease, held.fence, "no image").unwrap(), Failure::Ignored, "said twice");
    let given_up = state.fail(6.1, "quick", second.lease, second.fence, "no image").unwrap();
    assert_eq!(given_up, Failure::Quarantine(vec!["no image".into(), "no image".into()]));
    assert!(state.recorded(6.2, held.task));

    // When a prompt is quarantined, the other lease on it is cancelled.
    let Hedged { mut state, held, second } = hedge_one_prompt();
    state.fail(6.0, "quick", second.lease, second.fence, "no image").unwrap();
    let third = state.grant(500.0, "third", 9).unwrap();
    let third = third.iter().find(|grant| grant.task == held.task).unwrap();
    assert!(matches!(state.fail(501.0, "third", third.lease, third.fence, "bad"), Ok(Failure::Quarantine(_))));
    assert_eq!(state.heartbeat(501.0, "slow", 0, 0.0, 0).unwrap().cancelled, [held.lease]);
}

#[test]
fn a_lost_worker_leaves_its_prompt_to_the_other_one() {
    for (lost, left, holds) in [("slow", "quick", 1), ("quick", "slow", 2)] {
        let Hedged { mut state, held, second } = hedge_one_prompt();
        state.remove(6.0, lost);
        assert_eq!(state.holds(left).len(), holds);
        let lease = if lost == "slow" { second } else { held };
        assert_eq!(state.submit(7.0, left, lease.lease, lease.fence, 0).unwrap(), Admission::Record);
    }
}

struct SimulatedWorker {
    id: String,
    /// When its current call ends; infinite while it is idle.
    call_ends_at: Seconds,
    grants: Vec<Grant>,
}

impl SimulatedWorker {
    /// Submits the answers if the call is over. Returns whether the worker has just become idle.
    fn finish_call(&mut self, state: &mut RunState, now: Seconds) -> bool {
        let cancelled = state.heartbeat(now, &self.id, 0, 0.0, 0).unwrap().cancelled;
        self.grants.retain(|grant| !cancelled.contains(&grant.lease));
        if self.call_ends_at > now && !self.grants.is_empty() {
            return false;
        }

        for grant in self.grants.drain(..) {
            if state.submit(now, &self.id, grant.lease, grant.fence, grant.version).unwrap() == Admission::Record {
                assert!(state.recorded(now, grant.task));
            }
        }
        let was_busy = self.call_ends_at.is_finite();
        self.call_ends_at = Seconds::INFINITY;
        was_busy
    }
}

/// Simulates a run and returns each step's duration in seconds. A worker takes `fixed` per call plus
/// `pace(worker, step)` per prompt, submits them together and requests more; it stops early if all its leases are
/// cancelled. An idle worker waits until a step opens or a lease is overdue.
fn simulate_steps(
    workers: usize,
    fixed: f64,
    pace: impl Fn(usize, u64) -> f64,
    prompts: u32,
    capacity: u32,
) -> Vec<f64> {
    let new_worker = |index| SimulatedWorker { id: format!("w{index}"), call_ends_at: 0.0, grants: Vec::new() };
    let mut workers: Vec<SimulatedWorker> = (0..workers).map(new_worker).collect();
    let ids: Vec<&str> = workers.iter().map(|worker| worker.id.as_str()).collect();
    let mut state = start_run(prompts, &ids);

    let mut now = 0.0;
    let mut step_started_at = 0.0;
    let mut durations = Vec::new();
    while state.phase() != Phase::Complete {
        let mut wake_idle = state.overdue(now);
        for worker in &mut workers {
            wake_idle |= worker.finish_call(&mut state, now);
        }

        if let Phase::Train { step } = state.phase() {
            state.published(now, step + 1, &digest(step + 1));
            state.commit(now, step, &digest(step + 1));
            durations.push(now - step_started_at);
            step_started_at = now;
            wake_idle = true;
        }

        for (index, worker) in workers.iter_mut().enumerate() {
            if wake_idle && worker.grants.is_empty() {
                worker.grants = state.grant(now, &worker.id, capacity).unwrap();
                if !worker.grants.is_empty() {
                    worker.call_ends_at = now + fixed + pace(index, state.committed()) * worker.grants.len() as f64;
                }
            }
        }
        now = workers.iter().map(|worker| worker.call_ends_at).fold(now + 0.5, f64::min);
    }
    assert_eq!(durations.len() as u64, state.terms().steps);
    durations
}

#[test]
fn a_slow_worker_costs_a_step_no_more_than_a_tenth() {
    for (prompts, capacity) in [(64, 16), (64, 4), (128, 16), (100, 8)] {
        let mean = |steps: &[f64]| steps[4..].iter().sum::<f64>() / 4.0;
        let healthy = mean(&simulate_steps(3, 0.0, |_, _| 1.0, prompts, capacity));
        let always = mean(&simulate_steps(4, 0.0, |worker, _| if worker == 0 { 20.0 } else { 1.0 }, prompts, capacity));
        let later = mean(&simulate_steps(
            4,
            0.0,
            |worker, step| if worker == 0 && step > 1 { 20.0 } else { 1.0 },
            prompts,
            capacity,
        ));
        assert!(
            healthy >= 0.9 * always && healthy >= 0.9 * later,
            "{prompts} prompts, {capacity} a lease: {healthy} s; with a slow worker {always} s, with one that became \
             slow {later} s"
        );
    }
}

#[test]
fn whoever_was_given_few_prompts_does_not_look_slow() {
    // Each worker needs two full calls; a third would add the fixed cost again.
    for fixed in [1.0, 16.0, 100.0] {
        let seconds = simulate_steps(4, fixed, |_, _| 1.0, 128, 16);
        assert!(seconds[1..].iter().all(|step| *step == 2.0 * (fixed + 16.0)), "{fixed} s a call: {seconds:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// For any speeds, a step exceeds the ideal time by a few prompts of a typical worker, not by one prompt of the
    /// slowest.
    #[test]
    fn nobody_waits_for_the_slowest(
        slowest in 1.0f64..500.0,
        others in prop::collection::vec(0.5f64..2.0, 2..6),
        prompts in 8u32..200,
        capacity in 1u32..32,
    ) {
        let ideal = f64::from(prompts) / others.iter().map(|p| 1.0 / p).sum::<f64>();
        let pace = |worker: usize, _| others.get(worker).copied().unwrap_or(slowest);
        for seconds in &simulate_steps(others.len() + 1, 0.0, pace, prompts, capacity)[2..] {
            prop_assert!(*seconds <= ideal + 8.0, "{seconds} s, {ideal} s without the slowest");
        }
    }
}
