//! The one typed configuration of a run, for all processes: the method's defaults < recipe (`--preset`) < an exported
//! model's own settings < file < `QUORUM_SET` < `--set key=value`.

mod aliases;
mod deadlines;
mod digest;
mod error;
mod explain;
pub mod exported;
mod extend;
mod foreign;
mod hints;
mod load;
mod merge;
mod methods;
mod overlay;
mod own_vote;
mod presets;
mod prompt_files;
mod recipes;
mod sections;
pub mod sources;
mod train;
mod validate;
pub(crate) mod voters;

pub use crate::vote::Truncated;
pub use aliases::{ALIASES, Alias};
pub use aliases::{Conversion, alias};
pub use digest::{digest, keep_decisive_settings};
pub use error::ConfigError;
pub use explain::{Key, Section, annotated, explain, key, reference, sections};
pub use foreign::is_trl_key;
pub use load::{Examined, Loader, SourceKind, examine, from_toml, load, to_table, to_toml};
pub use load::{apply_settings, list_given_keys};
pub use merge::{at, flatten, put};
pub use methods::{list_method_settings, methods};
pub use presets::{preset, preset_names};
pub use recipes::{BUNDLED, preset_message};
pub use sections::*;
pub use train::*;

use crate::health::ANOTHER_MODEL;
use crate::reward::RewardSource;
use crate::task::TaskKind;
use serde::{Deserialize, Serialize};

/// The settings of `--short-answers`, for models that answer in a few words without `\boxed{}`.
pub const SHORT_ANSWERS: [&str; 8] = [
    "data.suffix=",
    "vote.extract.whole=true",
    "vote.extract.phrase=false",
    "vote.extract.last_number=false",
    "vote.notation=text",
    "rollout.max_new_tokens=16",
    "rollout.overlong_buffer=0",
    "eval.max_new_tokens=0",
];

/// The error message for scoring choices on an external server.
pub const UNSCORED: &str = "only Quorum's own engine scores choices: remove --engine-url or --device auto, or sample \
                            instead with --set teacher.scores=false --set eval.scores=false";

/// Everything a run needs to know. An unknown key is an error that names the nearest right one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RunConfig {
    pub run: RunSection,
    pub model: ModelSection,
    pub template: TemplateSection,
    pub data: DataSection,
    pub rollout: RolloutSection,
    pub view: AugmentationSection,
    pub vote: crate::vote::VoteRule,
    pub teacher: TeacherSection,
    pub pool: PoolSection,
    pub judge: JudgeSection,
    pub objective: ObjectiveSection,
    pub optim: OptimSection,
    pub train: TrainSection,
    pub replay: ReplaySection,
    pub eval: EvalSection,
    pub forgetting: ForgettingSection,
    pub checkpoint: CheckpointSection,
    pub sentinel: SentinelSection,
    pub cluster: ClusterSection,
    pub learner: LearnerSection,
    pub cache: CacheSection,
}

impl RunConfig {
    /// Whether a group is dropped if its vote gives no reward signal.
    pub fn gates(&self) -> bool {
        self.rollout.reward.rule().by_vote || self.vote.gate_all || self.gives_function(GroundTruth::Majority)
    }

    /// Whether rewards come from Python functions that get this as their ground truth.
    pub fn gives_function(&self, truth: GroundTruth) -> bool {
        self.rollout.reward == RewardSource::Function && self.rollout.ground_truth == truth
    }

    /// Whether the run learns the responses that stand in its data. With a schema, SFT writes them from the labels.
    pub fn learns_responses(&self) -> bool {
        self.objective.kind.needs_responses() && self.data.schema.is_empty()
    }

    /// Whether reward functions score the held-out responses.
    pub fn validates_by_function(&self) -> bool {
        self.rollout.reward == RewardSource::Function && self.eval.rewards
    }

    /// Whether that score shows if the model got better, where accuracy cannot. If the vote is the functions' ground
    /// truth, Quorum reads the answers anyway.
    pub fn is_judged_by_function(&self) -> bool {
        self.validates_by_function() && !self.gives_function(GroundTruth::Majority)
    }

    /// Whether the user's own code rewards the responses, whether or not Quorum finds an answer in them.
    pub fn rewards_by_program(&self) -> bool {
        matches!(self.rollout.reward, RewardSource::Command | RewardSource::Function) && !self.gates()
    }

    /// Whether the training data's labels reach the rewards.
    pub fn rewards_by_labels(&self) -> bool {
        self.rollout.reward.rule().needs_labels || self.gives_function(GroundTruth::Label)
    }

    /// The bytes of `checkpoint.texts_mb` that are reserved for the responses of evaluations.
    pub fn evaluation_text_bytes(&self) -> u64 {
        let evaluates = self.eval.enabled && !self.data.test.is_empty();
        if evaluates { self.checkpoint.texts_mb.saturating_mul(1_000_000) / 4 } else { 0 }
    }

    /// Whether a group's own vote decides if it is rewarded, so that the group is dropped if that vote gives no reward
    /// signal.
    pub fn rewards_by_own_vote(&self) -> bool {
        self.gates() && !self.teacher.votes() && self.objective.kind.uses_rewards()
    }

    /// Whether the policy judges responses for this task kind. Only responses that get rewards are judged.
    pub fn judges(&self, kind: TaskKind) -> bool {
        let rewarded = match kind {
            TaskKind::Train => self.objective.kind.samples() && self.objective.kind.uses_rewards(),
            TaskKind::Teach => self.imitates(),
            TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => false,
            TaskKind::Blind | TaskKind::Spell => false,
            TaskKind::AnchorVote | TaskKind::AnchorGreedy => false,
        };
        rewarded && self.rollout.reward.rule().judged.is_some()
    }

    /// Why this run cannot sample on an external server instead of Quorum's engine; `None` if it can.
    pub fn unserved(&self) -> Option<&'static str> {
        if self.eval.scores || (self.teacher.scores && !self.data.choices.is_empty()) {
            return Some(UNSCORED);
        }
        if self.samples_with_projector_adapter() {
            return Some(
                "this run samples from the trained model, and no server takes an adapter on the projector: remove \
                 --engine-url or --device auto, or --set train.lora.projector_rank=0",
            );
        }
        (self.rollout.reward == RewardSource::SelfCertainty).then_some(
            "rollout.reward = \"self_certainty\" needs the probabilities of all tokens, which no server gives: remove \
             --engine-url or --device auto, or choose another reward",
        )
    }

    /// Whether workers ever answer with a trained adapter on the projector.
    pub fn samples_with_projector_adapter(&self) -> bool {
        let relabels = self.teacher.votes() && self.teacher.every > 0;
        self.train.lora.projector_rank > 0 && (self.objective.kind.samples() || self.has_test() || relabels)
    }

    /// Whether the run evaluates its model on labelled questions.
    pub fn has_test(&self) -> bool {
        self.eval.enabled && !self.data.test.is_empty()
    }

    /// Whether workers may answer anything between the publication of this version and the next update.
    pub fn may_sample_version(&self, version: u64) -> bool {
        let rollout = &self.rollout;
        let samples_in_steps = self.objective.kind.samples() || rollout.blind_share > 0.0;
        let is_first_or_last = version == 0 || version >= self.run.steps;
        let evaluates = self.has_test() && version.is_multiple_of(self.eval.every);
        let begins_round = self.teacher_rounds().iter().any(|round| round.start == version);
        let checks_drift = crate::drift::DriftSchedule::from_config(self, usize::MAX).checks(version);
        samples_in_steps || is_first_or_last || evaluates || begins_round || checks_drift
    }

    /// The most tokens of any response that a worker generates.
    pub fn max_response_tokens(&self) -> u32 {
        let evaluated = if self.eval.enabled { self.eval_tokens() } else { 0 };
        self.rollout.max_new_tokens.max(self.teacher.max_new_tokens).max(evaluated)
    }

    /// Why `cluster.colocate` cannot work, if set.
    /// Workers must sample on vLLM with weights from files, and a GPU learner must be able to free its memory.
    pub fn uncolocated(&self, on_vllm: bool, learner_on_gpu: bool) -> Option<&'static str> {
        let reasons = [
            (
                !on_vllm,
                "--colocate needs vLLM servers (--engine-url, without --engine-nccl), because no other engine sleeps; \
                 or use --set cluster.colocate=false",
            ),
            (
                learner_on_gpu && !self.learner.uses_torch(),
                "--colocate on GPUs needs --set learner.backend=torch, because Quorum's own engine does not take turns",
            ),
        ];
        reasons.into_iter().find_map(|(holds, reason)| (holds && self.cluster.colocate).then_some(reason))
    }

    /// Whether questions with choices are scored instead of sampled for this task kind.
    pub fn scores(&self, kind: TaskKind) -> bool {
        if kind.grades() { self.eval.scores } else { kind == TaskKind::Teach && self.teacher.scores }
    }

    /// Whether the teacher's answers go through the pool stage before they are trained on.
    pub fn pools(&self) -> bool {
        self.teacher.scores || self.teacher.has_voters() || self.teacher.has_known_labels() || self.pool.is_on()
    }

    /// Whether responses of this task kind may continue with weights newer than their lease's, up to the version that
    /// their step trains.
    pub fn is_partial(&self, kind: crate::TaskKind) -> bool {
        self.rollout.partial && kind.is_of_step()
    }

    /// The number of prompts in this share of a step, rounded up.
    pub fn prompts_of_share(&self, share: f32) -> u32 {
        (share * self.rollout.prompts_per_step as f32).ceil() as u32
    }

    /// The number of replayed rows that join each step.
    pub fn replay_rows(&self) -> u32 {
        self.replay.count_rows(self.rollout.prompts_per_step)
    }

    /// Version of the policy that the groups of `step` are sampled from.
    pub fn sampled_by(&self, step: u64) -> u64 {
        let lag = if self.objective.kind.samples() { self.rollout.max_lag } else { 0 };
        step.saturating_sub(lag.into())
    }

    /// How Quorum's own engine hashes the versions of this run.
    pub fn policy_hash(&self) -> crate::digest::PolicyHash {
        crate::digest::PolicyHash { precision: self.train.precision, in_pieces: self.learner.hash_in_pieces }
    }

    /// Largest tolerated difference between a worker's and the learner's token log-prob, in nats.
    /// It is looser if workers sample with older weights.
    pub fn mismatch_bound(&self) -> f64 {
        let own = f64::from(self.learner.max_mismatch_nats);
        if self.sampled_by(u64::MAX) == u64::MAX { own } else { own.max(ANOTHER_MODEL) }
    }

    /// Whether the policy learns from the responses of its teacher.
    pub fn imitates(&self) -> bool {
        self.objective.kind == ObjectiveKind::Imitation
    }

    /// Returns a copy that is safe to publish. User commands and arguments are redacted, because they may hold keys.
    pub fn published(&self) -> Self {
        let mut c = self.clone();
        for command in [&mut c.rollout.reward_command, &mut c.vote.extract_command] {
            if !command.trim().is_empty() {
                "(a program)".clone_into(command);
            }
        }
        if !c.rollout.reward_kwargs.is_empty() {
            "(not shown)".clone_into(&mut c.rollout.reward_kwargs);
        }
        c
    }

    /// Maximum response length in evaluation, in tokens.
    pub fn eval_tokens(&self) -> u32 {
        if self.eval.max_new_tokens == 0 { self.rollout.max_new_tokens } else { self.eval.max_new_tokens }
    }
}
