//! A run's live output: events, step metrics and the files they are written to.

pub mod aside;
pub mod escape;
mod event;
pub mod hook;
pub mod images;
pub mod lines;
pub mod step_metrics;
pub mod tensorboard;
pub mod voters;
pub mod words;

pub use event::{Event, Observer};
pub use quorum_core::words::one_line;
