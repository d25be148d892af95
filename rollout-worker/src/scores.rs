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
        // An evaluation leases each question for several task kinds in a row, and scores do not depend on the kind.
        let mut last: Option<(&v1::LeaseGrant, Vec<f32>)> = None;
        for ((LeasedPrompt { grant, .. }, prepared), answer) in work.iter().zip(prepared).zip(answers) {
            let augmented = prepared.as_ref().ok().and_then(|prepared| prepared.augmentations.get(&0));
            let requested = grant.features || !grant.candidates.is_empty();
            let (Some(augmented), Generated::Group(group), true) = (augmented, &mut *answer, requested) else {
                continue;
            };
            let known =
                last.take().filter(|(was, _)| (&was.prompt, &was.candidates) == (&grant.prompt, &grant.candidates));
            let both = || {
                if cancel() {
                    return Err(EngineError::Cancelled);
                }
                let scores =
                    known.map_or_else(|| self.scores(weights, &augmented.prompt, &grant.candidates), |k| Ok(k.1))?;
                Ok((scores, if grant.features { self.features(weights, &augmented.prompt)? } else { Vec::new() }))
            };
            match both() {
                Ok(both) => {
                    (group.scores, group.features) = both;
                    last = Some((grant, group.scores.clone()));
                }
                Err(error) => *answer = Generated::from(&PromptError::from(SampleError::from(error))),
            }
        }
    }

    /// Returns the log-prob of each candidate. The prompt and shared candidate prefixes are computed once.
    fn scores(
        &self,
        weights: &PolicyVersion,
        prompt: &EncodedPrompt,
        candidates: &[v1::Candidate],
    ) -> Result<Vec<f32>, EngineError> {
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        let Sampler::Own(engine) = &self.sampler else { return Err(EngineError::Request(UNSCORED.into())) };
        let pack = Pack { prompt, completions: candidates.iter().map(|c| &c.tokens[..]).collect() };
        let scored = engine.score(&weights.slab, &[pack], &self.policy(1.0))?;
        metrics::prefilled(prompt.ids.len());
        Ok(scored.iter().flat_map(|pack| &pack.logprobs).map(|tokens| tokens.iter().sum()).collect())
    }

    /// Returns the mean image token embedding. Empty without images, or with a server, which does not expose embeddings.
    fn features(&self, weights: &PolicyVersion, prompt: &EncodedPrompt) -> Result<Vec<f32>, EngineError> {
        let (Sampler::Own(engine), false) = (&self.sampler, prompt.images.is_empty()) else { return Ok(Vec::new()) };
        let tokens = engine.image_features(&weights.slab, &Vec::from_iter(&prompt.images))?;
        let width = self.checkpoint.config.text.hidden_size;
        let sum = |column: usize| tokens.iter().skip(column).step_by(width).map(|&x| f64::from(x)).sum::<f64>();
        Ok((0..width).map(|column| (sum(column) / (tokens.len() / width) as f64) as f32).collect())
    }
}
