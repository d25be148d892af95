//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::LearnerError;
use crate::transport::WorldRank;
use std::collections::HashMap;
use std::time::Duration;

pub mod collective {
    #[deprecated = "renamed to `Timeout`"]
    pub type Patience = crate::collective::Timeout;
}

pub mod transport {
    #[deprecated = "renamed to `TransportChoice`"]
    pub use crate::transport::TransportChoice as Wanted;
}

impl crate::Options {
    quorum_core::renamed! {
        fn group_patience(self: &Self) -> Duration = Self::group_timeout;
        fn place(self: &Self) -> Result<WorldRank, LearnerError> = Self::world_rank;
    }
}

impl crate::metrics::StepRecord {
    quorum_core::renamed! {
        fn figures(self: &Self) -> HashMap<String, f64> = Self::metrics;
    }
}

impl crate::metrics::Timer {
    quorum_core::renamed! {
        fn figures(self: &Self) -> HashMap<String, f64> = Self::metrics;
    }
}
