//! The `coordinator` executable, which is also the command `quorum`. It runs one of the commands in `commands/`.
//! The coordinator's own loop is in `coordinator/src/run/actor.rs`.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

use quorum_cli::commands::{Cli, collect_repeated_flags, dispatch, init_logging, parse_or_exit};
use quorum_cluster::{listen, logging};
use quorum_store::ledger;
use quorum_store::record::one_line;
use std::process::ExitCode;

/// A group is hundreds of small allocations that one thread makes and another frees, at which glibc is slow.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Each PDF is rendered by a child process, which is this same executable with a private argument.
    if let Some(code) = quorum_pages::render_if_asked() {
        return code;
    }
    quorum_pages::install();

    if std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty()) {
        console::set_colors_enabled(false);
        console::set_colors_enabled_stderr(false);
    }

    let mut cli: Cli = parse_or_exit();
    collect_repeated_flags(&mut cli);
    init_logging(&cli.run.log);
    listen::raise_file_limit();

    let result = dispatch(cli);
    ledger::wait_until_closed();

    let code = result.unwrap_or_else(|error| {
        quorum_cli::show::flush();
        logging::fail(&one_line(error.as_ref()));
        ExitCode::FAILURE
    });
    quorum_cli::show::flush();
    logging::flush();
    code
}
