//! Builds, finds and starts the executables that benchmarks run.

use anyhow::{Context, bail};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The cargo that runs this, if one does.
pub fn cargo() -> Command {
    Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Builds the executables.
pub fn build() -> anyhow::Result<()> {
    let status = cargo().args(["build", "--release", "--quiet"]).status().context("cannot start cargo")?;
    if !status.success() {
        bail!("cargo build --release failed");
    }
    Ok(())
}

/// The coordinator beside this executable.
pub fn coordinator() -> anyhow::Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name("coordinator"))
}

/// Has the run in `dir` finished: begins it, or goes on with it, unless it is there already.
pub fn finish(dir: &Path, seed: u64, sets: &[String], config: Option<&Path>, workers: u32) -> anyhow::Result<()> {
    same_as_before(dir, &format!("{config:?}\n{}\n", sets.join("\n")))?;
    if dir.join("report.json").exists() {
        return Ok(());
    }
    let coordinator = coordinator()?;
    let mut command = Command::new(&coordinator);
    if dir.join("ledger.db").exists() {
        command.arg("--resume").arg(dir);
    } else {
        // Ports that are free, so that benchmarks can run side by side.
        let ports = ["listen", "http"].map(|key| format!("cluster.{key}=127.0.0.1:0"));
        let mut own = [[format!("run.seed={seed}"), format!("run.dir={}", dir.display())], ports].concat();
        // A benchmark measures a method to its end, unless its `sets` say otherwise.
        own.push("sentinel.on_trip=note".into());
        command.args(own.iter().chain(sets).flat_map(|set| ["--set", set]));
        if let Some(config) = config {
            command.arg("--config").arg(config);
        }
    }
    command.args(["--workers", &workers.to_string(), "--progress", "plain"]);
    let status = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .with_context(|| format!("cannot start {}", coordinator.display()))?;
    // 3: its sentinel ended it, which is a result.
    if !matches!(status.code(), Some(0 | 3)) {
        bail!("the run in {} failed: {status}", dir.display());
    }
    Ok(())
}

/// Notes beside `dir` what its run is begun with, and refuses one that was begun otherwise.
fn same_as_before(dir: &Path, settings: &str) -> anyhow::Result<()> {
    let note = dir.with_added_extension("settings");
    if dir.exists() && std::fs::read_to_string(&note).is_ok_and(|before| before != settings) {
        bail!(
            "{} was run with other settings (see {}): remove it, or name another --out",
            dir.display(),
            note.display()
        );
    }
    std::fs::create_dir_all(dir.parent().unwrap_or(dir))?;
    std::fs::write(&note, settings).with_context(|| format!("cannot write {}", note.display()))
}
