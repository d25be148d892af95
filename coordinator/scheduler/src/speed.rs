//! Estimates each worker's time per lease call, and how many prompts it should take so that all workers finish
//! together.

use super::Seconds;

/// Factor by which the weight of earlier calls decays with each answered call.
const MEMORY: f64 = 0.7;
/// Minimum time per prompt in seconds, which keeps speeds finite.
const SHORTEST: f64 = 1e-6;

/// Linear model of a call's duration in seconds. The fixed part (loading weights, an underfilled batch) is separate, so
/// that a worker does not look slow because it was given few prompts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Cost {
    fixed: f64,
    each: f64,
}

impl Cost {
    /// The cost assumed before any worker has answered.
    pub(super) const UNKNOWN: Self = Self { fixed: f64::INFINITY, each: f64::INFINITY };

    /// Expected duration of a call with `prompts` prompts.
    pub(super) fn of(self, prompts: usize) -> Seconds {
        self.fixed + self.each * prompts as f64
    }

    /// Number of prompts finished after `seconds`, in calls of `most` prompts.
    fn done(self, seconds: Seconds, most: usize) -> f64 {
        let call = self.of(most);
        let capacity = most as f64;
        let calls = (seconds.max(0.0) / call).floor();
        let rest = (seconds.max(0.0) - calls * call - self.fixed) / self.each;
        calls * capacity + rest.clamp(0.0, capacity)
    }
}

/// A worker's speed, estimated from its earlier answers.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Speed {
    /// Weighted sums over its answered calls: 1, prompts, prompts², seconds, prompts · seconds.
    sums: [f64; 5],
    /// When the worker is expected to have finished all its leases.
    pub(super) free: Seconds,
    /// Largest number of prompts granted to it in one call.
    pub(super) batch: usize,
}

impl Speed {
    /// Records an answer that took `seconds`. The `together` answers of one call have the weight of one observation.
    pub(super) fn answered(&mut self, seconds: Seconds, together: usize) {
        let n = together.max(1) as f64;
        let keep = MEMORY.powf(1.0 / n);
        let call = [1.0, n, n * n, seconds, n * seconds];
        self.sums.iter_mut().zip(call).for_each(|(sum, new)| *sum = *sum * keep + new / n);
    }

    /// Records that another worker answered first after `seconds`, which is a lower bound on this worker's time for
    /// `together` prompts.
    pub(super) fn overtaken(&mut self, seconds: Seconds, together: usize) {
        let expected = self.cost().map_or(f64::INFINITY, |cost| cost.of(together));
        if seconds > expected {
            self.sums[3..].iter_mut().for_each(|sum| *sum *= seconds / expected);
        }
    }

    /// Fits a line to the worker's call durations; `None` if it has not answered yet.
    pub(super) fn cost(&self) -> Option<Cost> {
        let [weight, n, n2, t, nt] = self.sums;
        let n = n / weight;
        let n2 = n2 / weight;
        let t = t / weight;
        let nt = nt / weight;
        let share = (t / n).max(SHORTEST);
        // Regularise: call sizes within a quarter of each other say little about the slope, so default to attributing
        // all time to the prompts.
        let doubt = n * n / 16.0;
        let each = ((nt - n * t + doubt * share) / (n2 - n * n + doubt)).clamp(0.01 * share, share);
        (weight > 0.0).then(|| Cost { fixed: (t - each * n).max(0.0), each })
    }
}

/// Returns how many of `pending` prompts (1 to `most`) a worker should take to finish when the others have done the
/// rest. `others` holds each other worker's remaining busy time and cost.
pub(super) fn part(pending: usize, most: usize, own: Cost, others: &[(Seconds, Cost)]) -> usize {
    // Prompts finished by all workers by the time this one has finished `n`.
    let done = |n: usize| n as f64 + others.iter().map(|(busy, cost)| cost.done(own.of(n) - busy, most)).sum::<f64>();
    let enough = pending as f64 - 1e-6;
    let mut low = 1;
    let mut high = most.max(1);
    if done(high) <= enough {
        return high;
    }
    while low < high {
        let middle = low + (high - low) / 2;
        if done(middle) < enough { low = middle + 1 } else { high = middle }
    }
    // The last prompt is left to the others if one of them does it sooner.
    let quickest = others.iter().map(|(_, cost)| cost.of(1)).fold(f64::INFINITY, f64::min);
    if low > 1 && own.each > quickest { low - 1 } else { low }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cost(fixed: f64, each: f64) -> Cost {
        Cost { fixed, each }
    }

    #[test]
    fn equal_workers_share_the_last_round_and_a_slow_one_takes_what_it_can_do_meanwhile() {
        for fixed in [0.0, 1.0, 100.0] {
            let own = cost(fixed, 1.0);
            let others = [(0.0, cost(fixed, 1.0)); 3];
            assert_eq!([128, 32, 33, 1].map(|pending| part(pending, 16, own, &others)), [16, 8, 9, 1]);
        }
        let others = [(0.0, cost(0.0, 1.0)); 3];
        assert_eq!([128, 64, 12].map(|pending| part(pending, 16, cost(0.0, 20.0), &others)), [2, 1, 1]);
        // Two workers are busy until 10 s. By then the third has done 10 prompts, and it takes a third of the rest.
        assert_eq!(part(22, 16, cost(0.0, 1.0), &[(10.0, cost(0.0, 1.0)); 2]), 14);
        assert_eq!(part(22, 16, cost(0.0, 1.0), &[(100.0, cost(0.0, 1.0))]), 16);
    }

    #[test]
    fn times_of_small_and_large_calls_tell_what_is_fixed() {
        let mut speed = Speed::default();
        assert_eq!(speed.cost(), None);
        speed.answered(102.0, 2);
        assert_eq!(speed.cost().unwrap().of(1), 51.0, "one size says nothing of it");
        (0..16).for_each(|_| speed.answered(116.0, 16));
        let found = speed.cost().unwrap();
        assert!((80.0..101.0).contains(&found.fixed) && (0.9..3.0).contains(&found.each), "{found:?}");
        let before = found.of(8);
        speed.overtaken(50.0, 8);
        assert_eq!(speed.cost(), Some(found), "it was not slower than known");
        speed.overtaken(2.0 * before, 8);
        assert!((speed.cost().unwrap().of(8) - 2.0 * before).abs() < 1e-6);
    }

    proptest! {
        /// Idle workers request prompts until none is pending.
        /// No worker starts a prompt after the ideal end time for perfectly divisible work.
        #[test]
        fn all_end_about_together(paces in prop::collection::vec(0.1f64..30.0, 1..8), prompts in 1usize..300, most in 1usize..40) {
            let mut pending = prompts;
            let mut free = vec![0.0f64; paces.len()];
            while pending > 0 {
                let (w, now) = free.iter().copied().enumerate().min_by(|a, b| a.1.total_cmp(&b.1)).unwrap();
                let others = (0..paces.len()).filter(|o| *o != w).map(|o| (free[o] - now, cost(0.0, paces[o])));
                let n = part(pending, most, cost(0.0, paces[w]), &others.collect::<Vec<_>>()).min(pending);
                prop_assert!((1..=most).contains(&n));
                pending -= n;
                free[w] = now + n as f64 * paces[w];
            }
            let ideal = prompts as f64 / paces.iter().map(|p| 1.0 / p).sum::<f64>();
            let late = free.iter().zip(&paces).any(|(end, pace)| *end > ideal + pace + 1e-6);
            prop_assert!(!late, "ideal {ideal}, ends {free:?}");
        }
    }
}
