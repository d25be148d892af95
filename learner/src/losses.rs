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
    /// The distribution of that difference over all tokens.
    pub apart: Spread,
}

/// What one sequence adds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct SequencePart {
    pub policy: f64,
    /// The KL term, already multiplied by β.
    pub kl: f64,
    pub stats: Stats,
}

/// Sums of one gradient batch.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct BatchLosses {
    pub policy: f64,
    /// The KL term, already multiplied by β.
    pub kl: f64,
    pub stats: Stats,
    pub entropy_sum: f64,
    /// Largest |worker's log-prob − ours|, nats; none where nothing was compared.
    pub mismatch: Option<f64>,
    /// The distribution of that difference over all tokens.
    pub apart: Spread,
    /// The number of groups whose largest difference exceeds the bound.
    pub mismatched: u64,
}

impl BatchLosses {
    /// Adds packs up in the order given.
    pub fn sum<'a>(packs: impl IntoIterator<Item = &'a PackLosses>) -> Self {
        let mut total = Self::default();
        for pack in packs {
            for part in &pack.sequences {
                total.policy += part.policy;
                total.kl += part.kl;
                total.stats.merge(&part.stats);
            }
            total.entropy_sum += pack.entropy;
            total.apart.merge(&pack.apart);
            total.mismatch = mismatch::larger(total.mismatch, pack.mismatch);
        }
        total
    }
}

/// The number of `u64` fields that encode one sequence.
const SEQUENCE_FIELDS: usize = 10;
/// The number of `u64` fields before a pack's sequences.
const HEADER_FIELDS: usize = 5 + BUCKETS;

/// Encodes losses exactly, as little-endian `u64` fields. A missing `mismatch` is encoded as NaN.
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
    fields.iter().flat_map(|field| field.to_le_bytes()).collect()
}

/// The inverse of [`to_bytes`]. Returns `None` if the bytes are malformed.
pub fn from_bytes(bytes: &[u8]) -> Option<Vec<PackLosses>> {
    let (fields, []) = bytes.as_chunks::<8>() else { return None };
    let fields: Vec<u64> = fields.iter().map(|field| u64::from_le_bytes(*field)).collect();
    let mut rest = fields.as_slice();
    let mut packs = Vec::new();
    while !rest.is_empty() {
        packs.push(take_pack(&mut rest)?);
    }
    Some(packs)
}

/// Decodes the pack at the front of `fields`, and advances past it.
fn take_pack(fields: &mut &[u64]) -> Option<PackLosses> {
    let (header, rest) = fields.split_first_chunk::<HEADER_FIELDS>()?;
    let [sequence_count, entropy, mismatch, sum, kl, counts @ ..] = *header;
    let body_length = usize::try_from(sequence_count).ok()?.checked_mul(SEQUENCE_FIELDS)?;
    let (body, rest) = rest.split_at_checked(body_length)?;
    *fields = rest;

    let (sequences, _) = body.as_chunks::<SEQUENCE_FIELDS>();
    let mismatch = f64::from_bits(mismatch);
    Some(PackLosses {
        sequences: sequences.iter().map(decode_sequence).collect(),
        entropy: f64::from_bits(entropy),
        mismatch: if mismatch.is_nan() { None } else { Some(mismatch) },
        apart: Spread { sum: f64::from_bits(sum), kl: f64::from_bits(kl), counts },
    })
}

fn decode_sequence(fields: &[u64; SEQUENCE_FIELDS]) -> SequencePart {
    let [policy, kl, sequences, tokens, clipped_low, clipped_high, clipped_dual, ratio_sum, ratio_max, kl_sum] =
        *fields;
    let stats = Stats {
        sequences,
        tokens,
        clipped_low,
        clipped_high,
        clipped_dual,
        ratio_sum: f64::from_bits(ratio_sum),
        ratio_max: f64::from_bits(ratio_max),
        kl_sum: f64::from_bits(kl_sum),
    };
    SequencePart { policy: f64::from_bits(policy), kl: f64::from_bits(kl), stats }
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
            // A cut between packs leaves whole ones, and any other cut is refused.
            let whole_packs = (1..packs.len()).find(|&count| to_bytes(&packs[..count]).len() == cut);
            assert_eq!(from_bytes(&bytes[..cut]).map(|packs| packs.len()), whole_packs, "{cut}");
        }
        assert_eq!(from_bytes(&[0xff; 8 * HEADER_FIELDS]), None);
    }
}
