//! The Python process of a rank. It holds no port and ends with the learner.

use super::channel::{Channel, Failure};
use crate::collective::{CollectiveError, Interrupt, Timeout};
use crate::error::LearnerError;
use quorum_cluster::os::Signal;
use quorum_cluster::process::{Child, ask, dies_with_us, poll_for, python};
use quorum_engine::Device;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// Must equal `PROTOCOL` of the package.
const PROTOCOL: &str = "2";
const INSTALL_HINT: &str = "in Quorum's source directory, run: python3 -m pip install ./learner/python";
/// Generous, because importing torch from a network file system and opening a GPU are slow.
const CHECK_TIMEOUT: Duration = Duration::from_secs(240);

fn build_command(verb: &str, device: Device) -> Command {
    let mut command = python();
    command.args(["-m", "quorum_torch", verb, PROTOCOL, &device.to_string()]);
    command
}

/// Checks that Python can compute on this device, and returns the versions of its packages.
///
/// # Errors
/// What is missing, and how to get it.
pub fn check(device: Device) -> Result<String, LearnerError> {
    let mut command = build_command("check", device);
    ask(&mut command, CHECK_TIMEOUT).map_err(explain_check_failure)
}

/// Replaces the messages for a missing Python or package with instructions for installing it.
fn explain_check_failure(message: String) -> LearnerError {
    if let Some((python, _)) = message.split_once(": No module named quorum_torch") {
        LearnerError::TorchMissing(format!("{python} lacks the package quorum-torch; {INSTALL_HINT}"))
    } else if message.contains("(os error 2)") {
        LearnerError::TorchMissing(format!("python3 is not on PATH; install Python 3.11 or newer and, {INSTALL_HINT}"))
    } else {
        LearnerError::torch(message)
    }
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
    /// Says whether this rank is fenced, or the coordinator or another rank is lost.
    outage: Interrupt,
    /// How long the coordinator may take to notice that another rank is lost.
    fencing_delay: Duration,
    /// Set by a failed call, after which the process is out of step with the other ranks and takes no more calls.
    broken: Cell<bool>,
}

impl Python {
    pub(super) fn start(
        device: Device,
        threads: usize,
        timeout: Timeout,
        outage: Interrupt,
        fencing_delay: Duration,
    ) -> Result<Self, LearnerError> {
        check(Device::Cpu)?;
        let start_error = |source| LearnerError::Start { what: "python3", source };
        let (requests, stdin) = Channel::pair(timeout.clone()).map_err(start_error)?;
        let (checkpoints, stdout) = Channel::pair(timeout).map_err(start_error)?;
        let mut command = build_command("serve", device);
        command.stdin(stdin).stdout(stdout).env("OMP_NUM_THREADS", threads.to_string());
        dies_with_us(&mut command, Signal::KILL);
        let child = Child::spawn(&mut command).map_err(start_error)?.into();
        Ok(Self { child, requests, checkpoints: checkpoints.into(), outage, fencing_delay, broken: false.into() })
    }

    /// Calls a method of the package's `Rank`.
    pub(super) fn call<T: DeserializeOwned>(&self, method: &'static str, arguments: Value) -> Result<T, LearnerError> {
        self.exchange(method, &arguments, &[]).map(|(value, _)| value)
    }

    /// Like [`Self::call`], but also sends and receives raw bytes.
    pub(super) fn exchange<T: DeserializeOwned>(
        &self,
        method: &'static str,
        arguments: &impl serde::Serialize,
        data: &[u8],
    ) -> Result<(T, Vec<u8>), LearnerError> {
        // The process counts as broken until this call succeeds.
        if self.broken.replace(true) {
            return Err(LearnerError::torch("its Python process has failed"));
        }
        match self.requests.send(&(method, arguments), data).and_then(|()| self.requests.receive()) {
            Ok((Reply::Ok(value), data)) => {
                self.broken.set(false);
                Ok((value, data))
            }
            Ok((Reply::Setup(reason), _)) => Err(LearnerError::torch(reason)),
            Ok((Reply::Err(reason), _)) => Err(self.diagnose(method, reason)),
            Err(Failure::GivenUp(source)) => Err(LearnerError::Group { what: method, source }),
            Err(Failure::Io(error)) => Err(self.diagnose_io_error(method, &error)),
        }
    }

    /// Explains a broken channel by how the process exited, if it did.
    fn diagnose_io_error(&self, method: &'static str, error: &std::io::Error) -> LearnerError {
        match self.child.borrow_mut().wait(Duration::from_secs(5)) {
            Some(status) if status.signal() == Some(libc::SIGKILL) => LearnerError::PythonKilled,
            Some(status) => self.diagnose(method, format!("python3 ended with {status}; the learner's log says why")),
            None => self.diagnose(method, format!("python3 gave no usable answer: {error}")),
        }
    }

    /// Decides whether a failure is this rank's own. PyTorch reports the loss of another rank like any other error, but
    /// in that case the coordinator says so soon afterwards.
    fn diagnose(&self, what: &'static str, message: String) -> LearnerError {
        match poll_for(self.fencing_delay, || (self.outage)()) {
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
