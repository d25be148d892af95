//! What a lease may ask for besides samples: the log-probs of given answers, and the features of its images.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, LeasedPrompt, Prepared};
use crate::metrics;
use crate::sampler::{SampleError, Sampler};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::UNSCORED;
use quorum_engine::{EngineError, Pack};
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
    let both = a.prompt.as_ref().zip(b.prompt.as_ref());
    both.is_some_and(|(a, b)| a == b || !a.images.is_empty() && a.images == b.images)
}

impl Generator {
    /// Adds scores and features to the groups whose leases request them.
    pub(crate) fn annotate(
        &self,
        weights: &PolicyVersion,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        answers: &mut [Generated],
        cancel: &(dyn Fn() -> bool + Sync),
    ) {
        let mut due = Vec::new();
        for ((LeasedPrompt { grant, .. }, prepared), answer) in work.iter().zip(prepared).zip(answers) {
            let augmented = prepared.as_ref().ok().and_then(|prepared| prepared.augmentations.get(&0));
            let is_requested = grant.features || !grant.candidates.is_empty();
            if let Some(augmented) = augmented.filter(|_| is_requested && matches!(answer, Generated::Group(_))) {
                due.push(Annotation { grant, prompt: &augmented.prompt, answer });
            }
        }
        for together in due.chunk_by_mut(|a, b| share_prefill(a.grant, b.grant)) {
            let done = if cancel() { Err(EngineError::Cancelled) } else { self.annotate_together(weights, together) };
            if let Err(error) = done {
                let failure = Generated::from(&PromptError::from(SampleError::from(error)));
                together.iter_mut().for_each(|one| *one.answer = failure.clone());
            }
        }
    }

    /// Annotates leases that have the same images.
    fn annotate_together(&self, weights: &PolicyVersion, due: &mut [Annotation]) -> Result<(), EngineError> {
        // An evaluation leases each question for several task kinds in a row, and scores do not depend on the kind.
        let is_repeated = |a: &Annotation, b: &Annotation| {
            a.grant.prompt == b.grant.prompt && a.grant.candidates == b.grant.candidates
        };
        let distinct = Vec::from_iter(due.chunk_by(is_repeated).map(|alike| &alike[0]));
        let scores = self.scores(weights, &distinct)?;
        let features = match due.iter().find(|one| one.grant.features) {
            Some(one) => self.features(weights, one.prompt)?,
            None => Vec::new(),
        };
        for (alike, scores) in due.chunk_by_mut(is_repeated).zip(scores) {
            for one in alike {
                if let Generated::Group(group) = one.answer {
                    group.scores.clone_from(&scores);
                    group.features = if one.grant.features { features.clone() } else { Vec::new() };
                }
            }
        }
        Ok(())
    }

    /// Returns the log-prob of each lease's candidates. What prompts or candidates begin with alike is computed once.
    fn scores(&self, weights: &PolicyVersion, due: &[&Annotation]) -> Result<Vec<Vec<f32>>, EngineError> {
        let scored = Vec::from_iter((0..due.len()).filter(|&at| !due[at].grant.candidates.is_empty()));
        let mut scores = vec![Vec::new(); due.len()];
        if scored.is_empty() {
            return Ok(scores);
        }
        let Sampler::Own(engine) = &self.sampler else { return Err(EngineError::Request(UNSCORED.into())) };
        let pack = |&at: &usize| {
            let completions = due[at].grant.candidates.iter().map(|candidate| &candidate.tokens[..]).collect();
            Pack { prompt: due[at].prompt, completions }
        };
        let packs = Vec::from_iter(scored.iter().map(pack));
        for (&at, pack) in scored.iter().zip(engine.score(&weights.slab, &packs, &self.policy(1.0))?) {
            metrics::prefilled(due[at].prompt.ids.len());
            scores[at] = pack.logprobs.iter().map(|tokens| tokens.iter().sum()).collect();
        }
        Ok(scores)
    }

    /// Returns the mean image token embedding.
    /// Empty without images, or with a server, which does not expose embeddings.
    fn features(&self, weights: &PolicyVersion, prompt: &EncodedPrompt) -> Result<Vec<f32>, EngineError> {
        let (Sampler::Own(engine), false) = (&self.sampler, prompt.images.is_empty()) else { return Ok(Vec::new()) };
        let tokens = engine.image_features(&weights.slab, &Vec::from_iter(&prompt.images))?;
        let width = self.checkpoint.config.text.hidden_size;
        let sum = |column: usize| tokens.iter().skip(column).step_by(width).map(|&x| f64::from(x)).sum::<f64>();
        Ok((0..width).map(|column| (sum(column) / (tokens.len() / width) as f64) as f32).collect())
    }
}
