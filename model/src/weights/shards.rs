//! How weights are cut into files that ranks write and hash side by side.
//! Digests in ledgers and checkpoints of format 2 depend on it.

use super::{SaveDtype, StoredWeights};
use crate::frozen::hash_tensor;
use crate::layout::{Entry, Layout};
use quorum_core::config::Precision;
use quorum_core::digest::{Sha256, combined, policy_digest};
use quorum_core::parallel::each;
use std::ops::Range;

/// A file of consecutive tensors.
#[derive(Debug, Clone)]
pub struct Shard<'a> {
    /// Such as `model-00002-of-00064.safetensors`.
    pub file: String,
    pub tensors: &'a [Entry],
    /// Its element range in the flat buffer.
    pub range: Range<usize>,
}

/// The files `STEM-…` of a layout, whatever the precision and the number of ranks: about 64, and fewer for a tiny
/// model.
pub fn shards<'a>(stem: &str, layout: &'a Layout) -> Vec<Shard<'a>> {
    let size = layout.total().div_ceil(64).max(1 << 18);
    let runs: Vec<&[Entry]> = layout.entries().chunk_by(|a, b| a.range.start / size == b.range.start / size).collect();
    let shard = |(i, tensors): (usize, &&'a [Entry])| Shard {
        file: format!("{stem}-{:05}-of-{:05}.safetensors", i + 1, runs.len()),
        tensors,
        range: tensors[0].range.start..tensors[tensors.len() - 1].range.end,
    };
    runs.iter().enumerate().map(shard).collect()
}

/// The digest of flat weights when they are published as shards.
pub fn sharded_digest(layout: &Layout, weights: &[f32], precision: Precision) -> String {
    let digest = |shard: &Shard| policy_digest(weights.get(shard.range.clone()).unwrap_or_default(), precision);
    combined(&each(&shards("", layout), digest, String::new))
}

impl StoredWeights {
    /// The [`sharded_digest`] of the tensors of `layout`, which are read piece by piece.
    pub fn sharded_digest(&self, layout: &Layout, precision: Precision) -> String {
        let dtype = match precision {
            Precision::F32 => SaveDtype::F32,
            Precision::Bf16 => SaveDtype::Bf16,
        };
        let digest = |shard: &Shard| {
            let mut hash = Sha256::new();
            for entry in shard.tensors {
                hash_tensor(self, entry, dtype, &mut hash);
            }
            hash.finish_hex()
        };
        combined(&each(&shards("", layout), digest, String::new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_weights_have_the_digest_of_loaded_ones() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(["a", "b", "c"].map(|n| (n.into(), vec![200_000])));
        let weights = Vec::from_iter((0..layout.total()).map(|i| i as f32 * 0.37));
        crate::weights::save_safetensors(&dir.path().join("model.safetensors"), &layout, &weights).unwrap();
        let stored = StoredWeights::open(dir.path(), &layout, false).unwrap();
        for precision in [Precision::F32, Precision::Bf16] {
            assert_eq!(stored.sharded_digest(&layout, precision), sharded_digest(&layout, &weights, precision));
        }
    }

    #[test]
    fn weights_stored_as_bf16_have_the_digest_of_loaded_ones() {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/qwen2_text");
        let model = crate::Checkpoint::open(dir.as_ref()).unwrap();
        let weights = model.load_weights().unwrap();
        for precision in [Precision::F32, Precision::Bf16] {
            let digest = model.stored().unwrap().sharded_digest(&model.layout, precision);
            assert_eq!(digest, sharded_digest(&model.layout, &weights, precision));
        }
    }

    #[test]
    fn the_cuts_are_those_that_stored_runs_rely_on() {
        let of = |sizes: &[usize]| Layout::new(sizes.iter().enumerate().map(|(i, n)| (i.to_string(), vec![*n])));
        let small = of(&[200_000, 100_000, 600_000, 10, 10]);
        let cut = shards("model", &small);
        assert!(cut.iter().map(|s| s.range.clone()).eq([0..300_000, 300_000..900_000, 900_000..900_020]));
        assert_eq!(cut[2].file, "model-00003-of-00003.safetensors");
        assert_eq!(shards("model", &of(&[1 << 24; 640])).iter().map(|s| s.tensors.len()).collect::<Vec<_>>(), [10; 64]);
    }
}
