//! The tests one by one: how long each takes, which mutants it reaches, whether it fails.

use anyhow::{Result, bail, ensure};
use quorum_core::parallel::parallel;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

/// A test program.
#[derive(Clone, Serialize, Deserialize)]
pub struct Program {
    /// Folder and target, like `learner/steps`.
    pub name: String,
    pub path: PathBuf,
    /// The package's, in which its tests run.
    pub folder: PathBuf,
}

#[derive(Serialize, Deserialize)]
pub struct Test {
    pub program: Program,
    name: String,
    /// Without a mutant.
    pub seconds: f64,
    pub reaches: HashSet<usize>,
    /// Whether it has passed in this run; its fixtures may have changed since it was timed.
    #[serde(skip)]
    passed: AtomicBool,
}

/// What a test is taken to need before it was timed.
const UNTIMED_SECONDS: f64 = 240.0;
/// Of memory for one process: a mutant may fill a vector without end.
const MAX_BYTES: u64 = 6 << 30;

/// Runs each test without a mutant. Results are cached beside the test executable until it, or an executable that it
/// may start, is rebuilt.
pub fn survey(programs: &[Program], jobs: usize) -> Result<Vec<Test>> {
    let tests = parallel(jobs, programs.len(), anyhow::Error::msg, |i| tests_of(&programs[i]))?;
    let tests: Vec<Test> = tests.into_iter().flatten().collect();
    println!("{} tests pass in {:.0} s without a mutant", tests.len(), tests.iter().map(|t| t.seconds).sum::<f64>());
    Ok(tests)
}

fn tests_of(program: &Program) -> Result<Vec<Test>> {
    let cache_path = program.path.with_extension("tests.json");
    let changed = |path: &Path| path.metadata().and_then(|m| m.modified()).ok();
    let started = ["../coordinator", "../learner", "../rollout-worker"].map(|name| program.path.with_file_name(name));
    if started.iter().chain([&program.path]).all(|path| changed(path) < changed(&cache_path)) {
        return Ok(serde_json::from_slice(&std::fs::read(&cache_path)?)?);
    }
    // The `layout` tests read the sources, which hold the mutants here.
    let list = Command::new(&program.path)
        .args(["--list", "--format=terse", "--skip", "layout::no_", "--skip", "layout::every_listed"])
        .output()?;
    ensure!(list.status.success(), "{} does not list its tests", program.name);
    let mut tests = Vec::new();
    for name in std::str::from_utf8(&list.stdout)?.lines().filter_map(|line| line.strip_suffix(": test")) {
        let test = Test {
            program: program.clone(),
            name: name.into(),
            seconds: UNTIMED_SECONDS,
            reaches: [].into(),
            passed: false.into(),
        };
        let seen = tempfile::NamedTempFile::new()?;
        let start = Instant::now();
        test.pass(seen.path())?;
        let seconds = start.elapsed().as_secs_f64();
        let reaches = std::fs::read_to_string(seen.path())?.lines().filter_map(|n| n.parse().ok()).collect();
        tests.push(Test { seconds, reaches, ..test });
    }
    std::fs::write(cache_path, serde_json::to_vec(&tests)?)?;
    Ok(tests)
}

impl std::fmt::Display for Test {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        write!(f, "{} {}", self.program.name, self.name)
    }
}

impl Test {
    /// Whether it fails with that mutant, and does so again: once may be the fault of a busy machine.
    pub fn sees(&self, mutant: usize) -> Result<bool> {
        let failure = || self.failure("QUORUM_MUTANT", mutant.to_string().as_ref());
        if failure()?.is_none() {
            return Ok(false);
        }
        let began = Instant::now();
        let seen = failure()?.is_some();
        // Where it ran out of time, it must be in time without the mutant, now.
        let late = began.elapsed().as_secs_f64() >= self.deadline();
        if seen && (late || !self.passed.load(Relaxed)) {
            self.pass(Path::new("/dev/null"))?;
        }
        Ok(seen)
    }

    /// Runs it without a mutant; the numbers of those that it reaches are added to `seen`.
    fn pass(&self, seen: &Path) -> Result<()> {
        if let Some(output) = self.failure("QUORUM_MUTANTS_SEEN", seen.as_os_str())? {
            bail!("{self} fails without any mutant: {output}");
        }
        self.passed.store(true, Relaxed);
        Ok(())
    }

    /// Seconds.
    fn deadline(&self) -> f64 {
        4.0 * self.seconds + 3.0
    }

    /// Returns the test's output if it fails or takes several times its usual time.
    fn failure(&self, key: &str, value: &OsStr) -> Result<Option<String>> {
        let scratch = tempfile::tempdir()?;
        let log = tempfile::NamedTempFile::new()?;
        let output = File::options().append(true).open(log.path())?;
        let mut child = Command::new("timeout")
            .args(["--signal=KILL", &self.deadline().to_string(), "prlimit", "--core=0"])
            .args([format!("--data={MAX_BYTES}"), format!("--cpu={}", (8.0 * self.seconds + 0.5).ceil())])
            .arg(&self.program.path)
            .args(["--exact", &self.name])
            .current_dir(&self.program.folder)
            .env("CARGO_MANIFEST_DIR", &self.program.folder)
            .env("TMPDIR", scratch.path())
            // The executables are built; random tests draw the same each time and leave nothing behind.
            .envs([("CARGO", "true"), ("RUST_BACKTRACE", "0"), ("PROPTEST_RNG_SEED", "1")])
            .envs([("PROPTEST_MAX_SHRINK_ITERS", "0"), ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")])
            .env_remove("FREEZE")
            .env(key, value)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .spawn()?;
        let status = child.wait()?;
        // SAFETY: a signal to the group that was made for this test, for those whom it left behind.
        unsafe { libc::kill(-(child.id() as i32), libc::SIGKILL) };
        let output = std::fs::read(log.path())?;
        Ok((!status.success()).then(|| format!("{status}\n{}", String::from_utf8_lossy(&output))))
    }
}
