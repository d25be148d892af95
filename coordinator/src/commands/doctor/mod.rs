//! `quorum doctor`: checks that this machine has what a run needs, and suggests a fix for each failure.

mod check;
mod driver;
mod gradient;

use crate::options::RunOptions;
use crate::runs::scratch::ScratchDir;
use crate::show::print;
use check::{Check, Deadline, Finding, together};
use clap::Args;
use gradient::Trial;
use quorum_core::text::count;
use quorum_server::launcher::executable;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Args)]
pub struct DoctorOptions {
    /// Time for all checks together; 0 = 115, or 600 with a GPU.
    #[arg(long, default_value_t = 0, value_name = "SECONDS")]
    pub seconds: u32,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

pub(super) fn run(run: &RunOptions, options: &DoctorOptions) -> anyhow::Result<ExitCode> {
    let began = Instant::now();
    let deadline = |on_gpu| Deadline(began + allowed(options.seconds, on_gpu));
    let config = quorum_preflight::prepare::configuration(&run.request())?;
    RunOptions { workers: 1, ..run.clone() }.check_engines(&config)?;
    let mut checks = Vec::new();
    let mut report = |found: Vec<Check>| {
        for Check { name, status, detail } in found.iter().filter(|_| !options.json) {
            print(&format!("{status:<8} {name:<22} {detail}"));
        }
        checks.extend(found);
    };
    let (driver, devices) = driver::check(run.devices().learner, deadline(false));
    let deadline = deadline(devices[0].starts_with("cuda"));
    report(vec![driver]);
    let (libraries, backends) = libraries(config.learner.uses_torch(), &devices[0], deadline);
    report(libraries);
    let scratch = ScratchDir::new("doctor");
    for backend in backends {
        let kernels = together(&devices, |device| {
            let found = deadline.computes(backend, device);
            Check::new(&format!("{backend} on {device}"), found.map(|_| "a kernel ran".into()))
        });
        let sound = !kernels.iter().any(Check::failed);
        report(kernels.into_iter().filter(|check| devices[0] != "cpu" || check.failed()).collect());
        if sound {
            report(
                Trial { backend, devices: &devices, ranks: config.learner.ranks, dir: &scratch.0, deadline }.checks(),
            );
        }
    }
    // Run this last and on its own, because a starting server measures the free GPU memory.
    report(engines(run, deadline));
    if options.json {
        print(&serde_json::to_string_pretty(&serde_json::json!({"checks": checks}))?);
    }
    let failed = checks.iter().filter(|check| check.failed()).count();
    anyhow::ensure!(failed == 0, "{} failed", count(failed as u64, "check"));
    Ok(ExitCode::SUCCESS)
}

/// On a GPU, the first start of vLLM compiles kernels for minutes.
fn allowed(seconds: u32, on_gpu: bool) -> Duration {
    Duration::from_secs(match seconds {
        0 if on_gpu => 600,
        0 => 115,
        given => given.into(),
    })
}

/// Also returns the usable backends. A missing backend is a failure only if it was requested or there is no other.
fn libraries(wants_torch: bool, device: &str, deadline: Deadline) -> (Vec<Check>, Vec<&'static str>) {
    let native = deadline.computes("native", device);
    let torch = deadline.computes("torch", "cpu");
    let absent = |found: &Finding| {
        found.as_ref().is_err_and(|e| {
            ["built without", "lacks the package", "not on PATH"].iter().any(|phrase| e.contains(phrase))
        })
    };
    let optional = [wants_torch || absent(&native) && torch.is_ok(), !wants_torch && absent(&torch) && native.is_ok()];
    let mut there = Vec::new();
    let check = |((backend, found), optional): ((&'static str, Finding), bool)| {
        there.extend((found.is_ok() && !optional).then_some(backend));
        match (format!("{backend} libraries"), found) {
            (name, Err(why)) if optional => Check::skipped(&name, &why),
            (name, found) => Check::new(&name, found),
        }
    };
    ([("native", native), ("torch", torch)].into_iter().zip(optional).map(check).collect(), there)
}

fn engines(run: &RunOptions, deadline: Deadline) -> Vec<Check> {
    if run.engine_url.is_empty() {
        return vec![Check::skipped(
            "engine",
            "give --engine-url, and --engine-launch to start it, to try reload, sleep and wake",
        )];
    }
    together(&Vec::from_iter(run.engine_url.iter().enumerate()), |(n, url)| {
        let found = executable("rollout-worker").map_err(|e| e.to_string()).and_then(|worker| {
            let launch = run
                .engine_launch
                .iter()
                .map(|launch| format!("--engine-launch={}", launch.replace("{n}", &n.to_string())));
            // The coordinator is never dialled.
            let flags = ["--check-engine", "--coordinator", "http://127.0.0.1:1", "--engine-url", url];
            deadline.ask(Command::new(worker).args(flags).args(launch).args(run.engine_flags()))
        });
        Check::new(&format!("engine {n}"), found)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_gpu_gets_more_time() {
        let cases = [(0, false), (0, true), (7, true)];
        assert_eq!(cases.map(|(seconds, on_gpu)| super::allowed(seconds, on_gpu).as_secs()), [115, 600, 7]);
    }
}
