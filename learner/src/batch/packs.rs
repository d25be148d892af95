//! How a step's sequences are divided into packs, and the packs among gradient batches and ranks.

use super::{SampledBy, Sequence};
use crate::share::balance;
use quorum_engine::Share;
use quorum_model::EncodedPrompt;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Sequences that share a prompt and an augmentation and fit in one pass.
/// The engine runs the prompt once for all of them.
#[derive(Debug, Clone)]
pub struct TrainPack {
    /// Position of the prompt in the step.
    pub slot: usize,
    pub prompt: Arc<EncodedPrompt>,
    /// The reference policy's input. Equal to `prompt`, except that a teacher sees the images without augmentation.
    pub reference: Arc<EncodedPrompt>,
    pub sequences: Vec<Sequence>,
}

/// A pack's prompt index, augmentation and pass. Packs are sorted by this key.
pub type PackName = (usize, u32, u32);

/// The work of a step, known on every rank before anything is encoded.
#[derive(Debug, Clone, Default)]
pub struct Outline {
    /// All packs in order. Flat groups are left out when they contribute no gradient.
    pub packs: Vec<PackName>,
    /// Prompts in the step.
    pub prompts: usize,
    /// Prompt index and length of every sequence that counts in the loss mean, whether or not it is computed.
    pub counted: Vec<(usize, usize)>,
    /// Estimated tokens of each pack, if packs are balanced across ranks by size.
    /// `None` if ranks are assigned whole lanes.
    pub tokens: Option<Vec<usize>>,
    /// Whether whole questions take turns among the lanes, instead of single packs.
    pub by_question: bool,
}

impl Outline {
    /// The packs of all ranks in one gradient batch.
    pub(crate) fn in_part(&self, part: &Part) -> &[PackName] {
        self.packs.get(part.packs.clone()).unwrap_or_default()
    }

    /// Counts the packs of all prompts before `prompt_index`.
    fn count_packs_before(&self, prompt_index: usize) -> usize {
        self.packs.partition_point(|(prompt, ..)| *prompt < prompt_index)
    }

    /// Returns the rank that computes each pack of a gradient batch.
    pub(crate) fn owners(&self, packs: &Range<usize>, share: Share) -> Vec<usize> {
        match self.tokens.as_ref().and_then(|tokens| tokens.get(packs.clone())) {
            Some(tokens) => balance(tokens, share.world),
            None if self.by_question => {
                let questions = self.packs.get(packs.clone()).unwrap_or_default().chunk_by(|a, b| a.0 == b.0);
                questions.enumerate().flat_map(|(i, question)| vec![share.owner(i); question.len()]).collect()
            }
            None => (0..packs.len()).map(|i| share.owner(i)).collect(),
        }
    }
}

/// The part of a step that one rank computes.
#[derive(Debug, Clone)]
pub struct Packs {
    /// This rank's packs, ordered by prompt index, augmentation, then pass.
    pub packs: Vec<TrainPack>,
    /// The worker that sampled each group, by prompt index.
    pub sampled_by: Vec<SampledBy>,
    pub outline: Outline,
    /// The step's gradient batches that have at least one pack on some rank.
    pub parts: Vec<Part>,
}

impl Packs {
    /// This rank's packs in one gradient batch.
    pub(crate) fn in_part(&self, part: &Part) -> &[TrainPack] {
        self.packs.get(part.own.clone()).unwrap_or_default()
    }
}

/// One gradient batch: the packs whose gradients are summed for one optimiser step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The indices of its prompts.
    pub slots: Range<usize>,
    /// The packs of all ranks, as indices into `Outline::packs`.
    pub packs: Range<usize>,
    /// This rank's packs, as indices into `Packs::packs`; may be empty.
    pub own: Range<usize>,
}

/// Splits a step's `n` prompts into gradient batches: part k covers prompts `k·n/parts..(k+1)·n/parts`.
/// Parts without packs are omitted.
pub fn gradient_batches(outline: &Outline, parts: u32, share: Share) -> Vec<Part> {
    let count = parts.max(1) as usize;
    let first_prompt = |part: usize| part * outline.prompts / count;

    let mut batches = Vec::new();
    let mut own_start = 0;
    for part in 0..count {
        let slots = first_prompt(part)..first_prompt(part + 1);
        let packs = outline.count_packs_before(slots.start)..outline.count_packs_before(slots.end);
        if packs.is_empty() {
            continue;
        }
        let own_count = outline.owners(&packs, share).into_iter().filter(|&owner| owner == share.rank).count();
        batches.push(Part { slots, packs, own: own_start..own_start + own_count });
        own_start += own_count;
    }
    batches
}

/// The packs of this rank, in order.
pub fn own_packs(outline: &Outline, parts: &[Part], share: Share) -> BTreeSet<PackName> {
    let mut own = BTreeSet::new();
    for part in parts {
        let owners = outline.owners(&part.packs, share);
        for (&pack, owner) in outline.in_part(part).iter().zip(owners) {
            if owner == share.rank {
                own.insert(pack);
            }
        }
    }
    own
}
