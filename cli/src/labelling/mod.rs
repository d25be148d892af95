//! The output of `quorum label`, which `review` updates and `export` converts.

pub(crate) mod by_field;
pub(crate) mod destination;
pub(crate) mod earlier_files;
pub(crate) mod exported;
pub(crate) mod fingerprint;
mod lines;
pub(crate) mod repeated;
pub(crate) mod rows;
pub(crate) mod run_dir;
pub(crate) mod update;
mod workbook_size;
