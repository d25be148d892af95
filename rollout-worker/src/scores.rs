//! What a lease may ask for besides samples: the log-probs of given answers, and the features of its images.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, LeasedPrompt, Prepared};
use crate::metrics;
use crate::sampler::{SampleError, Sampler};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::UNSCORED;
use quorum_engine::{Engine, EngineError, Pack};
use quorum_model::EncodedPrompt;
use quorum_proto::v1;

/// A lease that asks for scores or features, and its group.
struct Annotation<'a> {
    grant: &'a v1::LeaseGrant,
    prompt: &'a EncodedPrompt,
    answer: &'a mut Generated,
}

/// Whether two leases have the same prompt or ask about the same images, so that an engine gains from seeing both.
pub(crate) fn share_prefill(a: &v1::LeaseGrant, b: &v1::LeaseGrant) -> bool {
    let (Some(a), Some(b)) = (&a.prompt, &b.prompt) else { return false };
    a == b || (!a.images.is_empty() && a.images == b.images)
}

/// Whether a lease asks for scores or features.
pub(crate) fn needs_annotation(grant: &v1::LeaseGrant) -> bool {
    grant.features || !grant.candidates.is_empty()
}

impl<E: Engine> Generator<E> {
    /// Adds scores and features to the groups whose leases request them.
    pub(crate) fn annotate(
        &self,
        weights: &PolicyVersion,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        answers: &mut [Generated],
        cancel: &(dyn Fn() -> bool + Sync),
    ) {
        let mut leases = Vec::new();
        for (index, answer) in answers.iter_mut().enumerate() {
            let grant = &work[index].grant;
            if needs_annotation(grant)
                && matches!(answer, Generated::Group(_))
                && let Ok(prepared) = &prepared[index]
                && let Some(augmented) = prepared.augmentations.get(&0)
            {
                leases.push(Annotation { grant, prompt: &augmented.prompt, answer });
            }
        }

        for same_images in leases.chunk_by_mut(|a, b| share_prefill(a.grant, b.grant)) {
            let result =
                if cancel() { Err(EngineError::Cancelled) } else { self.annotate_together(weights, same_images) };
            if let Err(error) = result {
                let failure = Generated::from_error(SampleError::from(error));
                for lease in same_images {
                    *lease.answer = failure.clone();
                }
            }
        }
    }

    /// Annotates leases that have the same images.
    fn annotate_together(&self, weights: &PolicyVersion, leases: &mut [Annotation]) -> Result<(), EngineError> {
        // An evaluation leases each question for several task kinds in a row, and scores do not depend on the kind.
        let is_repeated = |a: &Annotation, b: &Annotation| {
            a.grant.prompt == b.grant.prompt && a.grant.candidates == b.grant.candidates
        };
        let distinct = Vec::from_iter(leases.chunk_by(is_repeated).map(|repeats| &repeats[0]));
        let scores = self.score_candidates(weights, &distinct)?;
        let features = match leases.iter().find(|lease| lease.grant.features) {
            Some(lease) => self.compute_features(weights, lease.prompt)?,
            None => Vec::new(),
        };

        for (repeats, scores) in leases.chunk_by_mut(is_repeated).zip(scores) {
            for lease in repeats {
                if let Generated::Group(group) = lease.answer {
                    group.scores.clone_from(&scores);
                    group.features = if lease.grant.features { features.clone() } else { Vec::new() };
                }
            }
        }
        Ok(())
    }

    /// Returns the log-prob of each lease's candidates. Common prefixes are computed once.
    fn score_candidates(&self, weights: &PolicyVersion, leases: &[&Annotation]) -> Result<Vec<Vec<f32>>, EngineError> {
        let scored = Vec::from_iter((0..leases.len()).filter(|&index| !leases[index].grant.candidates.is_empty()));
        let mut scores = vec![Vec::new(); leases.len()];
        if scored.is_empty() {
            return Ok(scores);
        }
        let Sampler::Own(engine) = &self.sampler else { return Err(EngineError::Request(UNSCORED.into())) };

        let mut packs = Vec::with_capacity(scored.len());
        for &index in &scored {
            let completions = leases[index].grant.candidates.iter().map(|candidate| &candidate.tokens[..]).collect();
            packs.push(Pack { prompt: leases[index].prompt, completions });
        }

        let results = engine.score(&engine.load(&weights.params)?, &packs, &self.policy(1.0))?;
        for (&index, pack) in scored.iter().zip(results) {
            metrics::prefilled(leases[index].prompt.ids.len());
            scores[index] = pack.logprobs.iter().map(|tokens| tokens.iter().sum()).collect();
        }
        Ok(scores)
    }

    /// Returns the mean image token embedding.
    /// Empty without images, or with a server, which does not expose embeddings.
    fn compute_features(&self, weights: &PolicyVersion, prompt: &EncodedPrompt) -> Result<Vec<f32>, EngineError> {
        let Sampler::Own(engine) = &self.sampler else { return Ok(Vec::new()) };
        if prompt.images.is_empty() {
            return Ok(Vec::new());
        }

        let embeddings = engine.image_features(&engine.load(&weights.params)?, &Vec::from_iter(&prompt.images))?;
        let width = self.checkpoint.config.text.hidden_size;
        let tokens = embeddings.len() / width;
        let column_mean = |column: usize| {
            let sum: f64 = embeddings.iter().skip(column).step_by(width).map(|&x| f64::from(x)).sum();
            (sum / tokens as f64) as f32
        };
        Ok((0..width).map(column_mean).collect())
    }
}
