//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

/// Renamed to [`crate::capacity`].
pub mod room {
    pub use crate::capacity::*;

    #[deprecated = "renamed to `Capacity`"]
    pub type Room = Capacity;
}

pub mod relay {
    #[deprecated = "renamed to `RelayCache`"]
    pub type Shelf = crate::relay::RelayCache;
}

pub mod sampler {
    #[deprecated = "renamed to `SampleRequest`"]
    pub type Asked<'a> = crate::sampler::SampleRequest<'a>;
}

impl crate::relay::RelayCache {
    quorum_core::renamed! {
        fn patience(self: &Self) -> std::time::Duration = Self::timeout;
    }
}
