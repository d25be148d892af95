//! Chooses the rows that each step trains on.
//!
//! Each epoch is a seeded shuffle of all rows, unless `data.shuffle` is off. The epochs are joined into one endless
//! sequence, from which each step takes the next rows. The choice depends only on the seed and the step, so a resumed
//! run needs no other state.

use quorum_core::RunConfig;
use quorum_core::seed::Stream;
use std::collections::HashSet;
use std::ops::Range;

/// Returns the shuffle of `0..n` for an epoch, which is counted from 0.
pub fn order(seed: u64, epoch: u64, n: usize) -> Vec<usize> {
    Stream::named("data order", &[seed, epoch]).permutation(n)
}

/// The order in which a run takes its rows.
#[derive(Debug, Clone, Copy)]
pub struct RowOrder {
    /// `None` keeps the order of the data.
    pub seed: Option<u64>,
    pub per_step: usize,
    /// The number of usable rows.
    pub n: usize,
}

impl RowOrder {
    pub fn new(config: &RunConfig, n: usize) -> Self {
        Self {
            seed: config.data.shuffle.then_some(config.run.seed),
            per_step: config.rollout.prompts_per_step as usize,
            n,
        }
    }

    /// Returns the indices of a step's rows. Steps are counted from 0.
    ///
    /// A step can span the end of one epoch and the start of the next, and could then get a row twice. That row would
    /// get the same responses twice, so its second occurrence is swapped with a later row of the same epoch.
    /// A step of more than `n` rows always has repeats.
    pub fn list_step(&self, step: u64) -> Vec<usize> {
        let start = u128::from(step) * self.per_step as u128;
        self.list_positions(start..start + self.per_step as u128)
    }

    /// As [`Self::list_step`], for several consecutive steps.
    pub fn list_steps(&self, steps: Range<u64>) -> Vec<usize> {
        let at = |step: u64| u128::from(step) * self.per_step as u128;
        self.list_positions(at(steps.start)..at(steps.end))
    }

    /// Returns the next `count` distinct rows after a step that are not in that step itself, or fewer if the data has
    /// no more. They replace the step's dropped groups (`rollout.refill`).
    pub fn list_after_step(&self, step: u64, count: usize) -> Vec<usize> {
        let mut seen: HashSet<usize> = self.list_step(step).into_iter().collect();
        let needed = if seen.is_empty() { 0 } else { count.min(self.n - seen.len()) };
        let mut out = Vec::new();
        let mut next = step;
        // The loop ends, because every row occurs once in each epoch.
        while out.len() < needed {
            next += 1;
            let left = needed - out.len();
            out.extend(self.list_step(next).into_iter().filter(|row| seen.insert(*row)).take(left));
        }
        out
    }

    /// Returns the rows at these positions of the endless sequence.
    fn list_positions(&self, positions: Range<u128>) -> Vec<usize> {
        let Self { per_step, n, .. } = *self;
        if n == 0 {
            return Vec::new();
        }
        let Some(seed) = self.seed else { return positions.map(|position| (position % n as u128) as usize).collect() };
        let epochs = Epochs { seed, per_step, n };
        let mut current: Option<(u64, Vec<usize>)> = None;
        let mut out = Vec::new();
        for position in positions {
            let epoch = (position / n as u128) as u64;
            let offset = (position % n as u128) as usize;
            if current.as_ref().is_none_or(|(e, _)| *e != epoch) {
                current = Some((epoch, epochs.list_rows(epoch)));
            }
            out.extend(current.iter().filter_map(|(_, p)| p.get(offset)));
        }
        out
    }
}

/// Computes the order of the rows in each epoch.
struct Epochs {
    seed: u64,
    per_step: usize,
    n: usize,
}

impl Epochs {
    /// Returns an epoch's rows in their final order. The swaps depend on the end of the previous epoch, which may have
    /// had swaps too, so this works forwards from an epoch whose end is known.
    fn list_rows(&self, epoch: u64) -> Vec<usize> {
        if self.per_step > self.n {
            return order(self.seed, epoch, self.n);
        }
        let first = self.find_epoch_with_known_end(epoch);
        let mut current = order(self.seed, first, self.n);
        for next in first + 1..=epoch {
            let carried = self.count_carried(next);
            let in_same_step: HashSet<usize> = current.iter().copied().skip(self.n - carried).collect();
            current = order(self.seed, next, self.n);
            if carried > 0 {
                swap_out_repeats(&mut current, &in_same_step, self.per_step - carried);
            }
        }
        current
    }

    /// Counts the rows at the end of the previous epoch that share a step with the first rows of `epoch`.
    fn count_carried(&self, epoch: u64) -> usize {
        (u128::from(epoch) * self.n as u128 % self.per_step as u128) as usize
    }

    /// Finds an epoch, no later than `epoch`, whose last rows no swap has changed.
    fn find_epoch_with_known_end(&self, epoch: u64) -> u64 {
        // With at least two steps of data, no swap ever reaches the last rows of an epoch.
        if self.n / 2 >= self.per_step {
            return epoch.saturating_sub(1);
        }
        // An epoch that begins with a new step has no swaps at all.
        (0..=epoch).rev().find(|&earlier| self.count_carried(earlier) == 0).unwrap_or(0)
    }
}

/// Swaps each of the first `head` rows that is in `unwanted` with the next later row that is not.
fn swap_out_repeats(rows: &mut [usize], unwanted: &HashSet<usize>, head: usize) {
    let mut candidates = head..rows.len();
    for index in 0..head {
        if !unwanted.contains(&rows[index]) {
            continue;
        }
        if let Some(other) = candidates.find(|&other| !unwanted.contains(&rows[other])) {
            rows.swap(index, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shuffled(seed: u64, per_step: usize, n: usize) -> RowOrder {
        RowOrder { seed: Some(seed), per_step, n }
    }

    #[test]
    fn without_shuffling_the_rows_come_in_the_order_of_the_data() {
        let mut config = RunConfig::default();
        config.data.shuffle = false;
        config.rollout.prompts_per_step = 3;
        assert_eq!(RowOrder::new(&config, 5).list_steps(0..3), [0, 1, 2, 3, 4, 0, 1, 2, 3]);
    }

    #[test]
    fn every_record_comes_once_an_epoch_across_step_borders() {
        for (n, per_step) in [(10, 4), (7, 5), (9, 9), (23, 8), (5, 3)] {
            for seed in 0..20 {
                let steps = (n * per_step) as u64;
                let walked: Vec<usize> = (0..steps).flat_map(|s| shuffled(seed, per_step, n).list_step(s)).collect();
                assert_eq!(walked.len(), steps as usize * per_step);
                for chunk in walked.chunks(n) {
                    let mut sorted = chunk.to_vec();
                    sorted.sort_unstable();
                    assert_eq!(sorted, (0..n).collect::<Vec<_>>(), "{n} records, {per_step} a step");
                }
                assert_eq!(shuffled(seed, per_step, n).list_steps(0..steps), walked);
                for step in walked.chunks(per_step) {
                    let distinct: HashSet<&usize> = step.iter().collect();
                    assert_eq!(distinct.len(), per_step, "{n} records, {per_step} a step: {step:?}");
                }
            }
        }
        assert_ne!(order(7, 0, 10), order(7, 1, 10));
        assert_ne!(order(7, 0, 10), order(8, 0, 10));
    }

    #[test]
    fn further_prompts_are_the_next_ones_and_no_others() {
        let own = |step| shuffled(5, 4, 23).list_step(step);
        assert_eq!(shuffled(5, 4, 23).list_after_step(1, 3), own(2)[..3], "inside an epoch nothing repeats");
        for step in 0..30 {
            for count in [0, 1, 4, 19, 40] {
                let further = shuffled(5, 4, 23).list_after_step(step, count);
                let all: HashSet<usize> = own(step).into_iter().chain(further.iter().copied()).collect();
                assert_eq!((further.len(), all.len()), (count.min(19), 4 + count.min(19)), "step {step}");
            }
        }
        assert!(shuffled(5, 0, 23).list_after_step(0, 3).is_empty());
        assert!(shuffled(5, 4, 0).list_after_step(0, 3).is_empty());
    }

    #[test]
    fn only_what_would_repeat_is_moved() {
        let n = 8000;
        let per_step = 128;
        let drawn = |seed, step: u64| {
            let epochs = [order(seed, 0, n), order(seed, 1, n)].concat();
            epochs[step as usize * per_step..][..per_step].to_vec()
        };
        let walked = |seed, step| shuffled(seed, per_step, n).list_step(step);
        // Computed in Python (tests/golden/counter_rng.py): in the step between two epochs, seed 1 repeats nothing,
        // seed 3 two records, seed 5 one.
        assert_eq!(walked(1, 62), drawn(1, 62));
        for (seed, twice) in [(3, vec![2539, 4562]), (5, vec![7650])] {
            let old = drawn(seed, 62);
            let new = walked(seed, 62);
            let mut moved: Vec<usize> = old.iter().zip(&new).filter(|(a, b)| a != b).map(|(a, _)| *a).collect();
            moved.sort_unstable();
            assert_eq!(moved, twice);
            assert_eq!(new.iter().collect::<HashSet<_>>().len(), per_step);
            assert_eq!(new[..64], old[..64], "the earlier epoch stays as it is");
            assert_eq!(walked(seed, 61), drawn(seed, 61));
        }
    }

    #[test]
    fn a_step_may_be_longer_than_the_data() {
        assert_eq!(shuffled(1, 7, 3).list_step(0).len(), 7);
        assert!(shuffled(1, 7, 0).list_step(0).is_empty());
        assert_eq!(shuffled(1, 2, 3).list_step(u64::MAX).len(), 2);
    }
}
