//! `rollout.reward = "judge"`: the policy scores its own responses, with the weights that sampled them.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, GroupResult, LeasedPrompt, Prepared};
use crate::metrics;
use crate::sampler::{SampleError, SampleRequest};
use image::RgbImage;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::group::Group;
use quorum_core::judge;
use quorum_core::seed::SampleKey;
use quorum_core::types::{Finish, Sampling};
use quorum_engine::{Engine, GenRequest, Sample};
use quorum_model::EncodedPrompt;
use std::sync::Arc;

/// Sample index of the first judgement. Judgements share the group's sample keys with its responses.
const FIRST_SAMPLE: u32 = 1 << 31;

/// A response to judge, identified by its group and its index in that group.
struct JudgePrompt<'a> {
    group: usize,
    response: usize,
    encoded: EncodedPrompt,
    images: &'a [RgbImage],
    samples: Vec<SampleKey>,
}

impl<E: Engine> Generator<E> {
    /// Records the policy's score for each response.
    /// The built-in engine has memory planned for one group at a time; a server takes all at once.
    pub(crate) fn judge(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        groups: &mut [GroupResult],
        cancel: &(dyn Fn() -> bool + Sync),
    ) {
        let part_size = if self.sampler.reads_images() { groups.len().max(1) } else { 1 };
        for (part, groups) in groups.chunks_mut(part_size).enumerate() {
            let start = part * part_size;
            let end = start + groups.len();
            if let Err(error) = self.judge_part(weights, &work[start..end], &prepared[start..end], groups, cancel) {
                for group in groups.iter_mut().filter(|group| group.is_ok()) {
                    *group = Err(Box::new(Generated::from_error(error.clone())));
                }
            }
        }
    }

    fn judge_part(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        groups: &mut [GroupResult],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), SampleError> {
        let images: Vec<Vec<RgbImage>> = prepared.iter().map(|prepared| self.images_to_judge(prepared)).collect();
        let mut prompts = Vec::new();
        for (index, group) in groups.iter().enumerate() {
            if let Ok(group) = group
                && let Ok(prepared) = &prepared[index]
                && self.config.judges(prepared.kind)
            {
                prompts.extend(self.build_judge_prompts(&work[index], prepared, group, &images[index], index));
            }
        }

        let settings = &self.config.judge;
        let sampling = Sampling {
            temperature: settings.temperature,
            top_p: 1.0,
            top_k: 0,
            max_new_tokens: settings.max_new_tokens,
        };
        let requests = prompts.iter().map(|prompt| {
            let policy = self.policy(settings.temperature);
            let request = GenRequest { prompt: &prompt.encoded, samples: prompt.samples.clone(), sampling, policy };
            SampleRequest { request, images: prompt.images }
        });
        let outputs = self.sampler.generate(weights, requests.collect(), cancel)?;
        metrics::prefilled(prompts.iter().map(|prompt| prompt.encoded.ids.len()).sum());

        for (prompt, judgements) in prompts.iter().zip(&outputs) {
            let scores: Vec<f32> = judgements.iter().flatten().filter_map(|sample| self.parse_score(sample)).collect();
            if let Ok(group) = &mut groups[prompt.group] {
                group.completions[prompt.response].judged = judge::mean(&scores);
            }
        }
        Ok(())
    }

    /// Returns a lease's images as the judge sees them, or none if the lease is not judged.
    fn images_to_judge(&self, prepared: &Result<Prepared, PromptError>) -> Vec<RgbImage> {
        match prepared {
            Ok(prepared) if self.config.judges(prepared.kind) => prepared.scene.augmented(0),
            _ => Vec::new(),
        }
    }

    fn parse_score(&self, judgement: &Sample) -> Option<f32> {
        // A truncated judgement may mention a score that it was only considering.
        if judgement.finish != Finish::Stop {
            return None;
        }
        let text = self.checkpoint.processor.decode_response(&judgement.tokens).ok()?;
        judge::score(&self.config.judge, &text)
    }

    /// Returns the judge prompts for the responses that have an answer, skipping those too long for the context.
    fn build_judge_prompts<'a>(
        &self,
        work: &LeasedPrompt,
        prepared: &Prepared,
        group: &Group,
        images: &'a [RgbImage],
        group_index: usize,
    ) -> Vec<JudgePrompt<'a>> {
        let settings = &self.config.judge;
        let text = work.grant.prompt.as_ref().map_or("", |p| &p.text);
        // The judge does not need the answer-format instruction.
        let question = text.strip_suffix(&quorum_data::prompt("", &self.config.data.suffix)).unwrap_or(text);
        let max_prompt_tokens =
            self.checkpoint.config.text.max_positions.saturating_sub(settings.max_new_tokens as usize);
        let key = |response: usize, turn: u32| SampleKey {
            seed: work.grant.seed,
            purpose: prepared.kind,
            step: group.step,
            prompt: group.prompt,
            sample: FIRST_SAMPLE.wrapping_add((response as u32).wrapping_mul(settings.samples)).wrapping_add(turn),
            view: 0,
        };

        let answers = group.vote.answers();
        let mut prompts = Vec::new();
        for (response, completion) in group.completions.iter().enumerate() {
            // If a user's program extracts the answers, the worker does not know them.
            let may_have_answer = self.config.vote.by_program() || matches!(answers.get(response), Some(Some(_)));
            if !may_have_answer || completion.text.trim().is_empty() {
                continue;
            }
            let judge_text = judge::prompt(settings, question, &completion.text);
            let Ok(encoded) = self.checkpoint.processor.encode_prompt(&judge_text, images) else { continue };
            if encoded.ids.len() <= max_prompt_tokens {
                let samples = (0..settings.samples).map(|turn| key(response, turn)).collect();
                prompts.push(JudgePrompt { group: group_index, response, encoded, images, samples });
            }
        }
        prompts
    }
}
