//! The Python process of a rank. It holds no port and ends with the learner.

use super::channel::{Channel, Failure};
use crate::collective::{CollectiveError, Timeout};
use crate::error::LearnerError;
use quorum_cluster::process::{Child, ask, dies_with_us, poll_for};
use quorum_engine::{Device, Devices};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// Must equal `PROTOCOL` of the package.
const PROTOCOL: &str = "2";
const INSTALL: &str = "in Quorum's source directory, run: python3 -m pip install ./learner/python";
/// Importing torch from a network file system and opening a GPU take their time.
const CHECK: Duration = Duration::from_secs(240);

/// The Python of the virtual environment that this program is installed in, or else the one on the PATH. The
/// environment of `uv tool install` is never on the PATH.
fn find_python() -> PathBuf {
    let own = std::env::current_exe().and_then(std::fs::canonicalize).unwrap_or_default();
    let is_in_environment = own.ancestors().nth(2).is_some_and(|root| root.join("pyvenv.cfg").is_file());
    if is_in_environment { own.with_file_name("python3") } else { "python3".into() }
}

fn command(verb: &str, devices: &Devices) -> Result<Command, LearnerError> {
    if devices.count() > 1 || devices.first() == Device::CandleCpu {
        return Err(LearnerError::torch(format!("it cannot use {devices}; give each rank one device, cpu or cuda:N")));
    }
    let mut command = Command::new(find_python());
    // Without the working directory on its path, where a user's file could pass for a package.
    command.args(["-m", "quorum_torch", verb, PROTOCOL, &devices.to_string()]).env("PYTHONSAFEPATH", "1");
    Ok(command)
}

/// Whether Python can compute on this device; the versions of its packages.
///
/// # Errors
/// What is missing, and how to get it.
pub fn check(devices: &Devices) -> Result<String, LearnerError> {
    ask(&mut command("check", devices)?, CHECK).map_err(|message| {
        LearnerError::torch(match message.split_once(": No module named quorum_torch") {
            Some((python, _)) => format!("{python} lacks the package quorum-torch; {INSTALL}"),
            None if message.contains("(os error 2)") => {
                format!("python3 is not on PATH; install Python 3.11 or newer and, {INSTALL}")
            }
            None => message,
        })
    })
}

#[derive(Deserialize)]
enum Reply<T> {
    Ok(T),
    /// Something that the user must fix.
    Setup(String),
    Err(String),
}

pub(crate) struct Python {
    child: RefCell<Child>,
    requests: Channel,
    /// Gets one message for each checkpoint, when its files are durable.
    pub(super) checkpoints: Arc<Channel>,
    timeout: Timeout,
    /// How long the coordinator may take to notice that another rank is lost.
    notice: Duration,
    /// After an error it is out of step with the other ranks.
    broken: Cell<bool>,
}

impl Python {
    pub(super) fn start(
        devices: &Devices,
        threads: usize,
        timeout: Timeout,
        notice: Duration,
    ) -> Result<Self, LearnerError> {
        check(&Device::Cpu.into())?;
        let unable = |source| LearnerError::Start { what: "python3", source };
        let (requests, stdin) = Channel::pair(timeout.clone()).map_err(unable)?;
        let (checkpoints, stdout) = Channel::pair(timeout.clone()).map_err(unable)?;
        let mut command = command("serve", devices)?;
        command.stdin(stdin).stdout(stdout).env("OMP_NUM_THREADS", threads.to_string());
        dies_with_us(&mut command, libc::SIGKILL);
        let child = Child::spawn(&mut command).map_err(unable)?.into();
        Ok(Self { child, requests, checkpoints: checkpoints.into(), timeout, notice, broken: false.into() })
    }

    /// Calls a method of the package's `Rank`.
    pub(super) fn call<T: DeserializeOwned>(&self, method: &'static str, arguments: Value) -> Result<T, LearnerError> {
        self.exchange(method, &arguments, &[]).map(|(value, _)| value)
    }

    /// The same with bytes in both directions.
    pub(super) fn exchange<T: DeserializeOwned>(
        &self,
        method: &'static str,
        arguments: &impl serde::Serialize,
        data: &[u8],
    ) -> Result<(T, Vec<u8>), LearnerError> {
        if self.broken.replace(true) {
            return Err(LearnerError::torch("its Python process has failed"));
        }
        match self.requests.send(&(method, arguments), data).and_then(|()| self.requests.receive()) {
            Ok((Reply::Ok(value), data)) => {
                self.broken.set(false);
                Ok((value, data))
            }
            Ok((Reply::Setup(reason), _)) => Err(LearnerError::torch(reason)),
            Ok((Reply::Err(reason), _)) => Err(self.blame(method, reason)),
            Err(Failure::GivenUp(source)) => Err(LearnerError::Group { what: method, source }),
            Err(Failure::Io(error)) => Err(match self.child.borrow_mut().wait(Duration::from_secs(5)) {
                Some(status) if status.signal() == Some(libc::SIGKILL) => LearnerError::PythonKilled,
                Some(status) => self.blame(method, format!("python3 ended with {status}; the learner's log says why")),
                None => self.blame(method, format!("python3 gave no usable answer: {error}")),
            }),
        }
    }

    /// PyTorch reports the loss of another rank like any other error.
    /// That was the cause if the coordinator fences this rank soon after.
    fn blame(&self, what: &'static str, message: String) -> LearnerError {
        match poll_for(self.notice, || (self.timeout.interrupt)()) {
            Some(reason) => {
                LearnerError::Group { what, source: CollectiveError::Interrupted { operation: message, reason } }
            }
            None => LearnerError::torch(format!("{what}: {message}")),
        }
    }

    pub(super) fn kill(&self) {
        self.child.borrow().kill();
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        // It holds its GPU until it has exited.
        self.child.get_mut().kill_and_wait();
    }
}
