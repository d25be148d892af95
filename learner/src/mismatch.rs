//! Compares workers' log-probs with the learner's. They must be bit-identical if both use Quorum's own kernels with the
//! same instruction set. Otherwise they differ by rounding, which is checked against a bound. Pure.

use crate::batch::{Batch, SampledBy, TrainPack};
use std::collections::BTreeMap;

/// Returns the worker of each group, by prompt index. `own` is the learner's instruction set if it computes on `cpu`,
/// else empty. A replayed step is checked against its committed digest instead, so its log-probs need not match
/// exactly.
pub fn sampled_by(batch: &Batch, own: &str) -> Vec<SampledBy> {
    let of = |item: &crate::batch::Item| SampledBy {
        worker: item.worker.clone(),
        instruction_set: item.instruction_set.clone(),
        // A worker with several engines names each.
        exact: !own.is_empty() && !batch.is_replay() && item.instruction_set.split(", ").all(|set| set == own),
    };
    batch.items.iter().map(of).collect()
}

/// A group that differs.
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

/// Our log-prob − the worker's, of each token of a pack, nats.
fn differences<'a>(pack: &'a TrainPack, ours: &'a [Vec<f32>]) -> impl Iterator<Item = f64> + 'a {
    let pairs = pack.sequences.iter().zip(ours).flat_map(|(s, ours)| s.sampler.iter().zip(ours));
    pairs.map(|(theirs, ours)| f64::from(*ours) - f64::from(*theirs))
}

/// Bounds of the buckets of a [`Spread`] are powers of two, from 2^LEAST nats on; the last bucket has none.
const LEAST: i32 = -24;
pub const BUCKETS: usize = 32;

/// How the differences of many tokens are distributed. Adds up over packs and ranks.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Spread {
    /// Σ |d|, nats.
    pub sum: f64,
    /// Σ (e^d − 1 − d): the estimator k3 of KL(sampler ‖ learner), nats.
    pub kl: f64,
    /// Tokens by |d|.
    pub counts: [u64; BUCKETS],
}

impl Spread {
    pub fn of_pack(pack: &TrainPack, ours: &[Vec<f32>]) -> Self {
        Self::of(differences(pack, ours))
    }

    fn of(differences: impl Iterator<Item = f64>) -> Self {
        let mut spread = Self::default();
        for d in differences {
            spread.sum += d.abs();
            spread.kl += d.exp_m1() - d;
            spread.counts[((d.abs().log2().ceil() - f64::from(LEAST)) as usize).min(BUCKETS - 1)] += 1;
        }
        spread
    }

    pub fn merge(&mut self, other: &Self) {
        self.sum += other.sum;
        self.kl += other.kl;
        self.counts.iter_mut().zip(other.counts).for_each(|(own, more)| *own += more);
    }

    /// What 99 % of the tokens differ by at most, rounded up to a power of two, or to the `largest` difference.
    pub fn p99(&self, largest: f64) -> f64 {
        let all = self.counts.iter().sum::<u64>();
        let mut below = 0;
        let bucket = self.counts[..BUCKETS - 1].iter().position(|count| {
            below += count;
            100 * below >= 99 * all
        });
        bucket.map_or(largest, |bucket| largest.min(2f64.powi(LEAST + bucket as i32)))
    }
}

/// The largest difference of a token; infinite where one is not a number, none where there are no tokens.
pub fn of_pack(pack: &TrainPack, ours: &[Vec<f32>]) -> Option<f64> {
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
        let mut spread = Spread::of([0.1; 99].into_iter().chain([-3.0]));
        assert_eq!((spread.p99(3.0), spread.p99(0.11)), (0.125, 0.11));
        // 99 × 0.00517092 + 2.04978707.
        assert!((spread.sum - 12.9).abs() < 1e-9 && (spread.kl - 2.561708).abs() < 1e-6, "{spread:?}");
        spread.merge(&Spread::of([-184.0].into_iter()));
        assert_eq!(spread.p99(184.0), 4.0);
        assert_eq!([0.0, 184.0].map(|d| Spread::of([d].into_iter()).p99(d)), [0.0, 184.0]);
    }

    #[test]
    fn nothing_compared_is_no_difference() {
        assert_eq!(
            (larger(None, None), larger(Some(0.0), None), larger(Some(1.0), Some(2.0))),
            (None, Some(0.0), Some(2.0))
        );
    }
}
