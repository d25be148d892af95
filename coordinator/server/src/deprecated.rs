//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::weights::broadcast::{Broadcasts, RoundOutcome};

pub mod broadcast {
    #[deprecated = "renamed to `RoundOutcome`"]
    pub type Verdict = super::RoundOutcome;
}

pub mod launcher {
    #[deprecated = "renamed to `LaunchSpec`"]
    pub type Wanted = crate::launcher::LaunchSpec;
}

pub mod trace {
    #[deprecated = "renamed to `TraceOptions`"]
    pub type Wanted = crate::trace::TraceOptions;
}

pub mod weights {
    #[deprecated = "renamed to `stored`"]
    pub use crate::weights::stored as kept;
}

impl Broadcasts {
    quorum_core::renamed! {
        fn tell(self: &Self, id: &str, fabric: &str, version: u64, failure: String) -> Option<RoundOutcome> = Self::report;
    }
}

impl crate::weights::WeightStore {
    quorum_core::renamed! {
        fn lacks_room(self: &Self, what: String) = Self::report_disk_full;
    }
}

impl crate::launcher::Devices {
    quorum_core::renamed! {
        fn of_worker(self: &Self, n: usize, i: usize) -> Vec<String> = Self::for_worker;
        fn of_learner(self: &Self, ranks: u32) -> &[String] = Self::for_learner;
    }
}

impl crate::trace::TraceOptions {
    quorum_core::renamed! {
        fn of(file: bool, otlp: Option<&str>) -> anyhow::Result<Self> = Self::new;
    }
}

impl crate::weights::fanout::Item {
    quorum_core::renamed! {
        fn of(frozen: bool, version: u64) -> Self = Self::new;
    }
}
