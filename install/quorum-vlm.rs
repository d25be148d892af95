//! `quorum` under the name of the Python distribution, which is the command that `uvx` looks for.

#[path = "../coordinator/bin/quorum.rs"]
mod quorum;

fn main() -> std::process::ExitCode {
    quorum::main()
}
