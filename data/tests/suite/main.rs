//! Integration tests of quorum-data, in one executable.
#![allow(clippy::unwrap_used)]

mod bundled;
mod folders;
mod photos;
