//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::{Entry, Family, Layout, ModelConfig, ModelError, Partition, Projection, SaveDtype};
use quorum_core::config::TrainSection;
use std::path::Path;
use std::sync::Arc;

pub mod weights {
    use crate::{Layout, ModelError, load_buffers, save_buffers};
    use std::path::Path;

    quorum_core::renamed! {
        fn load_slabs(path: &Path, layout: &Layout, prefixes: &[&str]) -> Result<Vec<Vec<f32>>, ModelError> = load_buffers;
        fn save_slabs(path: &Path, layout: &Layout, buffers: &[(&str, &[f32])]) -> Result<(), ModelError> = save_buffers;
    }
}

impl crate::StoredWeights {
    quorum_core::renamed! {
        fn place_of(self: &Self, entry: &Entry) -> Option<(&Path, usize, SaveDtype)> = Self::location_of;
        fn of_shards(dir: &Path, stem: &str, layout: &Layout) -> Result<Self, ModelError> = Self::open_shards;
    }
}

impl Family {
    quorum_core::renamed! {
        fn of(model_type: &str) -> Option<&'static Self> = Self::find;
    }
}

impl Layout {
    quorum_core::renamed! {
        fn of(config: &ModelConfig) -> Self = Self::from_config;
    }
}

impl Partition {
    quorum_core::renamed! {
        fn of(config: &ModelConfig, layout: &Arc<Layout>, train: &TrainSection) -> Result<Self, ModelError>
            = Self::from_config;
    }
}

impl<'a> Projection<'a> {
    quorum_core::renamed! {
        fn of(config: &ModelConfig, layout: &'a Layout) -> Result<Self, ModelError> = Self::find;
    }
}
