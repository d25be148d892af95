//! Integration tests of quorum-data, in one executable.
#![allow(clippy::unwrap_used)]

mod bundled;
mod fields;
mod folders;
mod photos;
mod views;
