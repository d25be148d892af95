//! Checks of the repository's layout and style. `.ci/lint` runs them, and `cargo test` does not.
#![allow(clippy::unwrap_used)]

mod layout;
mod style;
