//! `quorum chaos`: trains twice, once undisturbed and once with processes killed, paused and slowed. The results must
//! be bitwise identical.

use crate::options::RunOptions;
use crate::runs::runtime::run_interruptibly;
use crate::runs::scratch::{ScratchDir, make_loopback_cluster};
use crate::runs::subrun::{Subruns, run_quietly};
use crate::show::print;
use anyhow::{Context, bail, ensure};
use clap::Args;
use quorum_cluster::os;
use quorum_cluster::os::Signal;
use quorum_cluster::os::send_signal;
use quorum_cluster::process::{Child, dies_with_us};
use quorum_core::seed::Stream;
use quorum_core::text::count;
use quorum_core::{RunConfig, shell};
use quorum_preflight::prepare::fit::lacking;
use quorum_preflight::prepare::{RunRequest, configuration};
use quorum_store::rundir::{CONFIG, REPORT};
use quorum_votes::program::last_line;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

/// Exit status if the two runs' results differ.
const EXIT_DIFFERENT: u8 = 4;
/// A child that dies more often than this within a minute fails the run, so beyond this count the coordinator is killed
/// instead.
const MAX_DEATHS: u32 = 3;
/// Maximum pause, in heartbeats. A process counts as lost after five.
const MAX_PAUSE_HEARTBEATS: f64 = 8.0;

/// A fault injected into a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProcessFault {
    Killed,
    Stopped,
    Slowed,
}

/// Faults are drawn uniformly from this list.
const FAULTS: [ProcessFault; 6] = [
    ProcessFault::Killed,
    ProcessFault::Killed,
    ProcessFault::Killed,
    ProcessFault::Killed,
    ProcessFault::Stopped,
    ProcessFault::Slowed,
];

#[derive(Debug, Clone, Args)]
pub struct ChaosOptions {
    /// Maximum number of times a process is killed, paused or slowed.
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub kills: u32,
    /// Seed for the choice and timing of faults.
    #[arg(long, default_value_t = 1, value_name = "S")]
    pub seed: u64,
    /// Keep the clean and the disturbed run here, or resume them. Default: a temporary directory, removed on success.
    #[arg(long, value_name = "DIR")]
    pub to: Option<PathBuf>,
}

pub fn run(run: &RunOptions, options: &ChaosOptions) -> anyhow::Result<ExitCode> {
    check_options(run)?;
    let mut config = configuration(&RunRequest { resume: None, ..run.request() })?;
    if let Some(line) = lacking(&config) {
        bail!(line);
    }
    config = run.fetch_inputs(config, true)?;

    let scratch = ScratchDir::new("chaos");
    let dir = options.to.clone().unwrap_or_else(|| scratch.0.clone());
    let dir = std::path::absolute(dir)?;
    quorum_cluster::private::create_dir(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    // Another run may be using the default ports.
    config.cluster = make_loopback_cluster(&config.cluster);
    config.run.mirror = String::new();

    let test = ChaosTest {
        subruns: Subruns::new(run, None),
        dir: dir.clone(),
        kills: options.kills,
        max_pause: MAX_PAUSE_HEARTBEATS * config.cluster.heartbeat_seconds,
        random: Stream::named("chaos", &[options.seed]),
        drawn: 0,
        config,
    };
    let is_identical = run_interruptibly(move || test.run());
    if options.to.is_some() || !matches!(is_identical, Ok(true)) {
        std::mem::forget(scratch);
        print(&format!("both runs are in {}", shell::path(&dir)));
    }
    Ok(if is_identical? { ExitCode::SUCCESS } else { ExitCode::from(EXIT_DIFFERENT) })
}

/// Refuses options under which two runs cannot be compared.
fn check_options(run: &RunOptions) -> anyhow::Result<()> {
    let uses_server = !run.engine_url.is_empty() || std::env::var_os("QUORUM_ENGINE_URL").is_some();
    let uses_gpu = run.device.iter().chain(&run.learner_device).any(|device| device.contains("cuda"));
    ensure!(
        !uses_server && !uses_gpu,
        "runs on GPUs, or with inference servers, are not bitwise reproducible even without faults: use the CPU, with \
         a small model"
    );
    ensure!(
        run.resume.is_none(),
        "chaos starts its own runs: --config RUN_DIR/{CONFIG} gives them the settings of an existing run"
    );
    Ok(())
}

/// Two runs of one configuration.
struct ChaosTest {
    subruns: Subruns,
    config: RunConfig,
    dir: PathBuf,
    kills: u32,
    /// Maximum pause, in seconds.
    max_pause: f64,
    random: Stream,
    /// How many random numbers have been drawn.
    drawn: u64,
}

impl ChaosTest {
    /// Executes both runs, prints their results and returns whether they are identical.
    fn run(mut self) -> anyhow::Result<bool> {
        let undisturbed_dir = self.dir.join("undisturbed");
        let disturbed_dir = self.dir.join("disturbed");
        print(&format!("the undisturbed run; to watch it: quorum status {} --watch", shell::path(&undisturbed_dir)));
        let began = Instant::now();
        run_quietly(&mut self.make_train_command(&undisturbed_dir)?).context("undisturbed")?;
        let seconds = began.elapsed().as_secs_f64();
        let reference = ChaosOutcome::read(&undisturbed_dir)?;
        print(&format!("{reference}, {seconds:.0} s\nthe same, disturbed"));

        let began = Instant::now();
        let fault_counts = self.train_with_faults(&disturbed_dir, seconds)?;
        let outcome = ChaosOutcome::read(&disturbed_dir)?;
        print(&format!("{outcome}, {:.0} s, after {}", began.elapsed().as_secs_f64(), describe_faults(&fault_counts)));

        let is_identical = outcome == reference;
        print(if is_identical {
            "bitwise identical: the weights and the metrics of every step"
        } else {
            "NOT THE SAME"
        });
        Ok(is_identical)
    }

    fn make_train_command(&self, dir: &Path) -> anyhow::Result<Command> {
        let mut config = self.config.clone();
        config.run.dir = dir.display().to_string();
        self.subruns.train(&config)
    }

    fn draw_uniform(&mut self) -> f64 {
        self.drawn += 1;
        self.random.uniform(self.drawn)
    }

    fn draw_index(&mut self, length: usize) -> usize {
        (self.draw_uniform() * length as f64) as usize
    }

    /// Draws the coordinator or one of its members, and returns its process id and name.
    fn draw_target(&mut self, coordinator: u32) -> (u32, String) {
        let members = list_members(coordinator);
        let index = self.draw_index(members.len() + 1);
        members.into_iter().nth(index).unwrap_or((coordinator, "coordinator".to_owned()))
    }

    /// Trains in `dir` while injecting faults, and returns the count of each.
    /// `seconds` is the undisturbed run's duration.
    fn train_with_faults(&mut self, dir: &Path, seconds: f64) -> anyhow::Result<BTreeMap<String, u32>> {
        let mut fault_counts = BTreeMap::new();
        let mut deaths = BTreeMap::<String, u32>::new();
        let mut coordinator = self.start(dir)?;
        for _ in 0..self.kills {
            let delay = Duration::from_secs_f64(2.0 * seconds / f64::from(self.kills) * self.draw_uniform());
            if self.wait_for_exit(&mut coordinator, delay)? {
                ensure!(dir.join(REPORT).exists(), "it is over, but has no report");
                return Ok(fault_counts);
            }

            let (pid, mut name) = self.draw_target(coordinator.id());
            let fault = FAULTS[self.draw_index(FAULTS.len())];
            let duration = Duration::from_secs_f64(self.max_pause.min(seconds) * self.draw_uniform());
            // Any fault may be a death, because the coordinator kills a process that is paused for long.
            let target_deaths = deaths.entry(name.clone()).or_default();
            *target_deaths += 1;
            match fault {
                ProcessFault::Stopped => pause_process(pid, duration),
                ProcessFault::Slowed => slow_process(pid, duration),
                ProcessFault::Killed if name == "coordinator" || *target_deaths > MAX_DEATHS => {
                    "coordinator".clone_into(&mut name);
                    coordinator.kill_and_wait();
                    deaths.clear();
                    coordinator = self.start(dir)?;
                }
                ProcessFault::Killed => send_signal(pid, Signal::KILL),
            }
            *fault_counts.entry(format!("{name} {fault:?}").to_lowercase()).or_default() += 1;
        }
        // Waiting without a limit is safe, because every wait inside the run has a deadline.
        self.wait_for_exit(&mut coordinator, Duration::MAX)?;
        Ok(fault_counts)
    }

    /// Starts or resumes the run in `dir`.
    fn start(&self, dir: &Path) -> anyhow::Result<Child> {
        let log = File::options().create(true).append(true).open(self.dir.join("disturbed.log"))?;
        let mut command = self.make_train_command(dir)?;
        // SIGKILL ends the child even while it is paused.
        dies_with_us(&mut command, Signal::KILL);
        command.stdout(log.try_clone()?).stderr(log);
        Child::spawn(&mut command).context("cannot start this program again")
    }

    /// Returns whether the run exits within `timeout`. It is an error if the run fails.
    fn wait_for_exit(&self, run: &mut Child, timeout: Duration) -> anyhow::Result<bool> {
        let Some(status) = run.wait(timeout) else { return Ok(false) };
        let message = last_line(&self.dir.join("disturbed.log"));
        ensure!(status.success(), "disturbed, the run ended with {status}: {message}");
        Ok(true)
    }
}

fn pause_process(pid: u32, time: Duration) {
    send_signal(pid, Signal::STOP);
    std::thread::sleep(time);
    send_signal(pid, Signal::CONT);
}

/// Slows a process to a twentieth of its speed for `time`.
fn slow_process(pid: u32, time: Duration) {
    let began = Instant::now();
    let slice = Duration::from_millis(5);
    while began.elapsed() < time {
        pause_process(pid, 19 * slice);
        std::thread::sleep(slice);
    }
}

/// Id and name of the learners and workers that a coordinator has started. Its other children are short-lived helpers.
fn list_members(coordinator: u32) -> Vec<(u32, String)> {
    let is_member = |child: &os::Process| os::arguments(child.pid).iter().any(|word| word == "--coordinator");
    let mut found: Vec<_> = os::children(coordinator).into_iter().filter(is_member).map(|p| (p.pid, p.name)).collect();
    found.sort_unstable();
    found
}

fn describe_faults(fault_counts: &BTreeMap<String, u32>) -> String {
    let each: Vec<String> =
        fault_counts.iter().map(|(what, n)| format!("{what} {}", count((*n).into(), "time"))).collect();
    if each.is_empty() { "nothing: it was over before".into() } else { each.join(", ") }
}

/// The results that must be identical in both runs.
#[derive(PartialEq)]
struct ChaosOutcome {
    steps: u64,
    weights: String,
    /// The contents of metrics.jsonl.
    metrics: String,
}

impl ChaosOutcome {
    fn read(dir: &Path) -> anyhow::Result<Self> {
        let read = |name: &str| {
            let path = dir.join(name);
            std::fs::read_to_string(&path).with_context(|| path.display().to_string())
        };
        let report: Value = serde_json::from_str(&read(REPORT)?)?;
        Ok(Self {
            steps: report["steps"].as_u64().unwrap_or_default(),
            weights: report["weights_sha256"].as_str().unwrap_or_default().to_owned(),
            metrics: read("metrics.jsonl")?,
        })
    }
}

impl std::fmt::Display for ChaosOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, weights {}", count(self.steps, "step"), self.weights.get(..16).unwrap_or(&self.weights))
    }
}
