//! `[rollout]`, `[view]`, `[eval]`: what is sampled, from which images, and how held-out accuracy is measured.

use serde::{Deserialize, Serialize};

/// Largest `rollout.max_lag`.
pub const MOST_LAG: u32 = 8;

/// What a reward function gets as the ground truth.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroundTruth {
    /// The row's label.
    #[default]
    Label,
    /// The group's majority answer, which needs no labels. A group without one is dropped.
    Majority,
    /// Python's `None`, for functions that need no ground truth.
    None,
}

/// What a reward function with TRL's signature gets as each prompt and completion.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CompletionForm {
    /// The form of the data's column `prompt`. Without that column, a string of which `[0]["content"]` works too.
    #[default]
    Auto,
    /// A string.
    Text,
    /// A list of messages.
    Messages,
}

/// `[rollout]`: prompts and samples of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RolloutSection {
    /// Prompts per step, capped at the number of usable questions.
    pub prompts_per_step: u32,
    /// Asynchronous rollouts: how many steps (0 to 8) sampling runs ahead of training.
    /// `objective.correction` compensates for the older weights. 0 = synchronous.
    pub max_lag: u32,
    /// Partial rollouts, with `rollout.max_lag`: unfinished responses continue with newer weights.
    /// The result then depends on timing and is not bitwise reproducible.
    pub partial: bool,
    /// Maximum extra prompts per step, sampled afterwards to replace dropped groups.
    /// Capped at `rollout.prompts_per_step`; 0 = none, as in MM-UPT.
    pub refill: u32,
    /// Responses per prompt, at least 2. Larger groups vote more reliably but cost more.
    pub group_size: u32,
    /// Train on only the first N responses of each group, while all of them vote; 0 = all.
    pub train_size: u32,
    /// Temperature of sampling and of the policy distribution, above 0.
    /// If it is too low, all samples agree and advantages are zero.
    pub temperature: f32,
    /// Nucleus sampling; 1 = off. Lower values bias the importance ratio, because log-probs use the full distribution.
    pub top_p: f32,
    /// Top-k sampling; 0 = off. Biased like `rollout.top_p`.
    pub top_k: u32,
    /// Maximum response length in tokens. Truncated responses usually have no answer.
    pub max_new_tokens: u32,
    /// Skip records with longer prompts, image tokens included; 0 = the model's context limit.
    pub max_prompt_tokens: u32,
    /// Where rewards come from.
    pub reward: crate::reward::RewardSource,
    /// What a response gets with `rollout.reward = "ground_truth"`.
    pub label_reward: crate::reward::LabelReward,
    /// Python functions for `rollout.reward = "function"` (`--reward`), each as `FILE.py:FUNCTION` or
    /// `FILE.py:FUNCTION=WEIGHT`. The reward is their weighted sum, and `majority` or `majority=WEIGHT` adds the
    /// vote's reward to it. On resume the files may move.
    pub reward_functions: Vec<String>,
    /// Keyword arguments for those functions, as a JSON object.
    pub reward_kwargs: String,
    /// What those functions get as the ground truth.
    pub ground_truth: GroundTruth,
    /// What those with TRL's signature get as each prompt and completion.
    pub completion_form: CompletionForm,
    /// Shell command for `rollout.reward = "command"`.
    /// It reads one JSON line per group and replies `{"rewards": [...]}` (docs/training/rewards.md).
    pub reward_command: String,
    /// Seconds that a program may take for one group, and reward functions for each of its responses. After twice as
    /// long the run stops, and can be resumed.
    pub reward_seconds: f64,
    /// How to treat a response truncated at `max_new_tokens`.
    pub truncated: crate::vote::Truncated,
    /// DAPO's soft overlong penalty: it grows from 0 to 1 over this many tokens before `max_new_tokens`; 0 = off.
    pub overlong_buffer: u32,
    /// Share of prompts also asked with grey images, never for training.
    /// A `blind_agreement_ratio` near 1 means that the model ignores the images. See `objective.blind_weight`.
    pub blind_share: f32,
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
            // The reference implementation samples with 0.99 but ignores that in its log-probs; the paper gives no
            // value.
            top_p: 1.0,
            top_k: 0,
            max_new_tokens: 2048,
            max_prompt_tokens: 2048,
            reward: crate::reward::RewardSource::Majority,
            label_reward: crate::reward::LabelReward::Answer,
            reward_functions: Vec::new(),
            reward_kwargs: String::new(),
            completion_form: CompletionForm::Auto,
            ground_truth: GroundTruth::Label,
            reward_command: String::new(),
            reward_seconds: 30.0,
            truncated: crate::vote::Truncated::AsVoted,
            overlong_buffer: 0,
            blind_share: 0.0,
        }
    }
}

/// `[view]`: image augmentation.
/// Sample i of a group sees view `i % count`, and view 0 is the original image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AugmentationSection {
    /// Views per prompt; 1 = no augmentation.
    /// At most `rollout.group_size`, except with `objective.kind = "imitation"`, which cycles through them.
    pub count: u32,
    /// Largest shift, as a share of the side; 0 to 0.5.
    pub shift: f32,
    /// Largest rotation, degrees; 0 to 180. Keep it small for text, tables and diagrams.
    pub rotate: f32,
    /// Largest relative change of scale; 0 to 0.5.
    pub scale: f32,
    /// Largest relative change of contrast; 0 to 0.5. Keep it 0 where colours are asked for.
    pub contrast: f32,
    /// Steps over which augmentation ramps up to full strength; 0 = no ramp. Does not apply to a voting teacher.
    pub ramp_steps: u64,
    /// A view may cut off the image's edges. With false, it shrinks the image until all of it fits.
    pub crop: bool,
    /// Each epoch uses the same views, so that a frozen tower's cache serves them.
    pub fixed: bool,
    /// Show a multiple-choice question with its options in every rotation, and count the votes for options, not
    /// letters. Such a question gets no other views, whatever `view.count` is. This applies to groups, teachers, the
    /// samples of evaluations and `answer --samples`. Their sizes are rounded down to a multiple of the rotations.
    pub rotate_options: bool,
}

impl Default for AugmentationSection {
    fn default() -> Self {
        Self {
            count: 1,
            shift: 0.04,
            rotate: 8.0,
            scale: 0.08,
            contrast: 0.1,
            ramp_steps: 0,
            crop: true,
            fixed: false,
            rotate_options: false,
        }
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
    /// Use only the first N test questions; 0 = all.
    pub questions: u32,
    /// Responses per question for `mean`, `mean_cool` and `vote`.
    pub samples: u32,
    /// Temperature for `mean` and `vote`.
    pub temperature: f32,
    /// Temperature of `mean_cool`.
    pub cool_temperature: f32,
    /// Maximum response length in evaluation; 0 = `rollout.max_new_tokens`. MM-UPT uses 16,384.
    pub max_new_tokens: u32,
    /// Answer by scoring a question's choices (`data.choices`, or the row's own options), so that no other answer can
    /// be given. Also applies to `ask` and `answer`.
    pub scores: bool,
    /// In a run with reward functions, score the held-out responses with them too. If the grader cannot read the
    /// answers, that score decides the outcome and the best step, unless `rollout.ground_truth` is "majority".
    pub rewards: bool,
    /// In SFT, measure the loss on held-out responses before the first step, after the last and every `eval.every`
    /// steps. They are those of `data.test`. If it has none, one training row in 20 is held out, and at most 200.
    pub loss: bool,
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
            scores: false,
            rewards: true,
            loss: false,
        }
    }
}
