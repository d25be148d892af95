//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::sampler::WeightsCopy;
use quorum_cluster::member::{ClientError, Session};
use std::path::Path;
use std::sync::Arc;

/// Renamed to [`crate::capacity`].
pub mod room {
    pub use crate::capacity::*;

    #[deprecated = "renamed to `Capacity`"]
    pub type Room = Capacity;
}

pub mod metrics {
    quorum_core::renamed! {
        fn of_worker(name: &str) = crate::metrics::register_worker;
    }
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

impl crate::images::Images {
    #[deprecated = "renamed to `fetch`"]
    pub async fn of_prompt(
        &mut self,
        session: &Session,
        hashes: &[String],
    ) -> Result<Result<Vec<Arc<[u8]>>, ClientError>, ClientError> {
        self.fetch(session, hashes).await
    }
}

impl crate::sampler::Copies {
    #[deprecated = "renamed to `get_or_write`"]
    pub fn of(
        &self,
        digest: &str,
        write: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<Arc<WeightsCopy>> {
        self.get_or_write(digest, write)
    }
}
