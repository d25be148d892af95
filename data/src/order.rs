//! Chooses the rows that each step trains on.
//!
//! Each epoch is a seeded shuffle of all rows. The epochs are joined into one endless sequence, from which each step
//! takes the next rows. The choice depends only on the seed and the step, so a resumed run needs no other state.

use quorum_core::seed::Stream;
use std::collections::HashSet;
use std::ops::Range;

/// Returns the shuffle of `0..n` for an epoch, which is counted from 0.
pub fn order(seed: u64, epoch: u64, n: usize) -> Vec<usize> {
    Stream::named("data order", &[seed, epoch]).permutation(n)
}

/// Returns the indices of the `per_step` rows of a step, among `n` usable rows. Steps are counted from 0.
///
/// A step can span the end of one epoch and the start of the next, and could then get a row twice. That row would get
/// the same responses twice, so its second occurrence is swapped with a later row of the same epoch. Runs that older
/// releases began set `repeats`, which turns the swaps off. A step of more than `n` rows always has repeats.
pub fn prompts_of_step(seed: u64, step: u64, per_step: usize, n: usize, repeats: bool) -> Vec<usize> {
    let start = u128::from(step) * per_step as u128;
    prompts_at(seed, start..start + per_step as u128, per_step, n, repeats)
}

/// As [`prompts_of_step`], for several consecutive steps.
pub fn prompts_of_steps(seed: u64, steps: Range<u64>, per_step: usize, n: usize, repeats: bool) -> Vec<usize> {
    let at = |step: u64| u128::from(step) * per_step as u128;
    prompts_at(seed, at(steps.start)..at(steps.end), per_step, n, repeats)
}

/// Returns the rows at these positions of the endless sequence.
fn prompts_at(seed: u64, positions: Range<u128>, per_step: usize, n: usize, repeats: bool) -> Vec<usize> {
    if n == 0 {
        return Vec::new();
    }
    let epochs = Epochs { seed, per_step, n, avoids_repeats: !repeats && per_step <= n };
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

/// Returns the next `count` distinct rows after a step that are not in that step itself, or fewer if the data has no
/// more. They replace the step's dropped groups (`rollout.refill`).
pub fn prompts_after_step(seed: u64, step: u64, per_step: usize, n: usize, repeats: bool, count: usize) -> Vec<usize> {
    let mut seen: HashSet<usize> = prompts_of_step(seed, step, per_step, n, repeats).into_iter().collect();
    let needed = if seen.is_empty() { 0 } else { count.min(n - seen.len()) };
    let mut out = Vec::new();
    let mut next = step;
    // The loop ends, because every row occurs once in each epoch.
    while out.len() < needed {
        next += 1;
        let left = needed - out.len();
        out.extend(
            prompts_of_step(seed, next, per_step, n, repeats).into_iter().filter(|row| seen.insert(*row)).take(left),
        );
    }
    out
}

/// Computes the order of the rows in each epoch.
struct Epochs {
    seed: u64,
    per_step: usize,
    n: usize,
    /// Whether rows are swapped so that no step has one twice.
    avoids_repeats: bool,
}

impl Epochs {
    /// Returns an epoch's rows in their final order. The swaps depend on the end of the previous epoch, which may have
    /// had swaps too, so this works forwards from an epoch whose end is known.
    fn list_rows(&self, epoch: u64) -> Vec<usize> {
        if !self.avoids_repeats {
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

    #[test]
    fn every_record_comes_once_an_epoch_across_step_borders() {
        for (n, per_step) in [(10, 4), (7, 5), (9, 9), (23, 8), (5, 3)] {
            for seed in 0..20 {
                let steps = (n * per_step) as u64;
                let walked: Vec<usize> =
                    (0..steps).flat_map(|s| prompts_of_step(seed, s, per_step, n, false)).collect();
                assert_eq!(walked.len(), steps as usize * per_step);
                for chunk in walked.chunks(n) {
                    let mut sorted = chunk.to_vec();
                    sorted.sort_unstable();
                    assert_eq!(sorted, (0..n).collect::<Vec<_>>(), "{n} records, {per_step} a step");
                }
                assert_eq!(prompts_of_steps(seed, 0..steps, per_step, n, false), walked);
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
        let own = |step| prompts_of_step(5, step, 4, 23, false);
        assert_eq!(prompts_after_step(5, 1, 4, 23, false, 3), own(2)[..3], "inside an epoch nothing repeats");
        for step in 0..30 {
            for count in [0, 1, 4, 19, 40] {
                let further = prompts_after_step(5, step, 4, 23, false, count);
                let all: HashSet<usize> = own(step).into_iter().chain(further.iter().copied()).collect();
                assert_eq!((further.len(), all.len()), (count.min(19), 4 + count.min(19)), "step {step}");
            }
        }
        assert!(prompts_after_step(5, 0, 0, 23, false, 3).is_empty());
        assert!(prompts_after_step(5, 0, 4, 0, false, 3).is_empty());
    }

    #[test]
    fn only_what_would_repeat_is_moved() {
        let n = 8000;
        let per_step = 128;
        let drawn = |seed, step| prompts_of_step(seed, step, per_step, n, true);
        let walked = |seed, step| prompts_of_step(seed, step, per_step, n, false);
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
        assert_eq!(prompts_of_step(1, 0, 7, 3, false).len(), 7);
        assert!(prompts_of_step(1, 0, 7, 0, false).is_empty());
        assert_eq!(prompts_of_step(1, u64::MAX, 2, 3, false).len(), 2);
        assert_eq!(prompts_of_step(1, 3, 2, 3, true), [order(1, 2, 3)[0], order(1, 2, 3)[1]]);
    }
}
