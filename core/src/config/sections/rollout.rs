//! `[rollout]`, `[view]`, `[eval]`: what is sampled, from which images, and how held-out accuracy is measured.

use serde::{Deserialize, Serialize};

/// Largest `rollout.max_lag`.
pub const MOST_LAG: u32 = 8;

/// `[rollout]`: prompts and samples of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RolloutSection {
    /// Prompts a step. A run takes no more than there are usable questions, and says so.
    pub prompts_per_step: u32,
    /// Steps by which sampling runs ahead of training, 0 to 8. With 1, workers sample the groups of the next step while the learner is at this one, by the weights
    /// that it began with; so the groups of every step come from the weights of that many steps before, and `objective.correction` weighs the difference.
    /// 0 = from the step's own weights, and workers wait for them.
    pub max_lag: u32,
    /// With `rollout.max_lag`: responses that are under way go on by newer weights when these come, so that the longest ones of a step share their batch with
    /// the next step (partial rollouts). The result then depends on who is quick: the same run twice does not end with the same bits.
    pub partial: bool,
    /// Further prompts a step, at most, in place of groups that pay nobody (a tie, too few or no answers, a teacher that is not sure): they are sampled once
    /// all others of the step are, by the same weights. 0 = none, as in the method. More than `rollout.prompts_per_step` count as so many.
    pub refill: u32,
    /// Responses a prompt: the votes. At least 2; more votes are surer and cost as much more sampling.
    pub group_size: u32,
    /// Responses a prompt that are trained on (the first ones); 0 = all. Fewer than `rollout.group_size` = a larger pool votes than trains.
    pub train_size: u32,
    /// Sampling temperature; also the temperature of the policy distribution. Above 0. Too low, and all samples agree and teach nothing.
    pub temperature: f32,
    /// Nucleus mass; 1 = off. Below 1 the importance ratio is biased: log-probs are those of the whole distribution.
    pub top_p: f32,
    /// Only the k likeliest tokens are sampled; 0 = off. Biased as `rollout.top_p`.
    pub top_k: u32,
    /// Longest response, tokens. A response that is cut off has no answer: too low a limit shows as missing votes.
    pub max_new_tokens: u32,
    /// Records whose prompt has more tokens (image tokens included) are set aside; 0 = as many as the model's positions allow.
    pub max_prompt_tokens: u32,
    /// Where rewards come from.
    pub reward: crate::reward::RewardSource,
    /// With `rollout.reward = "command"`: the program that pays, a shell command. The coordinator starts it and writes one JSON line a group to its input;
    /// it answers each with a line `{"rewards": [...]}`, one number a response (docs/custom-rewards.md). Empty = none.
    pub reward_command: String,
    /// Seconds that the program has for one answer; after twice as many the run ends, to be resumed. A group keeps its lease meanwhile.
    pub reward_seconds: f64,
    /// What a response that was cut off at `max_new_tokens` counts for in training: "as_voted" = what its answer is worth, like any other (most have none
    /// and are paid 0); "punish" = it has no answer: it neither votes nor is paid; "mask" = its tokens stay out of the loss, while its vote and reward count.
    pub truncated: crate::vote::Truncated,
    /// Tokens before `max_new_tokens` in which a response is paid less and less, down to 1 less at the limit (DAPO's soft overlong punishment); 0 = off.
    pub overlong_buffer: u32,
    /// Share of a step's prompts that are also asked with grey images in place of their own, from 0 to 1; 0 = none. How many get the same majority is
    /// `blind_agreement_ratio` of metrics.jsonl: near 1, the run pays what the model expects, not what it sees. These answers are never learned from; see `objective.blind_weight`.
    pub blind_share: f32,
    /// Further prompts of a step, as a share of its own from 0 to 1, that ask again what the start model has answered; 0 = none. They are taken in turn from 256 training
    /// questions, all of which the first step asks. How many of its clear majorities still stand is `anchor_kept_ratio` of metrics.jsonl: the sentinel sees by it a
    /// policy that drifts while its votes agree. These answers are never learned from. With `imitation` they are asked as the teacher is.
    pub anchor_share: f32,
    /// Let a prompt come twice in a step where two epochs meet: it gets the same samples and counts twice. Older runs did; new ones have no reason to.
    pub repeats: bool,
}

impl Default for RolloutSection {
    fn default() -> Self {
        Self {
            prompts_per_step: 512,
            max_lag: 0,
            partial: false,
            refill: 0,
            group_size: 10,
            train_size: 0,
            temperature: 0.7,
            // The reference samples with 0.99 and ignores it in its log-probs; the paper names none.
            top_p: 1.0,
            top_k: 0,
            max_new_tokens: 2048,
            max_prompt_tokens: 2048,
            reward: crate::reward::RewardSource::Majority,
            reward_command: String::new(),
            reward_seconds: 30.0,
            truncated: crate::vote::Truncated::AsVoted,
            overlong_buffer: 0,
            blind_share: 0.0,
            anchor_share: 0.0,
            repeats: false,
        }
    }
}

/// `[view]`: light augmentation of images; sample i of a group is drawn from view `i % count`, view 0 being the image as it is. Not part of the method.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ViewSection {
    /// Views a prompt; 1 = the image as it is, and the other keys of this section mean nothing. At most `rollout.group_size`, except with
    /// `objective.kind = "imitation"`, which learns from one view after the other. `data.paraphrases` gives questions views, too.
    pub count: u32,
    /// Largest shift, as a share of the side; 0 to 0.5.
    pub shift: f32,
    /// Largest rotation, degrees; 0 to 180. Keep it 0 for images with text, tables or diagrams that must stay upright.
    pub rotate: f32,
    /// Largest relative change of scale; 0 to 0.5.
    pub scale: f32,
    /// Largest relative change of contrast; 0 to 0.5. Keep it 0 where colours are asked for.
    pub contrast: f32,
    /// Steps over which views grow from the images as they are to the strength set here: what is easy comes first. 0 = full strength from the first step on. The
    /// views of a teacher that votes do not grow.
    pub ramp_steps: u64,
}

impl Default for ViewSection {
    fn default() -> Self {
        Self { count: 1, shift: 0.04, rotate: 8.0, scale: 0.08, contrast: 0.1, ramp_steps: 0 }
    }
}

/// `[eval]`: held-out accuracy on `data.test`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct EvalSection {
    /// Evaluate before the first and after the last step, if there is `data.test`.
    pub enabled: bool,
    /// Also every this many steps; 0 = never.
    pub every: u64,
    /// First questions of the test set; 0 = all.
    pub questions: u32,
    /// Responses a question for `mean`, `mean_cool` and `vote`.
    pub samples: u32,
    /// Temperature of `mean` and `vote`; the method evaluates at 0.2.
    pub temperature: f32,
    /// Temperature of `mean_cool`.
    pub cool_temperature: f32,
    /// Longest response of an evaluation, tokens; 0 = `rollout.max_new_tokens`. The method evaluates with 16,384.
    pub max_new_tokens: u32,
}

impl Default for EvalSection {
    fn default() -> Self {
        Self {
            enabled: true,
            every: 0,
            questions: 0,
            samples: 8,
            temperature: 0.2,
            cool_temperature: 0.3,
            max_new_tokens: 0,
        }
    }
}
