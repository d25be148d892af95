//! `quorum` under the name of the Python distribution, which is the command that `uvx` looks for.

#[path = "../cli/bin/quorum.rs"]
mod quorum;

fn main() -> std::process::ExitCode {
    quorum::main()
}
