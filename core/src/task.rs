//! Tasks and their kinds. All kind-specific behaviour is defined here, so that callers need not match on the kind.

use crate::config::{AugmentationSection, RunConfig};
use crate::drift::list_start_votes;
use crate::types::Sampling;
use crate::vote::Truncated;
use serde::{Deserialize, Serialize};

/// The kind of a task. It is part of every random key, so that evaluation never replays training samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskKind {
    /// A group of a training step.
    Train,
    /// Held-out evaluation, one deterministic answer per question.
    EvalGreedy,
    /// Held-out evaluation, sampled answers at `eval.temperature`.
    EvalSampled,
    /// Held-out evaluation, sampled answers at `eval.cool_temperature`.
    EvalCool,
    /// A training question that the teacher votes on. The teacher is the current policy with the `[teacher]` settings.
    Teach,
    /// A training question with its images replaced by grey ones, to see what the policy answers without them.
    /// Not rewarded or trained on.
    Blind,
    /// A question with choices that the start model answers freely, to show how it spells an answer.
    /// Not rewarded or trained on.
    Spell,
    /// An anchor that the start model votes on, for the check for drift.
    AnchorVote,
    /// An anchor with a clear majority that the policy answers greedily, for the check for drift.
    AnchorGreedy,
}

/// One unit of leased work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Task {
    pub purpose: TaskKind,
    /// Training step, or the version under evaluation.
    pub step: u64,
    /// The index of the prompt in its step.
    pub slot: u32,
}

impl TaskKind {
    /// Every kind, in the order of their keys.
    pub const ALL: [Self; 9] = [
        Self::Train,
        Self::EvalGreedy,
        Self::EvalSampled,
        Self::EvalCool,
        Self::Teach,
        Self::Blind,
        Self::Spell,
        Self::AnchorVote,
        Self::AnchorGreedy,
    ];
    /// The kinds that an evaluation runs for every question.
    pub const EVALUATION: [Self; 3] = [Self::EvalGreedy, Self::EvalSampled, Self::EvalCool];

    /// Whether the task belongs to the check for drift.
    pub fn checks_drift(self) -> bool {
        matches!(self, Self::AnchorVote | Self::AnchorGreedy)
    }

    /// The kind's number in random keys, which must never change. The wire value is one higher.
    pub fn key(self) -> u8 {
        match self {
            Self::Train => 0,
            Self::EvalGreedy => 1,
            Self::EvalSampled => 2,
            Self::EvalCool => 3,
            Self::Teach => 4,
            Self::Blind => 5,
            Self::Spell => 7,
            Self::AnchorVote => 8,
            Self::AnchorGreedy => 9,
        }
    }

    /// The kind's name in the ledger and in files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Train => "train",
            Self::EvalGreedy => "greedy",
            Self::EvalSampled => "sampled",
            Self::EvalCool => "cool",
            Self::Teach => "teach",
            Self::Blind => "blind",
            Self::Spell => "spell",
            Self::AnchorVote => "anchor_vote",
            Self::AnchorGreedy => "anchor_greedy",
        }
    }

    /// Parses a kind from its name in the ledger.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether groups of this kind are trained on.
    pub fn trains(self) -> bool {
        match self {
            Self::Train => true,
            Self::EvalGreedy
            | Self::EvalSampled
            | Self::EvalCool
            | Self::Teach
            | Self::Blind
            | Self::Spell
            | Self::AnchorVote
            | Self::AnchorGreedy => false,
        }
    }

    /// Whether the task belongs to a step, which waits for it.
    /// `rollout.max_lag` lets older weights sample such tasks ahead of training.
    pub fn is_of_step(self) -> bool {
        match self {
            Self::Train | Self::Blind => true,
            Self::EvalGreedy | Self::EvalSampled | Self::EvalCool | Self::Teach | Self::Spell => false,
            Self::AnchorVote | Self::AnchorGreedy => false,
        }
    }

    /// Whether the task takes held-out questions and grades the answers against labels.
    /// Other kinds take training questions.
    pub fn grades(self) -> bool {
        match self {
            Self::EvalGreedy | Self::EvalSampled | Self::EvalCool => true,
            Self::Train | Self::Teach | Self::Blind | Self::Spell => false,
            Self::AnchorVote | Self::AnchorGreedy => false,
        }
    }

    /// The kind whose sampling settings apply.
    /// Self-training has no rollout settings, so it samples anchors with the teacher's.
    fn settings_kind(self, config: &RunConfig) -> Self {
        match self {
            Self::AnchorVote if config.imitates() => Self::Teach,
            _ => self,
        }
    }

    /// (sample index, augmentation index) of every response to a prompt.
    pub fn samples(self, config: &RunConfig) -> Vec<(u32, u32)> {
        let is_teacher = self.settings_kind(config) == Self::Teach;
        let views = if is_teacher { config.teacher.views } else { config.view.count };
        match self {
            Self::Train | Self::Blind | Self::Teach => {
                let samples = if is_teacher { config.teacher.samples } else { config.rollout.group_size };
                (0..samples).map(|i| (i, i % views.max(1))).collect()
            }
            Self::AnchorVote => list_start_votes(views),
            Self::EvalGreedy | Self::Spell | Self::AnchorGreedy => vec![(0, 0)],
            Self::EvalSampled | Self::EvalCool => (0..config.eval.samples).map(|i| (i, 0)).collect(),
        }
    }

    /// How responses are sampled.
    pub fn sampling(self, config: &RunConfig) -> Sampling {
        let rollout = &config.rollout;
        let eval = &config.eval;
        let plain = |temperature| Sampling { temperature, top_p: 1.0, top_k: 0, max_new_tokens: config.eval_tokens() };
        match self.settings_kind(config) {
            Self::Train | Self::Blind | Self::AnchorVote => Sampling {
                temperature: rollout.temperature,
                top_p: rollout.top_p,
                top_k: rollout.top_k,
                max_new_tokens: rollout.max_new_tokens,
            },
            Self::EvalGreedy | Self::Spell => plain(0.0),
            Self::EvalSampled => plain(eval.temperature),
            Self::EvalCool => plain(eval.cool_temperature),
            Self::AnchorGreedy => Sampling { max_new_tokens: rollout.max_new_tokens, ..plain(0.0) },
            Self::Teach => Sampling { max_new_tokens: rollout.max_new_tokens, ..plain(config.teacher.temperature) },
        }
    }

    /// How truncated responses are treated. `rollout.truncated` does not apply to evaluation.
    pub fn truncated(self, config: &RunConfig) -> Truncated {
        if self.grades() { Truncated::AsVoted } else { config.rollout.truncated }
    }

    /// The augmentation settings for this kind at `step`, scaled by the ramp or the teacher's strength.
    pub fn augmentation(self, config: &RunConfig, step: u64) -> AugmentationSection {
        let AugmentationSection { shift, rotate, scale, contrast, ramp_steps, .. } = config.view;
        let strength = match self.settings_kind(config) {
            Self::Teach => config.teacher.view_strength,
            Self::Train if step < ramp_steps => (step + 1) as f32 / ramp_steps as f32,
            Self::Train | Self::Blind | Self::Spell => 1.0,
            Self::EvalGreedy | Self::EvalSampled | Self::EvalCool | Self::AnchorVote | Self::AnchorGreedy => 1.0,
        };
        AugmentationSection {
            shift: shift * strength,
            rotate: rotate * strength,
            scale: scale * strength,
            contrast: contrast * strength,
            ..config.view
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_names_are_told_apart() {
        assert_eq!(TaskKind::ALL.map(TaskKind::key), [0, 1, 2, 3, 4, 5, 7, 8, 9]);
        for kind in TaskKind::ALL {
            assert_eq!(TaskKind::named(kind.name()), Some(kind));
        }
    }

    #[test]
    fn views_grow_over_their_ramp() {
        let mut config = RunConfig::default();
        config.view.rotate = 12.0;
        config.view.ramp_steps = 4;
        config.teacher.view_strength = 0.5;
        let turned = |kind: TaskKind, step| kind.augmentation(&config, step).rotate;
        assert_eq!([0, 1, 3, 4, 90].map(|step| turned(TaskKind::Train, step)), [3.0, 6.0, 12.0, 12.0, 12.0]);
        assert_eq!((turned(TaskKind::Teach, 0), turned(TaskKind::EvalGreedy, 0)), (6.0, 12.0));
    }
}
