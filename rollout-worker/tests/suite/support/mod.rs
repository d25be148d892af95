//! An in-process fake coordinator that serves what the test sets up and records what it receives.
//! It has no ledger or scheduling rules. Shared with the learner's tests by path.
#![allow(dead_code, unused_imports)]

mod fake;
mod inputs;
pub mod process;

pub use fake::{Fake, Running};
pub use inputs::{checkpoint, config, fixture, freeze, grant, image, prompt};
