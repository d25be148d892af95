//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use quorum_labels::outcome::Outcome;

pub mod record {
    /// Renamed to [`crate::record::skipped`].
    pub mod aside {
        pub use crate::record::skipped::*;

        #[deprecated = "renamed to `Skipped`"]
        pub type Aside = Skipped;
        #[deprecated = "renamed to `SkippedReport`"]
        pub type AsideReport = SkippedReport;
    }
}

pub mod mirror {
    use crate::mirror::{Bucket, MirrorError, configured_bucket};

    quorum_core::renamed! {
        fn wanted(text: &str) -> Result<Option<Bucket>, MirrorError> = configured_bucket;
    }
}

pub mod skipped {
    use crate::record::skipped::{Skipped, describe_row};
    use quorum_core::task::TaskKind;
    use quorum_labels::inputs::RunInputs;

    quorum_core::renamed! {
        fn of_row(inputs: &RunInputs, kind: TaskKind, step: u64, row: u64, reasons: &[String]) -> Skipped
            = describe_row;
    }
}

pub mod step_metrics {
    use crate::record::step_metrics::{Responses, measure_groups};
    use quorum_core::group::Group;
    use std::collections::BTreeMap;

    quorum_core::renamed! {
        fn of_groups(groups: &[Group], from: Responses) -> BTreeMap<String, f64> = measure_groups;
    }
}

impl crate::record::step_metrics::Responses {
    quorum_core::renamed! {
        fn of(config: &quorum_core::RunConfig) -> Self = Self::from_config;
    }
}

impl crate::rundir::compared::Comparisons {
    quorum_core::renamed! {
        fn of_weights(self: &Self, weights_sha256: &str) -> Vec<Outcome> = Self::find_outcomes;
    }
}
