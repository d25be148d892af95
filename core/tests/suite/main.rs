//! Integration tests of quorum-core, in one executable.
#![allow(clippy::unwrap_used)]

mod answer_cases;
mod answer_fuzz;
mod answer_hostile;
mod answer_mathematics;
mod answers;
mod config;
mod corrections;
mod digests;
mod edges;
mod field_health;
mod frozen;
mod fusion;
mod golden;
mod objective;
mod preference;
mod short_answers;
#[path = "../../../tests/frozen.rs"]
mod snapshot;
mod vlm_answers;
mod vote;
