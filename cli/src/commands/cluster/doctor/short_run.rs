//! The command of a short run of the bundled model, from which the checks that train start.

use std::path::Path;
use std::process::Command;

const SETTINGS: [&str; 7] = [
    "view.count=1",
    "vote.band_low=0",
    "optim.warmup_steps=0",
    "eval.enabled=false",
    "data.test=",
    "cluster.listen=127.0.0.1:0",
    "cluster.http=127.0.0.1:0",
];

/// Trains in `dir` with one worker, and with a learner on the comma-separated `devices`.
pub(super) fn make_command(dir: &Path, devices: &str, settings: &[&str]) -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--preset=digits-grpo", "--workers=1", "--progress=plain", "--learner-device", devices]);
    command.arg("--out").arg(dir).env_remove("QUORUM_SET");
    for setting in SETTINGS.iter().chain(settings) {
        command.args(["--set", setting]);
    }
    Ok(command)
}
