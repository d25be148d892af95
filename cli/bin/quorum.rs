//! The `quorum` executable. It becomes the `coordinator` beside it, so that an installation holds that code only once.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

pub fn main() -> ExitCode {
    let error = become_coordinator();
    _ = writeln!(
        io::stderr(),
        "error: cannot start the `coordinator` beside this program: {error}; install Quorum again"
    );
    ExitCode::FAILURE
}

/// Returns only if it fails.
fn become_coordinator() -> io::Error {
    // Installers link to this program from a folder on the PATH.
    let own = match std::env::current_exe().and_then(std::fs::canonicalize) {
        Ok(own) => own,
        Err(error) => return error,
    };
    let mut arguments = Vec::from_iter(std::env::args_os().skip(1));
    if arguments.is_empty() {
        // `coordinator` alone would start a run.
        arguments.push("-h".into());
    }
    Command::new(own.with_file_name("coordinator")).arg0("quorum").args(arguments).exec()
}
