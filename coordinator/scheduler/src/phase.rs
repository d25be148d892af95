//! The phases of a run. The next phase is a function of the committed steps and the finished evaluations.

use quorum_core::drift::DriftSchedule;
use quorum_core::{Task, TaskKind, footprint};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The settings that the state machine needs.
#[derive(Debug, Clone, PartialEq)]
pub struct Terms {
    pub steps: u64,
    /// Ranks of the learner; at least 1.
    pub ranks: u32,
    /// Prompts leased per step; 0 when batches come from the data itself (SFT).
    pub leased_slots: u32,
    /// Steps by which sampling may run ahead of training.
    pub max_lag: u64,
    /// Maximum extra prompts per step, to replace groups without a reward signal.
    pub refill: u32,
    /// Number of prompts at the start of each step that are also sampled without their images.
    pub blind: u32,
    pub drift: DriftSchedule,
    /// The rows of each check for drift. The run's state sets it once the start model has voted.
    pub clear_anchors: u32,
    /// Number of questions that the start model answers freely before any choices are scored.
    pub spelled: u32,
    /// Questions per evaluation; 0 = no evaluation.
    pub questions: u32,
    /// Evaluate also every this many steps; 0 = never.
    pub eval_every: u64,
    /// Number of questions that the teacher answers, by teacher version.
    pub teacher_questions: BTreeMap<u64, u32>,
    pub lease_seconds: f64,
    pub heartbeat_seconds: f64,
    pub join_seconds: f64,
    pub step_seconds: f64,
}

/// Number of failures after which a prompt is quarantined. With several workers, they must come from different ones.
pub const FAILURES_TO_QUARANTINE: usize = 2;
/// Missed heartbeats after which a member is lost.
pub const MISSED_HEARTBEATS: f64 = 5.0;

impl Terms {
    /// Whether the policy of `version` is evaluated.
    pub fn evaluates(&self, version: u64) -> bool {
        let is_periodic = self.eval_every > 0 && version.is_multiple_of(self.eval_every);
        self.questions > 0 && (version == 0 || version == self.steps || is_periodic)
    }

    /// Total number of questions for teacher versions after `committed`.
    pub fn questions_for_teachers(&self, committed: u64) -> u64 {
        self.teacher_questions.range(committed + 1..).map(|(_, questions)| u64::from(*questions)).sum()
    }

    /// Returns the next phase, given `committed` finished steps and the finished per-version phases in `answered`.
    pub fn phase(&self, committed: u64, answered: &BTreeSet<Phase>) -> Phase {
        let evaluate = Phase::Evaluate { version: committed };
        let check = Phase::CheckDrift { version: committed };
        let teach = Phase::Teach { version: committed };
        if committed == 0 && self.spelled > 0 && !answered.contains(&Phase::Spell) {
            Phase::Spell
        } else if self.evaluates(committed) && !answered.contains(&evaluate) {
            evaluate
        } else if self.drift.checks(committed) && !answered.contains(&check) {
            check
        } else if self.teacher_questions.contains_key(&committed) && !answered.contains(&teach) {
            teach
        } else if committed < self.steps {
            Phase::Sample { step: committed }
        } else {
            Phase::Complete
        }
    }

    /// The policy version that samples a task.
    pub fn version(&self, task: Task) -> u64 {
        if task.purpose.is_of_step() { task.step.saturating_sub(self.max_lag) } else { task.step }
    }

    /// Number of versions that the store keeps.
    pub(super) fn versions_kept(&self) -> usize {
        footprint::versions(u32::try_from(self.max_lag).unwrap_or(u32::MAX))
    }

    /// Tasks of later steps that may be sampled during `phase`. Stops at the first step that needs new teacher answers.
    pub(super) fn tasks_ahead(&self, phase: Phase) -> Vec<Task> {
        let (open_step, first_ahead) = match phase {
            Phase::Evaluate { version } | Phase::CheckDrift { version } => (version, version),
            Phase::Sample { step } | Phase::Train { step } => (step, step + 1),
            Phase::Spell | Phase::Teach { .. } | Phase::Answer | Phase::Complete => return Vec::new(),
        };
        if self.max_lag == 0 {
            return Vec::new();
        }

        let end = (open_step + self.max_lag + 1).min(self.steps);
        let steps = (first_ahead..end).take_while(|step| !self.teacher_questions.contains_key(step));
        steps.flat_map(|step| self.tasks(Phase::Sample { step })).collect()
    }

    /// The tasks of a phase in canonical order.
    pub fn tasks(&self, phase: Phase) -> Vec<Task> {
        match phase {
            Phase::Sample { step } => {
                let train = enumerate_tasks(TaskKind::Train, step, self.leased_slots);
                let blind = enumerate_tasks(TaskKind::Blind, step, self.blind);
                train.chain(blind).collect()
            }
            Phase::Evaluate { version } => {
                let kinds = TaskKind::EVALUATION.into_iter();
                kinds.flat_map(|kind| enumerate_tasks(kind, version, self.questions)).collect()
            }
            Phase::Teach { version } => {
                let questions = self.teacher_questions.get(&version).copied().unwrap_or(0);
                enumerate_tasks(TaskKind::Teach, version, questions).collect()
            }
            Phase::CheckDrift { version: 0 } => enumerate_tasks(TaskKind::AnchorVote, 0, self.drift.rows).collect(),
            Phase::CheckDrift { version } => {
                enumerate_tasks(TaskKind::AnchorGreedy, version, self.clear_anchors).collect()
            }
            Phase::Spell => enumerate_tasks(TaskKind::Spell, 0, self.spelled).collect(),
            Phase::Train { .. } | Phase::Answer | Phase::Complete => Vec::new(),
        }
    }
}

/// The first `count` tasks of one kind in a step.
fn enumerate_tasks(kind: TaskKind, step: u64, count: u32) -> impl Iterator<Item = Task> {
    (0..count).map(move |slot| Task { purpose: kind, step, slot })
}

/// What the run is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Workers answer held-out questions with this version.
    Evaluate { version: u64 },
    /// Workers answer the upcoming training questions with this version as the teacher.
    Teach { version: u64 },
    /// Workers sample the groups of this step.
    Sample { step: u64 },
    /// The batch of this step is complete; the learner works on it.
    Train { step: u64 },
    /// All steps are committed and all evaluations done.
    Complete,
    /// The only phase of a sample-only run: workers answer all of its prompts with version 0.
    Answer,
    /// Precedes all other phases: the start model answers a few questions freely, to show how it spells choices.
    Spell,
    /// The start model votes on the anchors, or a later version answers the clear ones greedily.
    CheckDrift { version: u64 },
}

impl Phase {
    /// The open step, or the version that is answering; `None` once the run is complete.
    pub fn number(self) -> Option<u64> {
        match self {
            Phase::Evaluate { version } | Phase::Teach { version } | Phase::CheckDrift { version } => Some(version),
            Phase::Sample { step } | Phase::Train { step } => Some(step),
            Phase::Spell | Phase::Answer => Some(0),
            Phase::Complete => None,
        }
    }

    /// The phase's machine-readable name, with its version or its step (counted from 1).
    pub fn name_and_number(self) -> (&'static str, Option<(&'static str, u64)>) {
        match self {
            Phase::Evaluate { version } => ("evaluate", Some(("version", version))),
            Phase::Teach { version } => ("teach", Some(("version", version))),
            Phase::Sample { step } => ("sample", Some(("step", step + 1))),
            Phase::Train { step } => ("train", Some(("step", step + 1))),
            Phase::CheckDrift { version } => ("check_drift", Some(("version", version))),
            Phase::Spell => ("spell", None),
            Phase::Answer => ("answer", None),
            Phase::Complete => ("complete", None),
        }
    }

    /// Whether the phase's questions belong to no step, so that each answer counts on its own.
    pub fn asks(self) -> bool {
        match self {
            Phase::Spell | Phase::Evaluate { .. } | Phase::Teach { .. } | Phase::CheckDrift { .. } | Phase::Answer => {
                true
            }
            Phase::Sample { .. } | Phase::Train { .. } | Phase::Complete => false,
        }
    }

    /// Describes the phase for messages and `/status`.
    pub fn describe(self) -> String {
        match self {
            Phase::Evaluate { version } => format!("evaluating {}", model_after(version)),
            Phase::Teach { version } => format!("labelling with {}", model_after(version)),
            Phase::Sample { step } => format!("sampling step {}", step + 1),
            Phase::Train { step } => format!("training step {}", step + 1),
            Phase::CheckDrift { version: 0 } => "finding the start model's clear answers".into(),
            Phase::CheckDrift { version } => format!("checking {} for drift", model_after(version)),
            Phase::Spell => "checking the model's answer format".into(),
            Phase::Answer => "answering".into(),
            Phase::Complete => "complete".into(),
        }
    }
}

/// The model after this many steps, as messages name it.
pub fn model_after(steps: u64) -> String {
    if steps == 0 { "the start model".into() } else { format!("the model of step {steps}") }
}

/// State recovered from the ledger when a coordinator starts.
#[derive(Debug, Clone, Default)]
pub struct Recovered {
    /// Digest of every known version, including version 0 once it was published.
    pub digests: BTreeMap<u64, String>,
    /// Steps committed.
    pub committed: u64,
    /// Tasks that are durable: groups, evaluation answers and quarantined prompts.
    pub done: HashSet<Task>,
    /// Fencing epoch of this coordinator.
    pub epoch: u64,
    /// As [`Terms::clear_anchors`].
    pub clear_anchors: u32,
}
