//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::config::{AugmentationSection, ObjectiveKind, RunConfig};
use crate::vote::VoteRecord;
use std::ops::Range;

/// Defines `fn old(arguments) -> Result = new;` as a deprecated function or method that calls `new`.
#[doc(hidden)]
#[macro_export]
macro_rules! renamed {
    ($(fn $old:ident($($argument:ident: $type:ty),*) $(-> $result:ty)? = $new:path;)*) => {$(
        #[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub fn $old($($argument: $type),*) $(-> $result)? {
            $new($($argument),*)
        }
    )*};
}

/// Renamed to [`crate::task`].
pub mod purpose {
    pub use crate::task::*;

    #[deprecated = "renamed to `TaskKind`"]
    pub use crate::task::TaskKind as Purpose;
}

/// Renamed to [`crate::health`].
pub mod verdict {
    pub use crate::health::*;

    #[deprecated = "renamed to `Health`"]
    pub type Verdict = Health;
    renamed! {
        fn verdict(points: &[Point], probes: &[Probe], config: &crate::RunConfig) -> Health = assess;
    }
}

/// Renamed to [`crate::text`].
pub mod words {
    pub use crate::text::*;
}

pub mod anchor {
    #[deprecated = "renamed to `Retention`"]
    pub type Kept = crate::anchor::Retention;
}

pub mod config {
    #[deprecated = "renamed to `AugmentationSection`"]
    pub type ViewSection = crate::config::AugmentationSection;
    renamed! {
        fn said_of(recipe: &str) -> String = crate::config::preset_message;
    }
}

pub mod digest {
    renamed! {
        fn slab_digest(params: &[f32]) -> String = crate::digest::params_digest;
    }
}

pub mod footprint {
    #[deprecated = "renamed to `LARGE_PARAMS`"]
    pub const LARGE_SLAB: usize = crate::footprint::LARGE_PARAMS;
    #[deprecated = "renamed to `GPU_LARGE_PARAMS`"]
    pub const GPU_LARGE_SLAB: usize = crate::footprint::GPU_LARGE_PARAMS;
    #[deprecated = "renamed to `GPU_PIECE`"]
    pub const GPU_STRETCH: usize = crate::footprint::GPU_PIECE;
}

pub mod fusion {
    #[deprecated = "renamed to `Ballots`"]
    pub type Row = crate::fusion::Ballots;
}

pub mod judge {
    renamed! {
        fn asked(rule: &crate::config::JudgeSection, question: &str, response: &str) -> String = crate::judge::prompt;
    }
}

pub mod seed {
    renamed! {
        fn views_of_step(run_seed: u64, step: u64) -> u64 = crate::seed::augmentation_seed;
    }
}

impl RunConfig {
    renamed! {
        fn lessons(self: &Self) -> Vec<Range<u64>> = Self::teacher_rounds;
        fn pays_by_own_vote(self: &Self) -> bool = Self::rewards_by_own_vote;
    }
}

impl ObjectiveKind {
    renamed! {
        fn is_paid(self: Self) -> bool = Self::uses_rewards;
    }
}

impl crate::anchor::Anchors {
    renamed! {
        fn of(config: &RunConfig, questions: usize) -> Self = Self::from_config;
        fn of_step(self: Self, step: u64) -> u32 = Self::count_in_step;
        fn of_run(self: Self, steps: u64) -> u64 = Self::count_in_run;
        fn in_slot(self: Self, step: u64, index: u32) -> Option<usize> = Self::at_index;
    }
}

impl crate::TaskKind {
    renamed! {
        fn views(self: Self, config: &RunConfig, step: u64) -> AugmentationSection = Self::augmentation;
    }
}

impl crate::vote::Outcome {
    renamed! {
        fn pays(self: Self) -> bool = Self::has_winner;
    }
}

impl crate::anchor::Retention {
    #[deprecated = "renamed to `from_votes`"]
    pub fn of<'a>(votes: impl IntoIterator<Item = (&'a VoteRecord, &'a VoteRecord)>) -> Self {
        Self::from_votes(votes)
    }
}

impl crate::answer::Choices {
    renamed! {
        fn of_synonyms(lists: &[Vec<String>]) -> Self = Self::from_synonyms;
    }
}

impl crate::answer::options::Readings {
    renamed! {
        fn of(label: &str, options: &[String]) -> Self = Self::new;
    }
}

impl crate::health::Point {
    renamed! {
        fn of(metrics: &serde_json::Value) -> Self = Self::from_metrics;
    }
}

impl crate::health::rollback::Rollbacks {
    renamed! {
        fn of(points: &[crate::health::Point]) -> Self = Self::from_points;
    }
}

impl crate::pool::Similarity {
    renamed! {
        fn of(features: &[Option<&crate::pool::Features>]) -> Self = Self::new;
    }
}

impl crate::seed::Stream {
    renamed! {
        fn of_sample(key: &crate::SampleKey) -> Self = Self::for_sample;
    }
}

impl crate::spelling::Fit {
    renamed! {
        fn of(responses: &[(&str, Vec<String>)]) -> Self = Self::measure;
    }
}
