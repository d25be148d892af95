//! Many runs, each in a process of its own, on all cores.

use crate::driver::RunStats;
use anyhow::{Context, anyhow, ensure};
use quorum_core::parallel::parallel;
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Real seconds after which a run is taken for one that spins.
const SPINS: u32 = 300;

/// Each seed with its faults.
pub fn seeds(seeds: Range<u64>, prompts: Option<u32>) -> anyhow::Result<()> {
    all(&seeds.map(|seed| line(seed, None, prompts)).collect::<Vec<_>>()).map(drop)
}

/// One seed, killed at `every` so many writes in turn.
pub fn sweep(seed: u64, every: u64, prompts: Option<u32>) -> anyhow::Result<()> {
    let writes = one(&line(seed, Some(0), prompts))?.writes;
    println!("the run makes {writes} writes");
    let cuts: Vec<_> = (1..=writes).step_by(every as usize).map(|cut| line(seed, Some(cut), prompts)).collect();
    ensure!(all(&cuts)?.iter().all(|run| run.crashes == 1), "some runs did not come to their write");
    Ok(())
}

fn line(seed: u64, cut: Option<u64>, prompts: Option<u32>) -> String {
    let cut = cut.map(|n| format!(" --cut {n}")).unwrap_or_default();
    let prompts = prompts.map(|n| format!(" --prompts {n}")).unwrap_or_default();
    format!("seed {seed}{cut}{prompts}")
}

fn one(line: &str) -> anyhow::Result<RunStats> {
    let mut command = Command::new(std::env::current_exe()?);
    // SAFETY: alarm is async-signal-safe.
    unsafe {
        command.pre_exec(|| {
            libc::alarm(SPINS);
            Ok(())
        });
    }
    let run = command.args(line.split(' ')).output()?;
    let message =
        if run.stderr.is_empty() { run.status.to_string() } else { String::from_utf8_lossy(&run.stderr).into() };
    ensure!(
        run.status.success(),
        "{line}: {}\nsee it again with: cargo run --release -p quorum-simulation -- {line} --log",
        message.trim()
    );
    serde_json::from_slice(&run.stdout).context("a run printed no figures")
}

fn all(lines: &[String]) -> anyhow::Result<Vec<RunStats>> {
    let start = Instant::now();
    let failed = AtomicBool::new(false);
    let run = |i: usize| match failed.load(Ordering::Relaxed) {
        true => Ok(RunStats::default()),
        false => one(&lines[i]).inspect_err(|_| failed.store(true, Ordering::Relaxed)),
    };
    let runs = parallel(quorum_cluster::member::cores(), lines.len(), |panic| anyhow!(panic), run)?;
    let sum = |of: fn(&RunStats) -> u64| runs.iter().map(of).sum::<u64>();
    println!(
        "{} runs in {:.0?}, no violation: {:.1} simulated hours, {} prompts trained\n{} faults, {} crashes, {} \
         sectors lost; longest wait after a fault {:.1} s",
        runs.len(),
        start.elapsed(),
        runs.iter().map(|run| run.seconds).sum::<f64>() / 3600.0,
        sum(|run| run.prompts),
        sum(|run| run.faults),
        sum(|run| run.crashes),
        sum(|run| run.lost_sectors),
        runs.iter().map(|run| run.longest_wait_seconds).fold(0.0, f64::max),
    );
    Ok(runs)
}
