//! Tests of second (hedged) leases: which worker gets them, which answer counts, and how much a slow worker delays a
//! step.

use super::fixtures::{LEARNER, digest, terms};
use super::*;
use proptest::prelude::*;
use quorum_proto::v1::Role;

fn of(prompts: u32, workers: &[&str]) -> RunState {
    let terms = Terms { questions: 0, steps: 8, leased_slots: prompts, lease_seconds: 1e6, ..terms() };
    let mut s = RunState::new(terms, Recovered { epoch: 1, ..Recovered::default() });
    s.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    s.published(0.0, 0, &digest(0));
    workers.iter().for_each(|w| s.join(0.0, w, Member::new(Role::RolloutWorker, 0.0)).unwrap());
    s
}

/// `slow` gets two prompts at 0 s. `quick` answers the other two at 1 s, and gets a second lease on `slow`'s last
/// prompt at 5 s.
fn doubled() -> (RunState, Grant, Grant) {
    let mut s = of(4, &["quick", "slow", "third"]);
    let held = s.grant(0.0, "slow", 9).unwrap();
    let others = [s.grant(0.0, "quick", 9).unwrap(), s.grant(0.0, "quick", 9).unwrap()].concat();
    assert_eq!((held.len(), others.len()), (2, 2));
    for g in others {
        assert_eq!(s.submit(1.0, "quick", g.lease, g.fence, 0).unwrap(), Admission::Record);
        assert!(s.recorded(1.0, g.task));
    }
    assert_eq!(s.grant(1.1, "quick", 9).unwrap(), [], "`slow` is expected to end now");
    assert!(!s.overdue(1.2));
    assert!(s.overdue(5.0), "and is late: whoever was sent away must ask again");
    let second = s.grant(5.0, "quick", 9).unwrap();
    assert_eq!((second.len(), second[0].task), (1, held[1].task), "its part of what `slow` holds");
    assert!(second[0].fence > held[1].fence);
    assert_eq!(s.counts(), (4, 0, 2, 2), "a prompt with two leases is one prompt");
    (s, held[1], second[0])
}

#[test]
fn a_top_up_is_of_the_engines_version_and_never_a_second_lease() {
    let mut s = of(4, &["a", "b"]);
    let by = |version| super::TopUp { version, partial: false };
    let first = s.grant(0.0, "a", 1).unwrap().remove(0);
    s.submit(1.0, "a", first.lease, first.fence, 0).unwrap();
    assert_eq!(
        [(1, 1), (0, 0)].map(|(capacity, version)| s.top_up(1.0, "b", capacity, by(version)).unwrap().len()),
        [0, 0]
    );
    assert_eq!([1.0, 2.0, 3.0].map(|now| s.top_up(now, "b", 1, by(0)).unwrap()[0].task.slot), [1, 2, 3]);
    assert_eq!(s.top_up(100.0, "a", 9, by(0)).unwrap(), []);
    assert_eq!(s.grant(100.0, "a", 9).unwrap().len(), 3, "all that is overdue, of whichever call");
    assert!(s.top_up(100.0, LEARNER, 1, by(0)).is_err());
}

#[test]
fn a_prompt_whose_group_has_come_gets_no_second_lease() {
    let mut s = of(2, &["a", "b"]);
    let [quick, held] = ["a", "b"].map(|id| s.grant(0.0, id, 1).unwrap().remove(0));
    s.submit(1.0, "a", quick.lease, quick.fence, 0).unwrap();
    assert!(s.hold(1.0, "b", held.lease) && s.grant(100.0, "a", 1).unwrap().is_empty());
}

#[test]
fn a_worker_whose_groups_the_learner_sends_back_again_and_again_is_barred() {
    let mut s = of(1, &["a"]);
    let sent_back = [(); 3].map(|()| {
        let grant = s.grant(0.0, "a", 1).unwrap().remove(0);
        s.submit(0.0, "a", grant.lease, grant.fence, 0).unwrap();
        s.recorded(0.0, grant.task);
        s.reopen(0.0, 0, &[(0, Unusable { worker: "a".into(), reason: "false".into() })]).unwrap()
    });
    assert!(
        matches!(sent_back, [InvalidGroupAction::Again, InvalidGroupAction::Again, InvalidGroupAction::Barred(_)]),
        "{sent_back:?}"
    );
    assert_eq!(s.generation(), 1, "one learner has joined");
}

#[test]
fn among_hundreds_of_equal_workers_each_gets_its_share() {
    let names: Vec<String> = (0..300).map(|n| format!("w{n}")).collect();
    let mut s = of(300 * 9, &names.iter().map(String::as_str).collect::<Vec<_>>());
    for id in &names {
        let grant = s.grant(0.0, id, 1).unwrap().remove(0);
        s.submit(1.0, id, grant.lease, grant.fence, 0).unwrap();
    }
    assert_eq!(s.grant(1.0, "w100", 16).unwrap().len(), 8);
}

#[test]
fn an_idle_worker_loses_the_leases_that_have_had_time_to_reach_it() {
    let mut s = of(4, &["a", "b"]);
    let [_, other, recent] = [(1.0, "a"), (1.0, "b"), (3.0, "a")].map(|(at, id)| s.grant(at, id, 1).unwrap()[0].lease);
    assert!(!s.holds_nothing(6.0, "a") && s.holds_nothing(6.5, "a"));
    assert_eq!((s.holds("a"), s.holds("b"), s.counts().1), (vec![recent], vec![other], 2));
}

#[test]
fn nobody_is_late_for_a_coordinator_that_stood_still() {
    let mut s = of(1, &["a"]);
    let grant = s.grant(0.0, "a", 1).unwrap().remove(0);
    s.submit(1.0, "a", grant.lease, grant.fence, 0).unwrap();
    s.recorded(1.0, grant.task);
    s.forgive(1000.0);
    assert!(s.late(1060.0, &[]).is_none() && s.late(1062.0, &[]).is_some());
}

#[test]
fn the_first_answer_counts_and_the_other_worker_is_told() {
    for slow_first in [true, false] {
        let (mut s, held, second) = doubled();
        let (first, late) =
            if slow_first { (("slow", held), ("quick", second)) } else { (("quick", second), ("slow", held)) };
        assert_eq!(s.submit(5.5, first.0, first.1.lease, first.1.fence, 0).unwrap(), Admission::Record);
        assert_eq!(s.take_ended(), [(late.1.lease, OVERTAKEN)]);
        assert_eq!(s.heartbeat(5.5, late.0, 0, 0.0, 0).unwrap().cancelled, [late.1.lease]);
        let again = |s: &mut RunState| s.submit(5.6, late.0, late.1.lease, late.1.fence, 0).unwrap();
        assert_eq!(again(&mut s), Admission::Duplicate { durable: false });
        assert!(s.recorded(5.7, held.task));
        assert_eq!(again(&mut s), Admission::Duplicate { durable: true });
        assert!(!s.recorded(5.8, held.task));
        assert_eq!(s.counts(), (4, 0, 1, 1));
    }
}

#[test]
fn no_prompt_has_three_leases_or_two_of_one_worker() {
    let (mut s, held, _) = doubled();
    let other = s.grant(5.0, "third", 9).unwrap();
    assert!(other.len() == 1 && other[0].task != held.task, "{other:?}");
    for w in ["quick", "slow", "third"] {
        assert_eq!(s.grant(500.0, w, 9).unwrap(), []);
    }
}

#[test]
fn a_failure_leaves_the_prompt_to_the_other_worker_and_a_second_one_gives_it_up() {
    let (mut s, held, second) = doubled();
    assert_eq!(s.fail(6.0, "slow", held.lease, held.fence, "no image").unwrap(), Failure::Requeued);
    assert_eq!(s.counts(), (4, 0, 2, 2), "nobody else is asked");
    assert_eq!(s.fail(6.0, "slow", held.lease, held.fence, "no image").unwrap(), Failure::Ignored, "said twice");
    let given_up = s.fail(6.1, "quick", second.lease, second.fence, "no image").unwrap();
    assert_eq!(given_up, Failure::Quarantine(vec!["no image".into(), "no image".into()]));
    assert!(s.recorded(6.2, held.task));

    // When a prompt is quarantined, the other lease on it is cancelled.
    let (mut s, held, second) = doubled();
    s.fail(6.0, "quick", second.lease, second.fence, "no image").unwrap();
    let third = s.grant(500.0, "third", 9).unwrap();
    let third = third.iter().find(|g| g.task == held.task).unwrap();
    assert!(matches!(s.fail(501.0, "third", third.lease, third.fence, "bad"), Ok(Failure::Quarantine(_))));
    assert_eq!(s.heartbeat(501.0, "slow", 0, 0.0, 0).unwrap().cancelled, [held.lease]);
}

#[test]
fn a_lost_worker_leaves_its_prompt_to_the_other_one() {
    for (lost, left, holds) in [("slow", "quick", 1), ("quick", "slow", 2)] {
        let (mut s, held, second) = doubled();
        s.remove(6.0, lost);
        assert_eq!(s.holds(left).len(), holds);
        let lease = if lost == "slow" { second } else { held };
        assert_eq!(s.submit(7.0, left, lease.lease, lease.fence, 0).unwrap(), Admission::Record);
    }
}

/// Simulates a run and returns each step's duration in seconds. A worker takes `fixed` per call plus
/// `pace(worker, step)` per prompt, submits them together and requests more; it stops early if all its leases are
/// cancelled. An idle worker waits until a step opens or a lease is overdue.
fn steps(workers: usize, fixed: f64, pace: impl Fn(usize, u64) -> f64, prompts: u32, capacity: u32) -> Vec<f64> {
    let ids: Vec<String> = (0..workers).map(|w| format!("w{w}")).collect();
    let mut s = of(prompts, &ids.iter().map(String::as_str).collect::<Vec<_>>());
    let mut busy: Vec<(f64, Vec<Grant>)> = vec![(0.0, Vec::new()); workers];
    let mut now = 0.0;
    let mut began = 0.0;
    let mut ended = Vec::new();
    while s.phase() != Phase::Complete {
        let mut woken = s.overdue(now);
        for (id, (end, held)) in ids.iter().zip(&mut busy) {
            let cancelled = s.heartbeat(now, id, 0, 0.0, 0).unwrap().cancelled;
            held.retain(|g| !cancelled.contains(&g.lease));
            if *end > now && !held.is_empty() {
                continue;
            }
            for g in std::mem::take(held) {
                if s.submit(now, id, g.lease, g.fence, g.version).unwrap() == Admission::Record {
                    assert!(s.recorded(now, g.task));
                }
            }
            woken |= std::mem::replace(end, f64::INFINITY).is_finite();
        }
        if let Phase::Train { step } = s.phase() {
            s.published(now, step + 1, &digest(step + 1));
            s.commit(now, step, &digest(step + 1));
            ended.push(now - std::mem::replace(&mut began, now));
            woken = true;
        }
        for (w, (end, held)) in busy.iter_mut().enumerate().filter(|(_, b)| woken && b.1.is_empty()) {
            *held = s.grant(now, &ids[w], capacity).unwrap();
            if !held.is_empty() {
                *end = now + fixed + pace(w, s.committed()) * held.len() as f64;
            }
        }
        now = busy.iter().map(|b| b.0).fold(now + 0.5, f64::min);
    }
    ended
}

#[test]
fn a_slow_worker_costs_a_step_no_more_than_a_tenth() {
    for (prompts, capacity) in [(64, 16), (64, 4), (128, 16), (100, 8)] {
        let mean = |steps: &[f64]| steps[4..].iter().sum::<f64>() / 4.0;
        let healthy = mean(&steps(3, 0.0, |_, _| 1.0, prompts, capacity));
        let always = mean(&steps(4, 0.0, |w, _| if w == 0 { 20.0 } else { 1.0 }, prompts, capacity));
        let later = mean(&steps(4, 0.0, |w, step| if w == 0 && step > 1 { 20.0 } else { 1.0 }, prompts, capacity));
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
        let seconds = steps(4, fixed, |_, _| 1.0, 128, 16);
        assert!(seconds[1..].iter().all(|s| *s == 2.0 * (fixed + 16.0)), "{fixed} s a call: {seconds:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// For any speeds, a step exceeds the ideal time by a few prompts of a typical worker, not by one prompt of the
    /// slowest.
    #[test]
    fn nobody_waits_for_the_slowest(slowest in 1.0f64..500.0, others in prop::collection::vec(0.5f64..2.0, 2..6), prompts in 8u32..200, capacity in 1u32..32) {
        let ideal = f64::from(prompts) / others.iter().map(|p| 1.0 / p).sum::<f64>();
        let pace = |w: usize, _| others.get(w).copied().unwrap_or(slowest);
        for seconds in &steps(others.len() + 1, 0.0, pace, prompts, capacity)[2..] {
            prop_assert!(*seconds <= ideal + 8.0, "{seconds} s, {ideal} s without the slowest");
        }
    }
}
