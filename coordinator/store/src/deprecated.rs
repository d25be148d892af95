//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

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
