//! Compares workers' log-probs with the learner's. They must be bit-identical if both use Quorum's own kernels with the
//! same instruction set. Otherwise they differ by rounding, which is checked against a bound.

use crate::batch::{Batch, Item, SampledBy, TrainPack};
use std::collections::BTreeMap;

/// Returns the worker of each group, by prompt index. `own` is the learner's instruction set if it computes on `cpu`,
/// else empty. A replayed step is checked against its committed digest instead, so its log-probs need not match
/// exactly.
pub fn sampled_by(batch: &Batch, own: &str) -> Vec<SampledBy> {
    let describe_worker = |item: &Item| SampledBy {
        worker: item.worker.clone(),
        instruction_set: item.instruction_set.clone(),
        // A worker with several engines names each.
        exact: !own.is_empty() && !batch.is_replay() && item.instruction_set.split(", ").all(|set| set == own),
    };
    batch.items.iter().map(describe_worker).collect()
}

/// A group whose log-probs differ between its worker and the learner.
#[derive(Debug, Clone, PartialEq)]
pub struct Differing {
    pub slot: usize,
    /// Largest difference of a token, nats.
    pub nats: f64,
    pub by: SampledBy,
}

/// What a gradient batch's comparison found.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Found {
    /// Groups that must match exactly but do not, ordered by prompt index.
    /// If there are any, the step cannot be trained.
    pub broken: Vec<Differing>,
    /// Other groups whose difference exceeds the bound, ordered by prompt index.
    pub beyond: Vec<Differing>,
}

/// Classifies the mismatches of one gradient batch. `packs` yields each pack's prompt index and largest difference.
pub fn judge(packs: impl Iterator<Item = (usize, Option<f64>)>, by: &[SampledBy], bound: f64) -> Found {
    let mut by_prompt: BTreeMap<usize, f64> = BTreeMap::new();
    for (prompt_index, nats) in packs {
        if let Some(nats) = nats {
            let largest = by_prompt.entry(prompt_index).or_insert(nats);
            *largest = largest.max(nats);
        }
    }
    let mut found = Found::default();
    for (prompt_index, nats) in by_prompt {
        let by = by.get(prompt_index).cloned().unwrap_or_default();
        if by.exact && nats > 0.0 {
            found.broken.push(Differing { slot: prompt_index, nats, by });
        } else if nats > bound {
            found.beyond.push(Differing { slot: prompt_index, nats, by });
        }
    }
    found
}

/// The group that differs most.
pub fn worst(groups: &[Differing]) -> Option<&Differing> {
    groups.iter().max_by(|a, b| a.nats.total_cmp(&b.nats))
}

/// The larger of two differences that may not have been measured.
pub fn larger(a: Option<f64>, b: Option<f64>) -> Option<f64> {
    a.into_iter().chain(b).reduce(f64::max)
}

/// Our log-prob minus the worker's, in nats, for each token of a pack.
fn differences<'a>(pack: &'a TrainPack, ours: &'a [Vec<f32>]) -> impl Iterator<Item = f64> + 'a {
    pack.sequences.iter().zip(ours).flat_map(|(sequence, ours)| {
        ours.iter().zip(&sequence.sampler).map(|(ours, theirs)| f64::from(*ours) - f64::from(*theirs))
    })
}

/// Bucket `i` of a [`Spread`] counts differences of up to 2^(MIN_EXPONENT + i) nats. The last bucket has no bound.
const MIN_EXPONENT: i32 = -24;
pub const BUCKETS: usize = 32;

/// The distribution of the log-prob differences d of many tokens. It can be merged across packs and ranks.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Spread {
    /// Σ |d|, nats.
    pub sum: f64,
    /// Σ (e^d − 1 − d): the estimator k3 of KL(sampler ‖ learner), nats.
    pub kl: f64,
    /// A histogram of |d|.
    pub counts: [u64; BUCKETS],
}

impl Spread {
    /// Compares our log-probs of a pack with the worker's.
    pub fn from_pack(pack: &TrainPack, ours: &[Vec<f32>]) -> Self {
        Self::from_differences(differences(pack, ours))
    }

    fn from_differences(differences: impl Iterator<Item = f64>) -> Self {
        let mut spread = Self::default();
        for d in differences {
            spread.sum += d.abs();
            spread.kl += d.exp_m1() - d;
            // The cast saturates, which puts the smallest differences into bucket 0.
            let bucket = (d.abs().log2().ceil() - f64::from(MIN_EXPONENT)) as usize;
            spread.counts[bucket.min(BUCKETS - 1)] += 1;
        }
        spread
    }

    pub fn merge(&mut self, other: &Self) {
        self.sum += other.sum;
        self.kl += other.kl;
        for (count, other_count) in self.counts.iter_mut().zip(other.counts) {
            *count += other_count;
        }
    }

    /// The 99th percentile of |d|, rounded up to a power of two but not beyond the `largest` difference.
    pub fn p99(&self, largest: f64) -> f64 {
        let total: u64 = self.counts.iter().sum();
        let mut cumulative = 0;
        for (bucket, count) in self.counts[..BUCKETS - 1].iter().enumerate() {
            cumulative += count;
            if 100 * cumulative >= 99 * total {
                let upper_bound = 2f64.powi(MIN_EXPONENT + bucket as i32);
                return largest.min(upper_bound);
            }
        }
        largest
    }
}

/// The largest log-prob difference among a pack's tokens. NaN counts as infinite. `None` if there are no tokens.
pub fn largest_difference(pack: &TrainPack, ours: &[Vec<f32>]) -> Option<f64> {
    differences(pack, ours).map(|nats| if nats.is_nan() { f64::INFINITY } else { nats.abs() }).reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by(worker: &str, exact: bool) -> SampledBy {
        SampledBy { worker: worker.into(), instruction_set: "avx512".into(), exact }
    }

    #[test]
    fn exact_workers_are_held_to_zero_and_others_to_the_bound() {
        let workers = [by("a", true), by("b", false), by("a", true), by("b", false)];
        let packs = [(0, Some(0.0)), (0, Some(1e-7)), (1, Some(0.9)), (2, Some(0.0)), (3, Some(184.0)), (1, None)];
        let found = judge(packs.into_iter(), &workers, 1.0);
        let summary = |d: &[Differing]| d.iter().map(|d| (d.slot, d.nats, d.by.worker.clone())).collect::<Vec<_>>();
        assert_eq!(summary(&found.broken), [(0, 1e-7, "a".to_owned())]);
        assert_eq!(summary(&found.beyond), [(3, 184.0, "b".to_owned())]);
        assert_eq!(judge([(7, None)].into_iter(), &workers, 1.0), Found::default());
        assert_eq!(judge([(9, Some(2.0))].into_iter(), &workers, 1.0).beyond[0].by, SampledBy::default());
    }

    #[test]
    fn one_token_in_a_hundred_does_not_move_the_percentile() {
        let mut spread = Spread::from_differences([0.1; 99].into_iter().chain([-3.0]));
        assert_eq!((spread.p99(3.0), spread.p99(0.11)), (0.125, 0.11));
        // 99 × 0.00517092 + 2.04978707.
        assert!((spread.sum - 12.9).abs() < 1e-9, "{spread:?}");
        assert!((spread.kl - 2.561708).abs() < 1e-6, "{spread:?}");
        spread.merge(&Spread::from_differences([-184.0].into_iter()));
        assert_eq!(spread.p99(184.0), 4.0);
        assert_eq!([0.0, 184.0].map(|d| Spread::from_differences([d].into_iter()).p99(d)), [0.0, 184.0]);
    }

    #[test]
    fn nothing_compared_is_no_difference() {
        assert_eq!(
            (larger(None, None), larger(Some(0.0), None), larger(Some(1.0), Some(2.0))),
            (None, Some(0.0), Some(2.0))
        );
    }
}
