//! Collects each voter's ballots in turn. Answers are saved, so the same command resumes.

mod ballots;
mod captions;
mod endpoint;
mod file;
mod local;
mod pages;
mod recorded;
pub(crate) mod setup;
pub(crate) mod start_model;
pub(crate) mod train;
pub(crate) mod voting;
