//! How the responses of one prompt are split into passes of bounded length.
//! The gradient of a group is the sum over its passes, the prompt's part included.

use crate::batch::Sequence;
use quorum_core::config::{ObjectiveKind, RunConfig};
use std::collections::BTreeMap;

/// The passes of what is trained on a prompt. A pair is compared, so it goes together, however long.
pub fn of_item(sequences: &[Sequence], config: &RunConfig) -> Vec<u32> {
    let together = config.objective.kind == ObjectiveKind::Dpo;
    passes(sequences, if together { 0 } else { config.train.micro_batch_tokens })
}

/// Returns each sequence's pass, counted from 0 within its augmentation. Passes are filled in sample order up to
/// `limit` tokens (0 = no limit). A sequence longer than the limit gets its own pass.
fn passes(sequences: &[Sequence], limit: u32) -> Vec<u32> {
    let limit = if limit == 0 { usize::MAX } else { limit as usize };
    // The current pass and its token count, by augmentation.
    let mut open: BTreeMap<u32, (u32, usize)> = BTreeMap::new();
    let assign_pass = |s: &Sequence| {
        let (pass, tokens) = open.entry(s.view).or_default();
        let n = s.tokens.len();
        if *tokens > 0 && tokens.saturating_add(n) > limit {
            *pass += 1;
            *tokens = 0;
        }
        *tokens += n;
        *pass
    };
    sequences.iter().map(assign_pass).collect()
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
        let of = |lengths: &[(u32, usize)]| lengths.iter().map(|&(v, n)| sequence(v, n)).collect::<Vec<_>>();
        let group = of(&[(0, 4), (1, 9), (0, 6), (1, 1), (0, 1), (0, 30), (0, 2)]);
        assert_eq!(passes(&group, 10), [0, 0, 0, 0, 1, 2, 3]);
        assert_eq!(passes(&group, 0), [0; 7]);
        assert_eq!(passes(&group, 1), [0, 0, 1, 1, 2, 3, 4]);
        assert_eq!(passes(&[], 5), Vec::<u32>::new());
    }
}
