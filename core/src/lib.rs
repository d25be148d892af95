//! Core logic without networking or processes: configuration, domain types, answers and votes, advantages and
//! objectives, seeds and run health.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod advantage;
pub mod answer;
pub mod config;
mod correction;
pub mod digest;
pub mod drift;
pub mod durable;
pub mod encoding;
pub mod footprint;
pub mod fusion;
pub mod group;
pub mod health;
mod host_weights;
pub mod judge;
pub mod list_text;
pub mod metric;
pub mod objective;
pub mod parallel;
pub mod pool;
pub mod preference;
pub mod probe;
pub mod progress;
pub mod reward;
pub mod seed;
pub mod shell;
pub mod spelling;
pub mod task;
pub mod text;
pub mod types;
pub mod vote;
pub mod yaml;

pub use config::{ConfigError, RunConfig};
pub use group::Group;
pub use host_weights::{HostWeights, WeightsId};
pub use seed::SampleKey;
pub use task::{Task, TaskKind};
pub use types::{Completion, Finish, Sampling};
