//! Starts runs, in this process or as children, and reads stored ones.

pub(crate) mod active;
pub(crate) mod contents;
pub(crate) mod digest;
pub(crate) mod join_lines;
pub(crate) mod json;
pub(crate) mod layout;
pub(crate) mod lifecycle;
pub(crate) mod pending;
pub(crate) mod runtime;
pub(crate) mod scratch;
pub(crate) mod spill;
pub(crate) mod stored;
pub(crate) mod subrun;
pub(crate) mod token;
pub(crate) mod trained_rows;
pub(crate) mod work_dir;
