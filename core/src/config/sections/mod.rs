//! The configuration sections. Defaults are the same for every model and follow the MM-UPT paper, or its code where the
//! paper is silent.
//!
//! The keys' doc comments are written for users: they appear in `quorum config` and `docs/reference/configuration.md`.

mod cache;
mod cluster;
mod data;
mod forgetting;
mod judge;
mod objective;
mod pool;
mod rollout;
mod run;
mod sentinel;
mod teacher;

pub use cache::*;
pub use cluster::*;
pub use data::*;
pub use forgetting::*;
pub use judge::*;
pub use objective::*;
pub use pool::*;
pub use rollout::*;
pub use run::*;
pub use sentinel::*;
pub use teacher::*;
