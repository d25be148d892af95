//! What is told of a run while it goes: events, the figures of its steps, and where both are written.

pub mod aside;
pub(crate) mod escape;
mod event;
pub(crate) mod hook;
pub(crate) mod images;
pub(crate) mod lines;
pub mod step_metrics;
pub mod tensorboard;
pub(crate) mod voters;
mod waiting;
pub(crate) mod words;

pub use event::{Event, Observer};
pub use words::one_line;
