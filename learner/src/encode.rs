//! Turns a batch into this rank's packs: decodes images, reproduces the worker's augmentations and encodes each prompt
//! once per augmentation.

use crate::batch::{Batch, Item, Outline, PackName, TrainPack, Usage};
use crate::error::LearnerError;
use crate::passes::of_item;
use quorum_core::config::RunConfig;
use quorum_core::parallel::parallel;
use quorum_core::task::TaskKind;
use quorum_data::Scene;
use quorum_model::{EncodedPrompt, Processor};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Encoded images by content hash.
pub type Blobs = HashMap<String, Arc<[u8]>>;

/// Whether anything can be learned from an item.
pub fn is_computed(item: &Item, config: &RunConfig) -> bool {
    match item.usage {
        Usage::Train => true,
        // Nothing pulls on such a group but the reference and an entropy bonus.
        Usage::Flat => {
            (config.objective.keeps_reference() || config.objective.entropy_bonus > 0.0) && !skipped(item, config)
        }
        Usage::Dropped => false,
    }
}

/// Whether the configuration leaves the item out of the batch, its loss mean included.
fn skipped(item: &Item, config: &RunConfig) -> bool {
    config.objective.skip_flat_groups && item.usage == Usage::Flat
}

/// What a batch asks to compute.
pub fn outline(batch: &Batch, config: &RunConfig) -> Outline {
    let names = |(prompt_index, item): (usize, &Item)| {
        let passes = of_item(&item.sequences, config);
        let names: BTreeSet<PackName> =
            item.sequences.iter().zip(passes).map(|(s, p)| (prompt_index, s.view, p)).collect();
        names
    };
    let items = || batch.items.iter().enumerate();
    let counted = items()
        .filter(|(_, item)| !skipped(item, config))
        .flat_map(|(prompt_index, item)| item.sequences.iter().map(move |s| (prompt_index, s.tokens.len())))
        .collect();
    let packs = items().filter(|(_, item)| is_computed(item, config)).flat_map(names).collect();
    Outline { packs, prompts: batch.items.len(), counted, tokens: None }
}

/// Tokens of each pack. Those of a prompt are a guess, because only its owner fetches the images.
pub(crate) fn estimated_tokens(batch: &Batch, packs: &[PackName], config: &RunConfig) -> Vec<usize> {
    const IMAGE_TOKENS: usize = 256;
    const TOKEN_BYTES: usize = 4;
    let of = |&(prompt_index, augmentation, pass): &PackName| {
        let Item { prompt, sequences, .. } = &batch.items[prompt_index];
        let own =
            sequences.iter().zip(of_item(sequences, config)).filter(|(s, p)| (s.view, *p) == (augmentation, pass));
        prompt.images.len() * IMAGE_TOKENS
            + prompt.text.len() / TOKEN_BYTES
            + own.map(|(s, _)| s.tokens.len()).sum::<usize>()
    };
    packs.iter().map(of).collect()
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
    let one = |prompt_index: usize| {
        let names: BTreeSet<PackName> =
            own.range((prompt_index, 0, 0)..=(prompt_index, u32::MAX, u32::MAX)).copied().collect();
        match batch.items.get(prompt_index) {
            Some(item) if !names.is_empty() => {
                encode_item(batch.step, prompt_index, item, &names, blobs, processor, config)
            }
            _ => Ok(Vec::new()),
        }
    };
    let ended = |_| LearnerError::Batch { step: batch.step, reason: "encoding ended abnormally".into() };
    let packs = parallel(threads, batch.items.len(), ended, one)?;
    Ok(packs.into_iter().flatten().collect())
}

fn encode_item(
    step: u64,
    prompt_index: usize,
    item: &Item,
    needed: &BTreeSet<PackName>,
    blobs: &Blobs,
    processor: &Processor,
    config: &RunConfig,
) -> Result<Vec<TrainPack>, LearnerError> {
    let wrong = |reason: String| LearnerError::Batch { step, reason: format!("slot {prompt_index}: {reason}") };
    let missing = |hash: &String| wrong(format!("image {hash} was not fetched"));
    let bytes = |hash: &String| blobs.get(hash).map(|b| &b[..]).ok_or_else(|| missing(hash));
    let images = item.prompt.images.iter().map(bytes).collect::<Result<Vec<_>, _>>()?;
    let scene = Scene::new(images, config, TaskKind::Train, (config.run.seed, step, item.prompt.row));
    let scene = scene.map_err(|e| wrong(e.to_string()))?;
    let mut prompts: BTreeMap<u32, Arc<EncodedPrompt>> = BTreeMap::new();
    let mut read = |augmentation: u32| match prompts.entry(augmentation) {
        Entry::Occupied(known) => Ok(known.get().clone()),
        Entry::Vacant(new) => {
            let system = item.prompt.system.as_deref();
            let text = scene.text(&item.prompt.text, augmentation);
            let encoded = processor.encode_prompt_with_system(system, &text, &scene.augmented(augmentation));
            encoded.map(|prompt| new.insert(Arc::new(prompt)).clone()).map_err(|e| wrong(e.to_string()))
        }
    };
    let mut packs: BTreeMap<PackName, TrainPack> = BTreeMap::new();
    let passes = of_item(&item.sequences, config);
    for (sequence, pass) in item.sequences.iter().zip(passes) {
        let name = (prompt_index, sequence.view, pass);
        if !needed.contains(&name) {
            continue;
        }
        if let Some(pack) = packs.get_mut(&name) {
            pack.sequences.push(sequence.clone());
            continue;
        }
        let prompt = read(sequence.view)?;
        // A teacher reads the prompt as it is.
        let reference = if config.objective.distils() { read(0)? } else { prompt.clone() };
        packs.insert(name, TrainPack { slot: prompt_index, prompt, reference, sequences: vec![sequence.clone()] });
    }
    Ok(packs.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Sequence;
    use quorum_proto::v1::PromptSpec;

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
        assert_eq!(estimated_tokens(&batch, &[(0, 0, 0), (0, 1, 0)], &RunConfig::default()), [529, 542]);
    }
}
