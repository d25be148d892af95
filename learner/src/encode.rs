//! Turns a batch into this rank's packs: decodes images, reproduces the worker's augmentations and encodes each prompt
//! once per augmentation.

use crate::batch::{Batch, Item, Outline, PackName, Sequence, TrainPack, Usage};
use crate::error::LearnerError;
use crate::passes::assign_passes;
use quorum_core::config::RunConfig;
use quorum_core::parallel::parallel;
use quorum_core::task::TaskKind;
use quorum_data::Scene;
use quorum_model::{EncodedPrompt, Processor, Turns};
use quorum_proto::v1::PromptSpec;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Encoded images by content hash.
pub type Blobs = HashMap<String, Arc<[u8]>>;

/// Whether anything can be learned from an item.
pub fn is_computed(item: &Item, config: &RunConfig) -> bool {
    match item.usage {
        Usage::Train => true,
        // Only the KL term and the entropy bonus give such a group a gradient.
        Usage::Flat => {
            (config.objective.keeps_reference() || config.objective.entropy_bonus > 0.0) && !is_skipped(item, config)
        }
        Usage::Dropped => false,
    }
}

/// Whether the configuration leaves the item out of the batch, its loss mean included.
fn is_skipped(item: &Item, config: &RunConfig) -> bool {
    config.objective.skip_flat_groups && item.usage == Usage::Flat
}

/// Lists a batch's packs, and the sequences that count in its loss mean.
pub fn outline(batch: &Batch, config: &RunConfig) -> Outline {
    let mut packs = BTreeSet::new();
    let mut counted = Vec::new();
    for (prompt_index, item) in batch.items.iter().enumerate() {
        if !is_skipped(item, config) {
            counted.extend(item.sequences.iter().map(|sequence| (prompt_index, sequence.tokens.len())));
        }
        if is_computed(item, config) {
            packs.extend(assign_packs(prompt_index, item, config).map(|(name, _)| name));
        }
    }
    Outline {
        packs: packs.into_iter().collect(),
        prompts: batch.items.len(),
        counted,
        tokens: None,
        by_question: keeps_questions_together(config),
    }
}

/// Whether the packs of a question go to one lane, so that the orders of its options share their beginning.
pub(crate) fn keeps_questions_together(config: &RunConfig) -> bool {
    config.view.rotate_options && !config.learner.uses_torch()
}

/// Yields each of an item's sequences, in sample order, with the name of its pack.
fn assign_packs<'a>(
    prompt_index: usize,
    item: &'a Item,
    config: &RunConfig,
) -> impl Iterator<Item = (PackName, &'a Sequence)> {
    // Each response of a chat has a prompt of its own.
    let is_chat = item.prompt.response.is_some();
    let passes =
        if is_chat { (0..item.sequences.len() as u32).collect() } else { assign_passes(&item.sequences, config) };
    item.sequences.iter().zip(passes).map(move |(sequence, pass)| ((prompt_index, sequence.view, pass), sequence))
}

/// Estimates the tokens of each pack. The prompt's are a guess, because only the pack's owner fetches the images.
pub(crate) fn estimate_tokens(batch: &Batch, packs: &[PackName], config: &RunConfig) -> Vec<usize> {
    const TOKENS_PER_IMAGE: usize = 256;
    const BYTES_PER_TOKEN: usize = 4;

    let mut estimates = Vec::with_capacity(packs.len());
    for &pack in packs {
        let (prompt_index, ..) = pack;
        let item = &batch.items[prompt_index];
        let mut tokens = item.prompt.images.len() * TOKENS_PER_IMAGE + item.prompt.text.len() / BYTES_PER_TOKEN;
        for (name, sequence) in assign_packs(prompt_index, item, config) {
            if name == pack {
                tokens += sequence.tokens.len();
            }
        }
        estimates.push(tokens);
    }
    estimates
}

/// Encodes the packs `own` of a batch on `threads` threads and returns them in order.
/// The thread count does not affect the result.
///
/// # Errors
/// Names the index of the prompt whose image or text cannot be encoded.
pub fn encode(
    batch: &Batch,
    own: &BTreeSet<PackName>,
    blobs: &Blobs,
    processor: &Processor,
    config: &RunConfig,
    threads: usize,
) -> Result<Vec<TrainPack>, LearnerError> {
    let encode_own_packs = |prompt_index: usize| {
        let names: BTreeSet<PackName> =
            own.range((prompt_index, 0, 0)..=(prompt_index, u32::MAX, u32::MAX)).copied().collect();
        match batch.items.get(prompt_index) {
            Some(item) if !names.is_empty() => {
                encode_item(batch.step, prompt_index, item, &names, blobs, processor, config)
            }
            _ => Ok(Vec::new()),
        }
    };
    let on_panic = |_| LearnerError::Batch { step: batch.step, reason: "encoding ended abnormally".into() };
    let packs = parallel(threads, batch.items.len(), on_panic, encode_own_packs)?;
    Ok(packs.into_iter().flatten().collect())
}

/// Encodes the packs `needed` of one prompt.
fn encode_item(
    step: u64,
    prompt_index: usize,
    item: &Item,
    needed: &BTreeSet<PackName>,
    blobs: &Blobs,
    processor: &Processor,
    config: &RunConfig,
) -> Result<Vec<TrainPack>, LearnerError> {
    let invalid = |reason: String| LearnerError::Batch { step, reason: format!("slot {prompt_index}: {reason}") };
    let mut images = Vec::new();
    for hash in &item.prompt.images {
        let bytes = blobs.get(hash).ok_or_else(|| invalid(format!("image {hash} was not fetched")))?;
        images.push(&bytes[..]);
    }
    let scene = Scene::new(images, config, TaskKind::Train, (config.run.seed, step, item.prompt.row))
        .map_err(|e| invalid(e.to_string()))?;
    let scene = scene.with_rotated_texts(&item.prompt.rotated_texts);
    let mut encoder = PromptEncoder { prompt: &item.prompt, scene, processor, cache: BTreeMap::new() };

    let mut packs: BTreeMap<PackName, TrainPack> = BTreeMap::new();
    for (name, sequence) in assign_packs(prompt_index, item, config) {
        if !needed.contains(&name) {
            continue;
        }
        if let Some(pack) = packs.get_mut(&name) {
            pack.sequences.push(sequence.clone());
            continue;
        }
        let (_, view, pass) = name;
        let prompt = match item.prompt.response {
            Some(_) => encoder.encode_before_response(view, pass as usize),
            None => encoder.encode(view),
        };
        let prompt = prompt.map_err(invalid)?;
        // A teacher sees the prompt without augmentation.
        let reference = if config.objective.distils() { encoder.encode(0).map_err(invalid)? } else { prompt.clone() };
        packs.insert(name, TrainPack { slot: prompt_index, prompt, reference, sequences: vec![sequence.clone()] });
    }
    Ok(packs.into_values().collect())
}

/// Encodes the augmentations of one prompt, each at most once.
struct PromptEncoder<'a> {
    prompt: &'a PromptSpec,
    scene: Scene,
    processor: &'a Processor,
    cache: BTreeMap<u32, Arc<EncodedPrompt>>,
}

impl PromptEncoder<'_> {
    fn encode(&mut self, augmentation: u32) -> Result<Arc<EncodedPrompt>, String> {
        if let Some(encoded) = self.cache.get(&augmentation) {
            return Ok(encoded.clone());
        }
        let text = self.scene.text(&self.prompt.text, augmentation);
        let images = self.scene.augmented(augmentation);
        let turns = self.make_turns(&text);
        let earlier = self.cache.values().next().filter(|_| self.scene.keeps_images()).map(Arc::as_ref);
        let encoded = self.processor.encode_turns_after(earlier, turns, &images).map_err(|e| e.to_string())?;
        let encoded = Arc::new(encoded);
        self.cache.insert(augmentation, encoded.clone());
        Ok(encoded)
    }

    /// Encodes all that precedes one of a chat's responses.
    fn encode_before_response(&self, augmentation: u32, response: usize) -> Result<Arc<EncodedPrompt>, String> {
        let text = self.scene.text(&self.prompt.text, augmentation);
        let turns = self.make_turns(&text).cut_after(response);
        let images = self.scene.augmented(augmentation);
        let shown = images.get(..turns.count_images()).unwrap_or(&images);
        self.processor.encode_turns(turns, shown).map(Arc::new).map_err(|error| error.to_string())
    }

    fn make_turns<'t>(&'t self, text: &'t str) -> Turns<'t> {
        let PromptSpec { system, prefill, response, later_turns, .. } = self.prompt;
        Turns {
            system: system.as_deref(),
            text,
            prefill: prefill.as_deref(),
            response: response.as_deref(),
            later: later_turns,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pack_is_estimated_by_its_images_its_text_and_its_own_responses() {
        let sequence = |view, n| Sequence {
            view,
            tokens: vec![0; n],
            sampler: Vec::new(),
            advantage: 1.0,
            truncated: false,
            masked: Vec::new(),
        };
        let item = Item {
            prompt: PromptSpec { text: "x".repeat(40), images: vec![String::new(); 2], ..PromptSpec::default() },
            usage: Usage::Train,
            sequences: vec![sequence(0, 3), sequence(1, 20), sequence(0, 4)],
            worker: String::new(),
            instruction_set: String::new(),
        };
        let expected_digest = String::new();
        let items = vec![item];
        let batch =
            Batch { step: 0, expected_digest, checkpoint: false, rollback_to: None, rollbacks: 0, gated: 0, items };
        assert_eq!(estimate_tokens(&batch, &[(0, 0, 0), (0, 1, 0)], &RunConfig::default()), [529, 542]);
    }
}
