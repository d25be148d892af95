//! Integration tests of the rollout worker, in one executable.
#![allow(clippy::unwrap_used)]

mod edges;
mod golden;
mod judge;
mod partial;
mod relay_tls;
mod scores;
mod served;
mod support;
mod worker;
