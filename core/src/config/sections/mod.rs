//! Sections of the configuration with their defaults, which are the method's: the paper's values, where it is silent those of its code, for every model.
//!
//! The comments of the keys are what `coordinator config` prints and `docs/configuration.md` holds: they are written for users.

mod cache;
mod cluster;
mod data;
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
pub use judge::*;
pub use objective::*;
pub use pool::*;
pub use rollout::*;
pub use run::*;
pub use sentinel::*;
pub use teacher::*;
