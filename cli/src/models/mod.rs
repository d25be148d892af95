//! The models that commands query, and the export of a run's checkpoints.

mod card_facts;
pub(crate) mod checkpoint;
pub(crate) mod export;
pub(crate) mod export_options;
pub(crate) mod inherited;
pub(crate) mod queried;
mod tensor_names;
pub(crate) mod trained;
