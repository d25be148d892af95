//! `rollout.reward = "judge"`: the policy scores its own responses, with the weights that sampled them.

use crate::error::PromptError;
use crate::generator::{Generated, Generator, LeasedPrompt, Prepared};
use crate::metrics;
use crate::sampler::{SampleError, SampleRequest};
use image::RgbImage;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::group::Group;
use quorum_core::judge;
use quorum_core::seed::SampleKey;
use quorum_core::types::{Finish, Sampling};
use quorum_engine::{GenRequest, Sample};
use quorum_model::EncodedPrompt;
use std::sync::Arc;

/// Sample index of the first judgement. Judgements share the group's sample keys with its responses.
const FIRST: u32 = 1 << 31;

/// A response to judge, identified by its group and its index in that group.
struct Doubt<'a> {
    group: usize,
    response: usize,
    prompt: EncodedPrompt,
    images: &'a [RgbImage],
    samples: Vec<SampleKey>,
}

impl Generator {
    /// Records the policy's score for each response.
    /// The built-in engine has memory planned for one group at a time; a server takes all at once.
    pub(crate) fn judge(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        groups: &mut [Result<Group, Box<Generated>>],
        cancel: &(dyn Fn() -> bool + Sync),
    ) {
        let together = if self.sampler.reads_images() { groups.len().max(1) } else { 1 };
        let parts = work.chunks(together).zip(prepared.chunks(together)).zip(groups.chunks_mut(together));
        for ((work, prepared), groups) in parts {
            if let Err(error) = self.judge_part(weights, work, prepared, groups, cancel) {
                for group in groups.iter_mut().filter(|group| group.is_ok()) {
                    *group = Err(Box::new(Generated::from(&PromptError::from(error.clone()))));
                }
            }
        }
    }

    fn judge_part(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        groups: &mut [Result<Group, Box<Generated>>],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), SampleError> {
        let rule = &self.config.judge;
        let rewarded = |p: &Prepared| self.config.judges(p.kind);
        let images = |p: &Result<Prepared, PromptError>| {
            p.as_ref().ok().filter(|p| rewarded(p)).map(|p| p.scene.augmented(0)).unwrap_or_default()
        };
        let images: Vec<Vec<RgbImage>> = prepared.iter().map(images).collect();
        let mut doubts = Vec::new();
        for (at, ((work, prepared), group)) in work.iter().zip(prepared).zip(groups.iter()).enumerate() {
            if let (Ok(prepared), Ok(group)) = (prepared, group)
                && rewarded(prepared)
                && let Some(images) = images.get(at)
            {
                doubts.extend(self.doubts(work, prepared, group, images, at));
            }
        }
        let sampling =
            Sampling { temperature: rule.temperature, top_p: 1.0, top_k: 0, max_new_tokens: rule.max_new_tokens };
        let requests = doubts.iter().map(|d| {
            let policy = self.policy(rule.temperature);
            let request = GenRequest { prompt: &d.prompt, samples: d.samples.clone(), sampling, policy };
            SampleRequest { request, images: d.images }
        });
        let outputs = self.sampler.generate(weights, requests.collect(), cancel)?;
        metrics::prefilled(doubts.iter().map(|d| d.prompt.ids.len()).sum());
        // A truncated judgement may mention a score that it was only considering.
        let score = |s: &Sample| {
            let text = self.checkpoint.processor.decode(&s.tokens, true).ok().filter(|_| s.finish == Finish::Stop)?;
            judge::score(rule, &text)
        };
        for (doubt, judgements) in doubts.iter().zip(&outputs) {
            let scores: Vec<f32> = judgements.iter().flatten().filter_map(score).collect();
            let group = groups.get_mut(doubt.group).and_then(|group| group.as_mut().ok());
            if let Some(completion) = group.and_then(|group| group.completions.get_mut(doubt.response)) {
                completion.judged = judge::mean(&scores);
            }
        }
        Ok(())
    }

    /// Returns the judge prompts for the responses that have an answer, skipping those too long for the context.
    fn doubts<'a>(
        &self,
        work: &LeasedPrompt,
        prepared: &Prepared,
        group: &Group,
        images: &'a [RgbImage],
        at: usize,
    ) -> Vec<Doubt<'a>> {
        let rule = &self.config.judge;
        let text = work.grant.prompt.as_ref().map_or("", |p| &p.text);
        // The judge does not need the answer-format instruction.
        let question = text.strip_suffix(&quorum_data::prompt("", &self.config.data.suffix)).unwrap_or(text);
        let max_prompt_tokens = self.checkpoint.config.text.max_positions.saturating_sub(rule.max_new_tokens as usize);
        let answers = group.vote.answers();
        // If a user's program extracts the answers, the worker does not know them.
        let answered = |i: usize| self.config.vote.by_program() || answers.get(i).copied().flatten().is_some();
        let key = |response: usize, turn: u32| SampleKey {
            seed: work.grant.seed,
            purpose: prepared.kind,
            step: group.step,
            prompt: group.prompt,
            sample: FIRST.wrapping_add((response as u32).wrapping_mul(rule.samples)).wrapping_add(turn),
            view: 0,
        };
        let doubt = |(response, response_text): (usize, &str)| {
            let judge_prompt = judge::prompt(rule, question, response_text);
            let prompt = self.checkpoint.processor.encode_prompt(&judge_prompt, images).ok()?;
            let samples = (0..rule.samples).map(|turn| key(response, turn)).collect();
            (prompt.ids.len() <= max_prompt_tokens).then_some(Doubt { group: at, response, prompt, images, samples })
        };
        let responses = group.completions.iter().map(|c| c.text.as_str()).enumerate();
        responses.filter(|(i, text)| answered(*i) && !text.trim().is_empty()).filter_map(doubt).collect()
    }
}
