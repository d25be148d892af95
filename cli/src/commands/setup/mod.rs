//! Commands that prepare data, models, settings and the shell.

pub(super) mod completions;
pub(super) mod config;
pub(super) mod data;
pub(super) mod import;
pub(super) mod samples;
