//! Picks the pair of responses that DPO compares.

use super::{Sequence, Usage};
use quorum_core::types::Completion;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// A response that may be part of the pair.
pub(super) struct Candidate {
    pub completion: Completion,
    pub reward: f32,
}

#[derive(Clone, Copy)]
struct Pair<'a> {
    chosen: &'a Candidate,
    rejected: &'a Candidate,
}

impl<'a> Pair<'a> {
    /// Pairs the highest reward with the lowest. Ties go to the likeliest response, so sample order does not matter.
    fn from_extremes(candidates: &[&'a Candidate]) -> Option<Self> {
        let chosen =
            candidates.iter().max_by(|a, b| a.reward.total_cmp(&b.reward).then_with(|| compare_likelihood(a, b)))?;
        let rejected =
            candidates.iter().max_by(|a, b| b.reward.total_cmp(&a.reward).then_with(|| compare_likelihood(a, b)))?;
        Some(Self { chosen, rejected })
    }

    fn reward_gap(self) -> f32 {
        self.chosen.reward - self.rejected.reward
    }
}

/// Orders responses by their mean log-prob, and equally likely ones by their tokens.
fn compare_likelihood(a: &Candidate, b: &Candidate) -> Ordering {
    let by_logprob = a.completion.mean_logprob().total_cmp(&b.completion.mean_logprob());
    by_logprob.then_with(|| b.completion.tokens.cmp(&a.completion.tokens))
}

/// Returns the chosen response (advantage 1) and then the rejected one (advantage −1), from the augmentation with the
/// largest reward gap. With `across_augmentations`, the pair is picked among all responses, and both are treated as
/// responses to the unaugmented prompt.
pub(super) fn pick_pair(candidates: &[Candidate], across_augmentations: bool) -> (Usage, Vec<Sequence>) {
    let to_sequence = |candidate: &Candidate, advantage: f32| {
        let mut sequence = Sequence::new(candidate.completion.clone(), advantage);
        if across_augmentations && sequence.view != 0 {
            sequence.view = 0;
            // The sampler's log-probs belong to the augmented prompt, so they no longer apply.
            sequence.sampler = Vec::new();
        }
        sequence
    };
    match find_widest_pair(candidates, across_augmentations) {
        Some(pair) if pair.reward_gap() > 0.0 => {
            (Usage::Train, vec![to_sequence(pair.chosen, 1.0), to_sequence(pair.rejected, -1.0)])
        }
        Some(_) => (Usage::Flat, Vec::new()),
        None => (Usage::Dropped, Vec::new()),
    }
}

/// Returns the pair with the largest reward gap. Of equal gaps, the first augmentation's wins.
fn find_widest_pair(candidates: &[Candidate], across_augmentations: bool) -> Option<Pair<'_>> {
    let mut by_augmentation: BTreeMap<u32, Vec<&Candidate>> = BTreeMap::new();
    for candidate in candidates {
        let augmentation = if across_augmentations { 0 } else { candidate.completion.view };
        by_augmentation.entry(augmentation).or_default().push(candidate);
    }

    let pairs = by_augmentation.values().filter_map(|candidates| Pair::from_extremes(candidates));
    pairs.reduce(|widest, pair| if pair.reward_gap() > widest.reward_gap() { pair } else { widest })
}
