//! `rollout.reward = "self_certainty"`: the policy's confidence at each token of a response, from a second forward
//! pass.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, Prepared};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::group::Group;
use quorum_engine::Pack;

impl Generator {
    /// Records the mean self-certainty of each response that gets a reward, one group at a time.
    pub(crate) fn weigh(
        &self,
        weights: &PolicyVersion,
        prepared: &[Result<Prepared, PromptError>],
        groups: &mut [Result<Group, Box<Generated>>],
    ) {
        for (prepared, group) in prepared.iter().zip(groups) {
            if let (Ok(prepared), Ok(whole)) = (prepared, &mut *group)
                && self.config.judges(prepared.kind)
                && let Err(error) = self.weigh_group(weights, prepared, whole)
            {
                *group = Err(Box::new(Generated::from(&error)));
            }
        }
    }

    fn weigh_group(&self, weights: &PolicyVersion, prepared: &Prepared, group: &mut Group) -> Result<(), PromptError> {
        let policy = self.policy(prepared.sampling.temperature);
        for (&augmentation, seen) in &prepared.augmentations {
            let of_augmentation = || group.completions.iter().filter(|c| c.view == augmentation);
            let pack = Pack { prompt: &seen.prompt, completions: of_augmentation().map(|c| &c.tokens[..]).collect() };
            let certainty = self.sampler.certainty(weights, &pack, &policy)?;
            let means: Vec<f32> = certainty.iter().map(|tokens| mean(tokens)).collect();
            for (completion, mean) in group.completions.iter_mut().filter(|c| c.view == augmentation).zip(means) {
                completion.judged = Some(mean);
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
