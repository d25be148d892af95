//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::comparison::Judgement;
use crate::evaluate::{EvalMetrics, Evaluation, Gain, Graded};
use crate::inputs::RunInputs;
use crate::scores::Candidates;
use crate::teacher_answer::{Ballot, Response, TeacherAnswer};
use quorum_core::vote::VoteRecord;
use quorum_core::{Group, RunConfig, TaskKind};
use quorum_data::{Record, SkippedRow};
use quorum_model::{ModelError, Processor};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Renamed to [`crate::teacher_answer`].
pub mod lesson {
    pub use crate::teacher_answer::*;

    #[deprecated = "renamed to `TeacherAnswer`"]
    pub type Lesson = TeacherAnswer;
}

/// Renamed to [`crate::inputs`].
pub mod material {
    pub use crate::inputs::*;

    #[deprecated = "renamed to `RunInputs`"]
    pub type Material = RunInputs;
}

/// Renamed to [`crate::reward_program`].
pub mod payer {
    pub use crate::reward_program::*;

    #[deprecated = "renamed to `RewardProgram`"]
    pub type Payer = RewardProgram;
}

/// Renamed to [`crate::reward`].
pub mod pay {
    pub use crate::reward::*;

    use quorum_core::RunConfig;
    use quorum_core::vote::VoteRecord;

    quorum_core::renamed! {
        fn pay(config: &RunConfig, due: &Due<'_>) -> Vec<f32> = group_rewards;
        fn pay_teacher(config: &RunConfig, due: &Due<'_>) -> Vec<f32> = teacher_rewards;
        fn pays_nobody(config: &RunConfig, vote: &VoteRecord, rewards: &[f32]) -> bool = is_dropped;
    }
}

pub mod check {
    use crate::check::{Checked, Wrong, read_scores, reward_or_grade, validate, validate_stored, vote_again};
    use crate::inputs::RunInputs;
    use crate::scores::Candidates;
    use quorum_core::{Group, Task};
    use quorum_proto::v1::GroupMsg;

    quorum_core::renamed! {
        fn read(inputs: &RunInputs, task: Task, version: u64, group: &Group) -> Result<Vec<Option<String>>, Wrong>
            = validate;
        fn voted(inputs: &RunInputs, task: Task, group: Group, answers: Vec<Option<String>>)
            -> (Group, Vec<Option<String>>) = vote_again;
        fn settle(inputs: &RunInputs, task: Task, group: Group, answers: Vec<Option<String>>) -> Result<Checked, Wrong>
            = reward_or_grade;
        fn scored(inputs: &RunInputs, task: Task, candidates: &Candidates, group: Group, logprobs: &[f32])
            -> Result<Checked, Wrong> = read_scores;
        fn stored(inputs: &RunInputs, task: Task, message: GroupMsg) -> Result<(), Wrong> = validate_stored;
    }
}

pub mod evaluate {
    use crate::evaluate::{Evaluation, metrics_by_version};
    use serde_json::Value;
    use std::collections::BTreeMap;

    #[deprecated = "renamed to `EvalMetrics`"]
    pub type Figures = crate::evaluate::EvalMetrics;
    #[deprecated = "renamed to `QuestionResults`"]
    pub type Question = crate::evaluate::QuestionResults;
    quorum_core::renamed! {
        fn figures_by_version(all: &BTreeMap<u64, Evaluation>, questions: u32) -> BTreeMap<u64, Value>
            = metrics_by_version;
    }
}

pub mod forgetting {
    #[deprecated = "renamed to `ForgettingLevel`"]
    pub use crate::forgetting::ForgettingLevel as Level;
}

impl Evaluation {
    quorum_core::renamed! {
        fn asked(self: &Self) -> u32 = Self::answered_questions;
        fn figures(self: &Self, questions: u32) -> Option<EvalMetrics> = Self::metrics;
    }
}

impl TeacherAnswer {
    quorum_core::renamed! {
        fn pays(self: &Self) -> bool = Self::is_trained_on;
        fn of(vote: VoteRecord) -> Self = Self::from_vote;
    }
}

impl RunInputs {
    quorum_core::renamed! {
        fn lessons(self: &Self) -> BTreeMap<u64, u32> = Self::questions_by_teacher;
        fn set_aside(self: &Self) -> impl Iterator<Item = (&'static str, &SkippedRow)> = Self::skipped_rows;
        fn set_aside_by_kind(self: &Self) -> impl Iterator<Item = (&'static str, &'static str, u64)>
            = Self::skipped_by_kind;
        fn set_aside_counts(self: &Self) -> (u64, u64) = Self::skipped_counts;
        fn slab_bytes(self: &Self) -> u64 = Self::weights_bytes;
    }
}

impl crate::reward_program::RewardProgram {
    quorum_core::renamed! {
        fn pay(self: &Self, group: &Group, question: &str) -> impl Future<Output = Result<Vec<f32>, String>>
            = Self::rewards;
        fn of(config: &RunConfig, logs: &Path) -> Option<Self> = Self::from_config;
    }
}

impl crate::sample_only::SampleOnly {
    quorum_core::renamed! {
        fn purposes(self: Self) -> &'static [TaskKind] = Self::task_kinds;
    }
}

impl Ballot {
    quorum_core::renamed! {
        fn of(inputs: &RunInputs, record: &Record, raw_answers: impl IntoIterator<Item = (String, f32)>) -> Self
            = Self::from_answers;
        fn of_response(inputs: &RunInputs, record: &Record, text: &str) -> Self = Self::from_response;
        fn of_run(inputs: &RunInputs, record: &Record, greedy: Graded, sampled: Option<Graded>) -> Self
            = Self::from_run;
    }
}

impl<'a> crate::ballot::Proposals<'a> {
    quorum_core::renamed! {
        fn of(inputs: &RunInputs, ballots: impl Iterator<Item = (&'a Record, &'a Ballot)>) -> Self = Self::from_ballots;
    }
}

impl crate::comparison::Tally {
    quorum_core::renamed! {
        fn of(rows: usize, differing: usize, sample: impl IntoIterator<Item = Judgement>) -> Self = Self::from_sample;
    }
}

impl crate::outcome::Level {
    quorum_core::renamed! {
        fn of(gain: Gain) -> Self = Self::from_gain;
    }
}

impl crate::reader::Reader {
    quorum_core::renamed! {
        fn of(config: &RunConfig, logs: &Path) -> Option<Self> = Self::from_config;
    }
}

impl crate::scores::Scores {
    quorum_core::renamed! {
        fn of(candidates: &Candidates, logprobs: &[f32]) -> Option<Self> = Self::from_logprobs;
    }
}

impl Candidates {
    quorum_core::renamed! {
        fn of_captions(lists: &[Vec<String>], lettered: bool, template: &str, processor: &Processor)
            -> Result<Self, ModelError> = Self::from_captions;
    }
}

impl crate::speller::Speller {
    quorum_core::renamed! {
        fn of(responses: &[(&Response, Vec<String>)], processor: &Processor) -> Self = Self::infer;
    }
}

impl crate::teacher::Votes {
    quorum_core::renamed! {
        fn of(self: &Self, step: u64, row: u64) -> Option<Arc<TeacherAnswer>> = Self::get;
    }
}
