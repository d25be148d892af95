//! The learner. It receives each step's groups from the coordinator, trains on them, and publishes the new weights.
//! Start reading at `grpo_loop`.

// The print macros panic on a closed pipe, and the learner must outlive whoever reads its output.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod accumulate;
mod backend;
pub mod batch;
pub mod broadcast;
pub mod checkpoint;
pub mod collective;
pub mod connection;
pub mod encode;
pub mod error;
mod exchange;
pub mod group;
pub mod grpo_loop;
mod held_out;
pub mod learner;
pub mod losses;
pub mod metrics;
pub mod mismatch;
mod model_files;
pub mod node;
pub mod objective;
mod open;
pub mod options;
mod own_worker;
pub mod passes;
pub mod publish;
pub mod reference;
mod run_dir;
mod save;
pub mod schedule;
pub mod share;
pub mod transport;
pub mod unusable;
pub mod zero;

pub use backend::torch::check as check_torch;
pub use error::LearnerError;
pub use options::Options;
