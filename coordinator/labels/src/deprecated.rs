//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::evaluate::{EvalMetrics, Evaluation};
use quorum_core::{Group, TaskKind};
use quorum_data::SkippedRow;
use std::collections::BTreeMap;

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

pub mod evaluate {
    use crate::evaluate::{Evaluation, metrics_by_version};
    use serde_json::Value;
    use std::collections::BTreeMap;

    #[deprecated = "renamed to `EvalMetrics`"]
    pub type Figures = crate::evaluate::EvalMetrics;
    quorum_core::renamed! {
        fn figures_by_version(all: &BTreeMap<u64, Evaluation>, questions: u32) -> BTreeMap<u64, Value> = metrics_by_version;
    }
}

impl Evaluation {
    quorum_core::renamed! {
        fn asked(self: &Self) -> u32 = Self::answered_questions;
        fn figures(self: &Self, questions: u32) -> Option<EvalMetrics> = Self::metrics;
    }
}

impl crate::teacher_answer::TeacherAnswer {
    quorum_core::renamed! {
        fn pays(self: &Self) -> bool = Self::is_trained_on;
    }
}

impl crate::inputs::RunInputs {
    quorum_core::renamed! {
        fn lessons(self: &Self) -> BTreeMap<u64, u32> = Self::questions_by_teacher;
        fn set_aside(self: &Self) -> impl Iterator<Item = (&'static str, &SkippedRow)> = Self::skipped_rows;
        fn set_aside_by_kind(self: &Self) -> impl Iterator<Item = (&'static str, &'static str, u64)> = Self::skipped_by_kind;
        fn set_aside_counts(self: &Self) -> (u64, u64) = Self::skipped_counts;
        fn slab_bytes(self: &Self) -> u64 = Self::weights_bytes;
    }
}

impl crate::reward_program::RewardProgram {
    quorum_core::renamed! {
        fn pay(self: &Self, group: &Group, question: &str) -> impl Future<Output = Result<Vec<f32>, String>> = Self::rewards;
    }
}

impl crate::sample_only::SampleOnly {
    quorum_core::renamed! {
        fn purposes(self: Self) -> &'static [TaskKind] = Self::task_kinds;
    }
}
