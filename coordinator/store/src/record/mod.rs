//! A run's live output: events, step metrics and the files they are written to.

pub mod escape;
mod event;
mod field_metrics;
pub mod hook;
pub mod images;
pub mod lines;
pub mod row_keys;
pub mod shared;
pub mod skipped;
pub mod step_metrics;
pub mod tensorboard;
pub mod text;
pub mod trackers;
pub mod voters;

pub use event::{Event, Observer, Repeat};
pub use quorum_core::text::one_line;
