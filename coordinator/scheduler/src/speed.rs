//! How long a worker takes for the prompts of one lease call, and how many it may take so that all end together.

use super::Seconds;

/// What is left of the weight of a call when the next one is answered.
const MEMORY: f64 = 0.7;
/// Shortest time of a prompt, seconds: speeds stay finite.
const SHORTEST: f64 = 1e-6;

/// Seconds for some prompts of one call. What does not grow with their number (new weights, a batch that does not fill the engine) counts: a worker must not
/// look slow because it was given few.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Cost {
    fixed: f64,
    each: f64,
}

impl Cost {
    /// Of a worker while nobody has answered yet.
    pub(super) const UNKNOWN: Self = Self { fixed: f64::INFINITY, each: f64::INFINITY };

    /// Of `prompts` together.
    pub(super) fn of(self, prompts: usize) -> Seconds {
        self.fixed + self.each * prompts as f64
    }

    /// Prompts that are done after `seconds`, in calls of `most`.
    fn done(self, seconds: Seconds, most: usize) -> f64 {
        let (call, room) = (self.of(most), most as f64);
        let calls = (seconds.max(0.0) / call).floor();
        let rest = (seconds.max(0.0) - calls * call - self.fixed) / self.each;
        calls * room + rest.clamp(0.0, room)
    }
}

/// What a worker's earlier answers say of it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Speed {
    /// Weighted sums over its answered calls: 1, prompts, prompts², seconds, prompts · seconds.
    sums: [f64; 5],
    /// When it is expected to have answered all that it holds.
    pub(super) free: Seconds,
    /// Most prompts that one call has given it.
    pub(super) batch: usize,
}

impl Speed {
    /// An answer came `seconds` after its lease; it is one of `together`, and they count once.
    pub(super) fn answered(&mut self, seconds: Seconds, together: usize) {
        let n = together.max(1) as f64;
        let keep = MEMORY.powf(1.0 / n);
        let call = [1.0, n, n * n, seconds, n * seconds];
        self.sums.iter_mut().zip(call).for_each(|(sum, new)| *sum = *sum * keep + new / n);
    }

    /// Another worker's answer came first, after `seconds`: this one takes at least as long for `together` prompts.
    pub(super) fn overtaken(&mut self, seconds: Seconds, together: usize) {
        let expected = self.cost().map_or(f64::INFINITY, |cost| cost.of(together));
        if seconds > expected {
            self.sums[3..].iter_mut().for_each(|sum| *sum *= seconds / expected);
        }
    }

    /// The line through the times of its calls; none = it has not answered yet.
    pub(super) fn cost(&self) -> Option<Cost> {
        let [weight, n, n2, t, nt] = self.sums;
        let (n, n2, t, nt) = (n / weight, n2 / weight, t / weight, nt / weight);
        let share = (t / n).max(SHORTEST);
        // Sizes within a quarter of each other hardly tell: without others, all of the time counts as growing with the prompts.
        let doubt = n * n / 16.0;
        let each = ((nt - n * t + doubt * share) / (n2 - n * n + doubt)).clamp(0.01 * share, share);
        (weight > 0.0).then(|| Cost { fixed: (t - each * n).max(0.0), each })
    }
}

/// How many of `pending` prompts a worker takes that has room for `most`, so that it ends when the others have done the rest; each of them is busy for some
/// seconds first. At least 1.
pub(super) fn part(pending: usize, most: usize, own: Cost, others: &[(Seconds, Cost)]) -> usize {
    // What is done when the worker ends with `n`.
    let done = |n: usize| n as f64 + others.iter().map(|(busy, cost)| cost.done(own.of(n) - busy, most)).sum::<f64>();
    let enough = pending as f64 - 1e-6;
    let (mut low, mut high) = (1, most.max(1));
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
            let (own, others) = (cost(fixed, 1.0), [(0.0, cost(fixed, 1.0)); 3]);
            assert_eq!([128, 32, 33, 1].map(|pending| part(pending, 16, own, &others)), [16, 8, 9, 1]);
        }
        let others = [(0.0, cost(0.0, 1.0)); 3];
        assert_eq!([128, 64, 12].map(|pending| part(pending, 16, cost(0.0, 20.0), &others)), [2, 1, 1]);
        // Two are busy until 10 s: the third has done 10 by then, and a third of what is left.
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
        /// Whoever is idle asks, and all go on until nothing is pending: nobody begins a prompt after the end that there would be if prompts could be cut.
        #[test]
        fn all_end_about_together(paces in prop::collection::vec(0.1f64..30.0, 1..8), prompts in 1usize..300, most in 1usize..40) {
            let (mut pending, mut free) = (prompts, vec![0.0f64; paces.len()]);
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
