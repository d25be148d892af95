//! Leases on a contrastive model: each image is compared with the captions that its lease lists as candidates.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, LeasedPrompt, Prepared, to_message};
use crate::sampler::SampleError;
use quorum_engine::{Engine, EngineError};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, PoisonError};

/// Caption embeddings cached across batches. Without a limit, rows with their own options would grow the cache forever.
const MAX_CACHED_CAPTIONS: usize = 4096;

/// Caption embeddings, keyed by token ids.
pub(crate) type Captions = Mutex<HashMap<Vec<u32>, Vec<f32>>>;

impl Generator {
    /// Returns one answer per lease: the candidates' logits minus their maximum, and the image's embedding as features.
    pub(crate) fn compare(&self, engine: &Engine, work: &[LeasedPrompt]) -> Vec<Generated> {
        let prepared = self.prepare_all(work);
        let failed = |error: EngineError| Generated::from(&PromptError::from(SampleError::from(error)));
        let mut captions = self.captions.lock().unwrap_or_else(PoisonError::into_inner);
        let mut images = match embed(engine, work, &prepared, &mut captions) {
            Ok(images) => images.into_iter(),
            Err(error) => return vec![failed(error); work.len()],
        };
        let answer = |(LeasedPrompt { grant, .. }, prepared): (&LeasedPrompt, &Result<Prepared, PromptError>)| {
            let kind = prepared.as_ref().map_err(|error| Box::new(Generated::from(error)))?.kind;
            let image = images.next().unwrap_or_default();
            let texts = grant.candidates.iter().filter_map(|c| captions.get(&c.tokens)).map(Vec::as_slice);
            let logits = engine.contrastive_logits(&image, texts).map_err(|error| Box::new(failed(error)))?;
            let group = self.group(grant, (kind, grant.version), Vec::new());
            let mut answer = group.map_or_else(|error| Generated::from(&error), to_message);
            if let Generated::Group(group) = &mut answer {
                let most = logits.iter().copied().fold(f32::MIN, f32::max);
                group.scores = logits.iter().map(|logit| logit - most).collect();
                group.features = image;
            }
            Ok::<_, Box<Generated>>(answer)
        };
        work.iter().zip(&prepared).map(answer).map(|answer| answer.unwrap_or_else(|other| *other)).collect()
    }
}

/// Returns the image embeddings of the usable prompts, and adds their caption embeddings to `captions`.
fn embed(
    engine: &Engine,
    work: &[LeasedPrompt],
    prepared: &[Result<Prepared, PromptError>],
    captions: &mut HashMap<Vec<u32>, Vec<f32>>,
) -> Result<Vec<Vec<f32>>, EngineError> {
    let needed = BTreeSet::from_iter(work.iter().flat_map(|w| &w.grant.candidates).map(|c| &c.tokens[..]));
    if captions.len() > MAX_CACHED_CAPTIONS {
        captions.retain(|tokens, _| needed.contains(&tokens[..]));
    }
    let new = Vec::from_iter(needed.into_iter().filter(|&tokens| !captions.contains_key(tokens)));
    captions.extend(new.iter().map(|tokens| tokens.to_vec()).zip(engine.embed_texts(&new)?));
    let augmented_prompts = prepared.iter().flatten().filter_map(|prepared| prepared.augmentations.get(&0));
    engine.embed_images(&Vec::from_iter(augmented_prompts.flat_map(|augmented| &augmented.prompt.images)))
}
