//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::plan::gpus::{GpuPlan, Placement};
use crate::plan::{Demand, Processes, Shapes, Spread};
use crate::prepare::lengths::Followed;
use quorum_core::RunConfig;
use quorum_model::{Layout, ModelConfig};

pub mod gpus {
    #[deprecated = "renamed to `Placement`"]
    pub type Places = crate::plan::gpus::Placement;
}

pub mod unusual {
    use crate::prepare::unusual::{describe_choices, describe_data};
    use quorum_core::config::DataSection;
    use quorum_data::Dataset;

    quorum_core::renamed! {
        fn of_data(train: Option<&Dataset>, test: Option<&Dataset>) -> Vec<String> = describe_data;
        fn of_choices(data: &DataSection) -> Vec<String> = describe_choices;
    }
}

impl GpuPlan {
    quorum_core::renamed! {
        fn of(shapes: &Shapes, demand: &Demand, placement: &Placement) -> Option<Self> = Self::estimate;
    }
}

impl Processes {
    quorum_core::renamed! {
        fn of(shapes: &Shapes, demand: &Demand) -> Self = Self::estimate;
    }
}

impl Spread {
    quorum_core::renamed! {
        fn of(values: Vec<u64>) -> Self = Self::from_values;
    }
}

impl Shapes {
    quorum_core::renamed! {
        fn of(config: &ModelConfig, layout: &Layout) -> Self = Self::new;
    }
}

impl Followed {
    quorum_core::renamed! {
        fn of_training(config: &RunConfig) -> Self = Self::for_training;
    }
}
