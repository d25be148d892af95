//! How the responses of one prompt are split into passes of bounded length.
//! The gradient of a group is the sum over its passes, the prompt's part included.

use crate::batch::Sequence;
use quorum_core::config::{ObjectiveKind, RunConfig};
use std::collections::BTreeMap;

/// Returns the pass of each of a prompt's sequences. A DPO pair always shares one pass, because its loss needs both.
pub fn assign_passes(sequences: &[Sequence], config: &RunConfig) -> Vec<u32> {
    let is_pair = config.objective.kind == ObjectiveKind::Dpo;
    fill_passes(sequences, if is_pair { 0 } else { config.train.micro_batch_tokens })
}

/// The pass that is being filled.
#[derive(Default)]
struct OpenPass {
    index: u32,
    tokens: usize,
}

/// Returns each sequence's pass, counted from 0 within its augmentation. Passes are filled in sample order up to
/// `limit` tokens (0 = no limit). A sequence longer than the limit gets its own pass.
fn fill_passes(sequences: &[Sequence], limit: u32) -> Vec<u32> {
    let limit = if limit == 0 { usize::MAX } else { limit as usize };
    let mut by_augmentation: BTreeMap<u32, OpenPass> = BTreeMap::new();
    let mut passes = Vec::with_capacity(sequences.len());
    for sequence in sequences {
        let pass = by_augmentation.entry(sequence.view).or_default();
        let length = sequence.tokens.len();
        if pass.tokens > 0 && pass.tokens.saturating_add(length) > limit {
            pass.index += 1;
            pass.tokens = 0;
        }
        pass.tokens += length;
        passes.push(pass.index);
    }
    passes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(augmentation: u32, tokens: usize) -> Sequence {
        Sequence {
            view: augmentation,
            tokens: vec![7; tokens],
            sampler: vec![0.0; tokens],
            advantage: 1.0,
            truncated: false,
            masked: Vec::new(),
        }
    }

    #[test]
    fn each_view_is_filled_in_order() {
        let make_group = |lengths: &[(u32, usize)]| lengths.iter().map(|&(v, n)| sequence(v, n)).collect::<Vec<_>>();
        let group = make_group(&[(0, 4), (1, 9), (0, 6), (1, 1), (0, 1), (0, 30), (0, 2)]);
        assert_eq!(fill_passes(&group, 10), [0, 0, 0, 0, 1, 2, 3]);
        assert_eq!(fill_passes(&group, 0), [0; 7]);
        assert_eq!(fill_passes(&group, 1), [0, 0, 1, 1, 2, 3, 4]);
        assert_eq!(fill_passes(&[], 5), Vec::<u32>::new());
    }
}
