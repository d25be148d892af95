//! `quorum completions`: prints a shell's completion script.

use clap::Command;
use clap_complete::Shell;
use quorum_output::print;

pub(crate) fn run(shell: Shell, mut command: Command, program_name: &str) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, program_name, &mut script);
    print::show(&String::from_utf8(script)?)
}
