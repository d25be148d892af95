//! `rollout.reward = "self_certainty"`: the policy's confidence at each token of a response, from a second forward
//! pass.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, GroupResult, Prepared};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::group::Group;
use quorum_engine::{Engine, Pack};

impl<E: Engine> Generator<E> {
    /// Records the mean self-certainty of each response that gets a reward, one group at a time.
    pub(crate) fn add_self_certainty(
        &self,
        weights: &PolicyVersion,
        prepared: &[Result<Prepared, PromptError>],
        groups: &mut [GroupResult],
    ) {
        for (prepared, group) in prepared.iter().zip(groups) {
            if let (Ok(prepared), Ok(sampled)) = (prepared, &mut *group)
                && self.config.judges(prepared.kind)
                && let Err(error) = self.measure_certainty(weights, prepared, sampled)
            {
                *group = Err(Box::new(Generated::from(&error)));
            }
        }
    }

    fn measure_certainty(
        &self,
        weights: &PolicyVersion,
        prepared: &Prepared,
        group: &mut Group,
    ) -> Result<(), PromptError> {
        let policy = self.policy(prepared.sampling.temperature);
        for (&augmentation, augmented) in &prepared.augmentations {
            let completions: Vec<_> = group.completions.iter_mut().filter(|c| c.view == augmentation).collect();
            let tokens = completions.iter().map(|completion| &completion.tokens[..]).collect();
            let pack = Pack { prompt: &augmented.prompt, completions: tokens };
            let certainties = self.sampler.certainty(weights, &pack, &policy)?;
            for (completion, per_token) in completions.into_iter().zip(&certainties) {
                completion.judged = Some(mean(per_token));
            }
        }
        Ok(())
    }
}

fn mean(tokens: &[f32]) -> f32 {
    let sum: f64 = tokens.iter().map(|t| f64::from(*t)).sum();
    // Rounding can make the self-certainty of a uniform policy slightly negative.
    (sum / tokens.len().max(1) as f64).max(0.0) as f32
}
