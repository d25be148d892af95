//! Per-pack losses of a gradient batch. Ranks exchange them so that each sums them in the order that a single rank
//! would.

use crate::mismatch::{self, BUCKETS, Spread};
use quorum_core::objective::Stats;

/// What one pack adds to the losses.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PackLosses {
    /// In sample order.
    pub sequences: Vec<SequencePart>,
    /// Σ entropy over the tokens, nats.
    pub entropy: f64,
    /// Largest |worker's log-prob − ours|, nats; none where nothing was compared.
    pub mismatch: Option<f64>,
    /// The same of all its tokens.
    pub apart: Spread,
}

/// What one sequence adds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct SequencePart {
    pub policy: f64,
    /// β-weighted.
    pub kl: f64,
    pub stats: Stats,
}

/// Sums of one gradient batch.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct BatchLosses {
    pub policy: f64,
    /// β-weighted.
    pub kl: f64,
    pub stats: Stats,
    pub entropy_sum: f64,
    /// Largest |worker's log-prob − ours|, nats; none where nothing was compared.
    pub mismatch: Option<f64>,
    /// The same of all tokens.
    pub apart: Spread,
    /// Groups in which it is beyond the bound.
    pub mismatched: u64,
}

impl BatchLosses {
    /// Adds packs up in the order given.
    pub fn of<'a>(packs: impl IntoIterator<Item = &'a PackLosses>) -> Self {
        let mut out = Self::default();
        for pack in packs {
            for part in &pack.sequences {
                out.policy += part.policy;
                out.kl += part.kl;
                out.stats.merge(&part.stats);
            }
            out.entropy_sum += pack.entropy;
            out.apart.merge(&pack.apart);
            out.mismatch = mismatch::larger(out.mismatch, pack.mismatch);
        }
        out
    }
}

/// Number of `u64` fields that encode one sequence and, below, a pack's header.
const SEQUENCE: usize = 10;
const PACK: usize = 5 + BUCKETS;

/// Packs as bytes, bit for bit.
pub fn to_bytes(packs: &[PackLosses]) -> Vec<u8> {
    let mut fields: Vec<u64> = Vec::new();
    for pack in packs {
        let mismatch = pack.mismatch.unwrap_or(f64::NAN).to_bits();
        fields.extend([pack.sequences.len() as u64, pack.entropy.to_bits(), mismatch]);
        fields.extend([pack.apart.sum.to_bits(), pack.apart.kl.to_bits()]);
        fields.extend(pack.apart.counts);
        for SequencePart { policy, kl, stats } in &pack.sequences {
            fields.extend([policy.to_bits(), kl.to_bits(), stats.sequences, stats.tokens]);
            fields.extend([stats.clipped_low, stats.clipped_high, stats.clipped_dual]);
            fields.extend([stats.ratio_sum.to_bits(), stats.ratio_max.to_bits(), stats.kl_sum.to_bits()]);
        }
    }
    fields.iter().flat_map(|w| w.to_le_bytes()).collect()
}

/// What `to_bytes` made; none if it did not.
pub fn from_bytes(bytes: &[u8]) -> Option<Vec<PackLosses>> {
    let (fields, []) = bytes.as_chunks::<8>() else { return None };
    let fields: Vec<u64> = fields.iter().map(|w| u64::from_le_bytes(*w)).collect();
    let mut rest = fields.as_slice();
    let mut packs = Vec::new();
    while !rest.is_empty() {
        let (&[count, entropy, mismatch, sum, kl, counts @ ..], tail) = rest.split_first_chunk::<PACK>()?;
        let (own, tail) = tail.split_at_checked(usize::try_from(count).ok()?.checked_mul(SEQUENCE)?)?;
        let sequences = own.as_chunks::<SEQUENCE>().0.iter().map(sequence).collect();
        let mismatch = Some(f64::from_bits(mismatch)).filter(|nats| !nats.is_nan());
        let entropy = f64::from_bits(entropy);
        let apart = Spread { sum: f64::from_bits(sum), kl: f64::from_bits(kl), counts };
        packs.push(PackLosses { sequences, entropy, mismatch, apart });
        rest = tail;
    }
    Some(packs)
}

fn sequence(fields: &[u64; SEQUENCE]) -> SequencePart {
    let [policy, kl, sequences, tokens, clipped_low, clipped_high, clipped_dual, ratio_sum, ratio_max, kl_sum] =
        *fields;
    let number = f64::from_bits;
    let stats = Stats {
        sequences,
        tokens,
        clipped_low,
        clipped_high,
        clipped_dual,
        ratio_sum: number(ratio_sum),
        ratio_max: number(ratio_max),
        kl_sum: number(kl_sum),
    };
    SequencePart { policy: number(policy), kl: number(kl), stats }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_travel_bit_for_bit_and_torn_ones_are_refused() {
        let part = |x: f64| SequencePart {
            policy: -x,
            kl: f64::NAN,
            stats: Stats { sequences: 1, tokens: 7, ratio_max: x, kl_sum: 0.1 * x, ..Stats::default() },
        };
        let apart = Spread { sum: 1.5, kl: 0.25, counts: std::array::from_fn(|i| i as u64) };
        let packs = [
            PackLosses { sequences: vec![part(0.1), part(1e-300)], entropy: 0.7, mismatch: Some(1.0), apart },
            PackLosses::default(),
            PackLosses { sequences: vec![part(-0.0)], entropy: f64::INFINITY, mismatch: Some(0.0), apart },
        ];
        let bytes = to_bytes(&packs);
        assert_eq!(to_bytes(&from_bytes(&bytes).unwrap()), bytes);
        assert_eq!(from_bytes(&[]), Some(Vec::new()));
        for cut in 1..bytes.len() {
            // A cut between packs leaves whole ones.
            let whole = from_bytes(&bytes[..cut]).is_none_or(|packs| packs.len() < 3);
            assert!(whole, "{cut}");
        }
        assert_eq!(from_bytes(&[0xff; 8 * PACK]), None);
    }
}
