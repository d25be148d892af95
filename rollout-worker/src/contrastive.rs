//! Leases on a contrastive model: each image is compared with the captions that its lease lists as candidates.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, LeasedPrompt, Prepared};
use crate::sampler::SampleError;
use quorum_core::task::TaskKind;
use quorum_engine::{CpuEngine, Engine, EngineError};
use quorum_proto::v1;
use std::collections::{BTreeSet, HashMap};
use std::sync::PoisonError;

/// Caption embeddings cached across batches. Without a limit, rows with their own options would grow the cache forever.
const MAX_CACHED_CAPTIONS: usize = 4096;

/// Caption embeddings, keyed by token ids.
pub(crate) type Captions = HashMap<Vec<u32>, Vec<f32>>;

impl<E: Engine> Generator<E> {
    /// Returns one answer per lease: the candidates' logits minus their maximum, and the image's embedding as features.
    pub(crate) fn score_captions(&self, engine: &CpuEngine, work: &[LeasedPrompt]) -> Vec<Generated> {
        let prepared = self.prepare_all(work);
        let mut captions = self.captions.lock().unwrap_or_else(PoisonError::into_inner);
        let embedded = embed_captions(engine, work, &mut captions).and_then(|()| embed_images(engine, &prepared));
        let mut images = match embedded {
            Ok(images) => images.into_iter(),
            Err(error) => return vec![Generated::from_error(SampleError::from(error)); work.len()],
        };

        let mut answers = Vec::with_capacity(work.len());
        for (leased, prepared) in work.iter().zip(&prepared) {
            answers.push(match prepared {
                Ok(prepared) => {
                    let image = images.next().unwrap_or_default();
                    let scored = self.score_image(engine, &leased.grant, prepared.kind, image, &captions);
                    scored.unwrap_or_else(Generated::from_error)
                }
                Err(error) => Generated::from(error),
            });
        }
        answers
    }

    /// Answers one lease from the embedding of its image.
    fn score_image(
        &self,
        engine: &CpuEngine,
        grant: &v1::LeaseGrant,
        kind: TaskKind,
        image: Vec<f32>,
        captions: &Captions,
    ) -> Result<Generated, PromptError> {
        let texts = grant.candidates.iter().filter_map(|candidate| captions.get(&candidate.tokens)).map(Vec::as_slice);
        let logits = engine.contrastive_logits(&image, texts).map_err(SampleError::from)?;

        let mut answer = self.to_message(&self.build_group(grant, kind, grant.version, Vec::new())?);
        if let Generated::Group(group) = &mut answer {
            let max_logit = logits.iter().copied().fold(f32::MIN, f32::max);
            group.scores = logits.iter().map(|logit| logit - max_logit).collect();
            group.features = image;
        }
        Ok(answer)
    }
}

/// Embeds the leases' captions that are not yet in `captions`, and adds them.
fn embed_captions(engine: &CpuEngine, work: &[LeasedPrompt], captions: &mut Captions) -> Result<(), EngineError> {
    let candidates = work.iter().flat_map(|leased| &leased.grant.candidates);
    let needed: BTreeSet<&[u32]> = candidates.map(|candidate| &candidate.tokens[..]).collect();
    if captions.len() > MAX_CACHED_CAPTIONS {
        captions.retain(|tokens, _| needed.contains(&tokens[..]));
    }

    let missing: Vec<&[u32]> = needed.into_iter().filter(|&tokens| !captions.contains_key(tokens)).collect();
    let embeddings = engine.embed_texts(&missing)?;
    for (tokens, embedding) in missing.into_iter().zip(embeddings) {
        captions.insert(tokens.to_vec(), embedding);
    }
    Ok(())
}

/// Returns the image embeddings of the usable prompts.
fn embed_images(engine: &CpuEngine, prepared: &[Result<Prepared, PromptError>]) -> Result<Vec<Vec<f32>>, EngineError> {
    let originals = prepared.iter().flatten().filter_map(|prepared| prepared.augmentations.get(&0));
    let images: Vec<_> = originals.flat_map(|original| &original.prompt.images).collect();
    engine.embed_images(&images)
}
