//! Test harness that runs the real executables in scratch directories.
//! Every wait has a deadline and reports what it waited for.

pub mod chat;
mod pauses;
mod ports;

pub use pauses::Pauses;
pub use ports::reserve_port;

use serde_json::Value;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Repository root.
pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .canonicalize()
        .expect("the repository is where this crate was built")
}

/// A copy of the bundled model, which the caller may break.
pub fn copy_model(to: &Path) {
    copy_dir(&repository().join("assets/model"), to);
}

/// Copies a folder with all that is in it.
pub fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("scratch is writable");
    for entry in std::fs::read_dir(from).expect("the fixture can be listed").flatten() {
        let to = to.join(entry.file_name());
        match entry.path().is_dir() {
            true => copy_dir(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).expect("scratch is writable")),
        }
    }
}

/// The standard output of a command that must succeed.
pub fn stdout(command: &mut Command) -> String {
    let out = command.output().expect("the command starts");
    assert!(out.status.success(), "{command:?}: {}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8_lossy(&out.stdout).into_owned()
}

/// The response to a GET request that must succeed.
pub fn get(url: &str) -> reqwest::blocking::Response {
    let client = reqwest::blocking::ClientBuilder::from(quorum_cluster::http::client().no_proxy());
    let response = client.timeout(Duration::from_secs(120)).build().and_then(|client| client.get(url).send());
    response.and_then(reqwest::blocking::Response::error_for_status).unwrap_or_else(|e| panic!("{url}: {e:?}"))
}

/// Directory of the three executables, built once a test process (a no-op when they are fresh).
pub fn executables() -> &'static Path {
    static DIR: OnceLock<PathBuf> = OnceLock::new();
    DIR.get_or_init(|| {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let mut build = Command::new(cargo);
        let own = std::env::current_exe().unwrap_or_default();
        let folder = own.ancestors().nth(2).unwrap_or_else(|| panic!("{own:?} is not TARGET/PROFILE/deps/NAME"));
        let name = folder.file_name().and_then(|name| name.to_str());
        let profile = name.filter(|name| *name != "debug").unwrap_or("test");
        build.args(["build", "--quiet", "--profile", profile]).current_dir(repository());
        let of_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        std::env::vars_os()
            .filter(|(name, _)| name.to_str().is_some_and(of_package))
            .for_each(|(name, _)| _ = build.env_remove(name));
        let status = build.status();
        assert!(status.is_ok_and(|s| s.success()), "cargo build --profile {profile} failed");
        folder.to_owned()
    })
}

/// Path of one executable.
pub fn executable(name: &str) -> PathBuf {
    executables().join(name)
}

/// `coordinator` with `args`, from the repository root.
pub fn coordinator(args: &[&str]) -> Command {
    let mut command = Command::new(executable("coordinator"));
    command.args(args).current_dir(repository()).stdin(Stdio::null());
    command
}

/// The coordinator of a fresh run of `tests/configs/small.toml` in `dir`.
pub fn small(dir: &Path, workers: u32, sets: &[&str]) -> Command {
    let workers = workers.to_string();
    let dir_setting = format!("run.dir={}", dir.display());
    let mut command =
        coordinator(&["--config", "tests/configs/small.toml", "--workers", &workers, "--set", &dir_setting]);
    command.args(sets.iter().flat_map(|set| ["--set", set]));
    command
}

/// A model with a twentieth of the bundled one's weights, made by `tests/fixtures/make_tiny_digits.py`.
pub const TINY_MODEL: &str = "tests/fixtures/tiny_digits/model";
/// The setting that gives a [`tiny`] run the labels of its questions.
pub const TINY_LABELS: &str = "data.train_labels=tests/fixtures/tiny_digits/labels.jsonl";

/// `sets`, after the settings for [`TINY_MODEL`] and its 64 questions. Its votes are divided enough to train on.
/// A test that needs accuracy, or sampling that takes a while, should keep the bundled model and data.
pub fn tiny<'a>(sets: &[&'a str]) -> Vec<&'a str> {
    let inputs = [
        "model.path=tests/fixtures/tiny_digits/model",
        "data.train=tests/fixtures/tiny_digits/questions.parquet",
        "data.test=tests/fixtures/tiny_digits/questions.parquet",
    ];
    [&inputs, sets].concat()
}

/// A coordinator process and its run directory; killed on drop, and its children die with it.
pub struct Cluster {
    child: Child,
    pub dir: PathBuf,
}

impl Cluster {
    /// Starts `coordinator` with `args`, from the repository root, its output in `<dir>.log`.
    pub fn start(dir: &Path, args: &[&str]) -> Self {
        Self::spawn(dir, coordinator(args).args(["--progress", "plain"]))
    }

    /// Starts a coordinator that drives `dir`, its output in `<dir>.log` unless `redirected` takes it elsewhere.
    pub fn spawn(dir: &Path, command: &mut Command) -> Self {
        let log = std::fs::File::options().create(true).append(true).open(log_path(dir)).expect("scratch is writable");
        command.stdout(log.try_clone().expect("a file handle can be cloned")).stderr(log);
        Self::redirected(dir, command)
    }

    /// Like `spawn`, but leaves the output redirection of `command` unchanged.
    pub fn redirected(dir: &Path, command: &mut Command) -> Self {
        Self { child: command.spawn().expect("coordinator starts"), dir: dir.to_owned() }
    }

    /// A fresh run of `tests/configs/small.toml`.
    pub fn fresh(dir: &Path, workers: u32, sets: &[&str]) -> Self {
        Self::spawn(dir, small(dir, workers, sets).args(["--progress", "plain"]))
    }

    /// Resumes the run in `dir`.
    pub fn resume(dir: &Path, workers: u32) -> Self {
        Self::start(dir, &["--resume", dir.to_str().expect("utf-8"), "--workers", &workers.to_string()])
    }

    /// Runs `command` until it has committed this many steps to `dir`, and kills it there.
    pub fn kill_after(steps: usize, dir: &Path, command: &mut Command, within: Duration) {
        let pauses = Pauses::new(command, dir, &[steps]);
        let cluster = Self::spawn(dir, command);
        pauses.wait_for(&cluster, steps, within);
        cluster.kill();
    }

    /// Starts a run with two workers. Kills a worker after step 1, the learner after step 2 and the coordinator after
    /// step 3, then resumes the run and returns its report.
    pub fn killed_three_ways(dir: &Path, sets: &[&str], within: Duration) -> Value {
        let mut command = small(dir, 2, sets);
        let pauses = Pauses::new(&mut command, dir, &[2, 3]);
        let cluster = Self::spawn(dir, command.args(["--progress", "plain"]));
        let worker = cluster.pid_of("worker-0", within);
        let learner = cluster.pid_of("learner-0", within);

        // There is no pause here, so that the worker may die with leases.
        cluster.wait_for_steps(1, within);
        kill(worker);

        pauses.wait_for(&cluster, 2, within);
        kill(learner);
        pauses.release(2);

        pauses.wait_for(&cluster, 3, within);
        let new_learner = child_named(cluster.child.id(), "learner-0");
        assert!(new_learner.is_some_and(|pid| pid != learner), "no new learner took over\n{}", cluster.log());
        cluster.kill();
        assert_eq!(count_steps(dir), 3, "the coordinator was killed too late");
        Self::resume(dir, 2).finish(within)
    }

    /// Waits for a clean end.
    pub fn finish(mut self, within: Duration) -> Value {
        let status = self.status(within);
        assert!(status.success(), "coordinator ended with {status}\n{}", self.log());
        report(&self.dir)
    }

    /// Waits for any end.
    pub fn status(&mut self, within: Duration) -> ExitStatus {
        let start = Instant::now();
        loop {
            match self.child.try_wait().expect("the child can be waited for") {
                Some(status) => return status,
                None if start.elapsed() > within => panic!("coordinator did not end within {within:?}\n{}", self.log()),
                None => std::thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Has the process ended?
    pub fn ended(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|s| s.is_some())
    }

    /// Process id of the coordinator.
    pub fn pid(&self) -> i32 {
        i32::try_from(self.child.id()).expect("a process id")
    }

    /// Sends SIGKILL to the coordinator, which must still be running.
    pub fn kill(mut self) {
        self.child.kill().expect("the child can be killed");
        let status = self.child.wait().expect("the child can be waited for");
        assert_eq!(status.signal(), Some(libc::SIGKILL), "the coordinator ended before the kill\n{}", self.log());
    }

    /// Process id of a child such as `learner-0` or `worker-0`.
    pub fn pid_of(&self, name: &str, within: Duration) -> i32 {
        let parent = self.child.id();
        self.wait_for(&format!("process {name}"), within, |_| child_named(parent, name))
    }

    /// Waits until `steps` steps are in metrics.jsonl.
    pub fn wait_for_steps(&self, steps: usize, within: Duration) {
        self.wait_for(&format!("{steps} committed steps"), within, |dir| (count_steps(dir) >= steps).then_some(()));
    }

    /// Polls `look` until it returns something.
    pub fn wait_for<T>(&self, what: &str, within: Duration, look: impl Fn(&Path) -> Option<T>) -> T {
        let start = Instant::now();
        loop {
            if let Some(found) = look(&self.dir) {
                return found;
            }
            assert!(start.elapsed() < within, "waited {within:?} for {what}\n{}", self.log());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// What the coordinator printed so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(log_path(&self.dir)).unwrap_or_default()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The child of `parent` that was started with `--id name`.
fn child_named(parent: u32, name: &str) -> Option<i32> {
    std::fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        // pid (name) state ppid …; the name may hold spaces.
        let ppid: u32 = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
        let line = std::fs::read(entry.path().join("cmdline")).ok()?;
        let mut argv = line.split(|b| *b == 0);
        let named = argv.any(|w| w == b"--id") && argv.next() == Some(name.as_bytes());
        (ppid == parent && named).then_some(pid)
    })
}

fn count_steps(dir: &Path) -> usize {
    std::fs::read_to_string(dir.join("metrics.jsonl")).map_or(0, |text| text.lines().count())
}

fn log_path(dir: &Path) -> PathBuf {
    dir.with_extension("log")
}

/// `report.json` of a finished run.
pub fn report(dir: &Path) -> Value {
    let text = std::fs::read(dir.join("report.json")).expect("a finished run has report.json");
    serde_json::from_slice(&text).expect("report.json is JSON")
}

/// Sends SIGKILL.
pub fn kill(pid: i32) {
    signal(pid, libc::SIGKILL);
}

/// Sends SIGSTOP: the process hangs, but its connections stay open.
pub fn stop(pid: i32) {
    signal(pid, libc::SIGSTOP);
}

/// Sends any signal.
pub fn signal(pid: i32, number: i32) {
    // SAFETY: kill(2) takes no pointers; the pid is that of a child the test started.
    unsafe { libc::kill(pid, number) };
}
