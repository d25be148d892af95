//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::LearnerError;
use crate::batch::{Batch, TrainPack};
use crate::losses::PackLosses;
use crate::transport::WorldRank;
use quorum_core::config::ObjectiveSection;
use quorum_engine::PackScores;
use std::collections::HashMap;
use std::time::Duration;

pub mod collective {
    #[deprecated = "renamed to `Timeout`"]
    pub type Patience = crate::collective::Timeout;
}

pub mod mismatch {
    use crate::batch::TrainPack;
    use crate::mismatch::largest_difference;

    quorum_core::renamed! {
        fn of_pack(pack: &TrainPack, ours: &[Vec<f32>]) -> Option<f64> = largest_difference;
    }
}

pub mod passes {
    use crate::batch::Sequence;
    use crate::passes::assign_passes;
    use quorum_core::config::RunConfig;

    quorum_core::renamed! {
        fn of_item(sequences: &[Sequence], config: &RunConfig) -> Vec<u32> = assign_passes;
    }
}

pub mod reference {
    use crate::batch::Packs;
    use crate::objective::LogProbs;
    use crate::reference::{Reader, score_step};
    use quorum_engine::{Engine, EngineError, PolicyDist};

    quorum_core::renamed! {
        fn of_step(engine: &Engine, weights: &[f32], step: &Packs, reader: Reader, policy: &PolicyDist)
            -> Result<LogProbs, EngineError> = score_step;
    }
}

pub mod transport {
    #[deprecated = "renamed to `TransportChoice`"]
    pub use crate::transport::TransportChoice as Wanted;
}

impl crate::Options {
    quorum_core::renamed! {
        fn group_patience(self: &Self) -> Duration = Self::group_timeout;
        fn of_local_rank(self: Self, local: u32) -> Self = Self::with_local_rank;
        fn place(self: &Self) -> Result<WorldRank, LearnerError> = Self::world_rank;
    }
}

impl crate::metrics::StepRecord {
    quorum_core::renamed! {
        fn figures(self: &Self) -> HashMap<String, f64> = Self::metrics;
        fn of(batch: &Batch, rate: f32, reference: bool, lag: u64) -> Self = Self::new;
    }
}

impl crate::metrics::Timer {
    quorum_core::renamed! {
        fn figures(self: &Self) -> HashMap<String, f64> = Self::metrics;
    }
}

impl crate::losses::BatchLosses {
    #[deprecated = "renamed to `sum`"]
    pub fn of<'a>(packs: impl IntoIterator<Item = &'a PackLosses>) -> Self {
        Self::sum(packs)
    }
}

impl crate::mismatch::Spread {
    quorum_core::renamed! {
        fn of_pack(pack: &TrainPack, ours: &[Vec<f32>]) -> Self = Self::from_pack;
    }
}

impl crate::objective::Rule {
    quorum_core::renamed! {
        fn of(section: &ObjectiveSection) -> Self = Self::from_config;
    }
}

impl crate::objective::GradientBatch<'_> {
    /// Returns an empty gradient where [`Self::try_gradient`] returns an error.
    #[deprecated = "renamed to `try_gradient`"]
    pub fn gradient(&self, i: usize, scores: &PackScores) -> Vec<Vec<f32>> {
        self.try_gradient(i, scores).unwrap_or_default()
    }
}

impl WorldRank {
    quorum_core::renamed! {
        fn of(rank: Option<u32>, world: Option<u32>, environment: impl Fn(&str) -> Option<String>)
            -> Result<Self, LearnerError> = Self::resolve;
    }
}
