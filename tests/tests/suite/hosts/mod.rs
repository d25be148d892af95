//! Runs whose members are started by hand, with the join lines of `--host`. All of them are on loopback here;
//! `tests/hosts/` gives each its own network and disk.

mod commands;
mod joining;
mod outages;

use quorum_tests::{Cluster, coordinator, executables, reserve_port, small, tiny};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);
/// Well below the 60 s for which a member retries a coordinator that it cannot reach.
const AT_ONCE: Duration = Duration::from_secs(30);
const SETTINGS: [&str; 2] = ["eval.enabled=false", "checkpoint.every=10"];

/// A user's files and ports on the coordinator's machine.
struct Site {
    scratch: tempfile::TempDir,
    grpc_port: u16,
    http_port: u16,
}

impl Site {
    fn new() -> Self {
        Self { scratch: tempfile::tempdir().unwrap(), grpc_port: reserve_port(), http_port: reserve_port() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// `quorum train --host localhost` on the tiny model.
    fn make_training(&self) -> Command {
        let mut command = small(&self.path("run"), 0, &tiny(&SETTINGS));
        self.open_to_members(&mut command);
        command
    }

    fn open_to_members(&self, command: &mut Command) {
        command.env("XDG_STATE_HOME", self.path("state")).args(["--host=localhost", "--progress=plain"]);
        command.arg(format!("--set=cluster.listen=127.0.0.1:{}", self.grpc_port));
        command.arg(format!("--set=cluster.http=127.0.0.1:{}", self.http_port));
    }

    /// Starts a coordinator, and waits until it has written its join lines and listens.
    fn start(&self, command: &mut Command) -> Cluster {
        let cluster = Cluster::spawn(&self.path("run"), command);
        cluster.wait_for("the join lines", LIMIT, |_| self.locate_join_file().exists().then_some(()));
        cluster.wait_for("the port", LIMIT, |_| std::net::TcpStream::connect(("127.0.0.1", self.grpc_port)).ok());
        cluster
    }

    fn resume(&self, run: &str) -> Cluster {
        let mut command = coordinator(&["resume", "--progress=plain"]);
        command.arg(self.path(run)).env("XDG_STATE_HOME", self.path("state"));
        Cluster::spawn(&self.path(run), &mut command)
    }

    fn locate_join_file(&self) -> PathBuf {
        self.path(&format!("state/quorum/cluster/join-{}.txt", self.grpc_port))
    }

    /// The join line for `learner` or `rollout-worker`.
    fn read_line(&self, program: &str) -> String {
        let lines = std::fs::read_to_string(self.locate_join_file()).unwrap();
        lines.lines().find(|line| line.contains(&format!(" {program} --coordinator "))).unwrap().to_owned()
    }

    fn read_secret(&self, role: &str) -> String {
        let file = self.path(&format!("state/quorum/cluster/{role}.secret"));
        std::fs::read_to_string(file).unwrap().trim().to_owned()
    }

    /// Runs a line in a shell, with its output in the log `name`.
    fn run_line(&self, name: &str, line: &str) -> Cluster {
        let path = format!("{}:{}", executables().display(), std::env::var("PATH").unwrap_or_default());
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec env {line}")]).env("PATH", path).stdin(Stdio::null());
        Cluster::spawn(&self.path(name), shell.current_dir(self.scratch.path()))
    }

    fn join(&self, program: &str) -> Cluster {
        self.run_line(program, &self.read_line(program))
    }
}

/// The digest of the same run's weights when the coordinator starts its own members.
fn train_locally() -> &'static Value {
    static DIGEST: OnceLock<Value> = OnceLock::new();
    DIGEST.get_or_init(|| {
        let scratch = tempfile::tempdir().unwrap();
        Cluster::fresh(&scratch.path().join("run"), 1, &tiny(&SETTINGS)).finish(LIMIT)["weights_sha256"].clone()
    })
}

fn assert_succeeds(mut process: Cluster) {
    assert!(process.status(LIMIT).success(), "{}", process.log());
}
