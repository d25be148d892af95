//! `quorum` under the name of the Python distribution, which is the command that `uvx` looks for.

#[path = "../coordinator/bin/quorum.rs"]
mod quorum;

use quorum::main;
