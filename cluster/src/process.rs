//! Processes that this one started.

pub use crate::os::dies_with_us;

use std::io::Read;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

/// Runs a program to its end and returns what it printed.
///
/// # Errors
/// Its last line that begins with `error: `, or else its last line; or that it cannot be started or takes longer than `patience`.
pub fn ask(command: &mut Command, patience: Duration) -> Result<String, String> {
    dies_with_us(command, libc::SIGKILL);
    let mut process = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|e| e.to_string())?;
    let (out, errors, start) =
        (process.stdout.take().map(read_aside), process.stderr.take().map(read_aside), Instant::now());
    let status = loop {
        match process.try_wait().map_err(|e| e.to_string())? {
            Some(status) => break status,
            None if start.elapsed() > patience => {
                // An error means that it has ended after all.
                let _ = process.kill().and_then(|()| process.wait());
                return Err(format!("it did not finish within {} s", patience.as_secs()));
            }
            None => std::thread::sleep(Duration::from_millis(5)),
        }
    };
    // A process that it left behind may hold a pipe open for a while.
    let text = |pipe: Option<Receiver<String>>| {
        pipe.and_then(|p| p.recv_timeout(Duration::from_secs(15)).ok()).unwrap_or_default()
    };
    if status.success() {
        return Ok(text(out));
    }
    let errors = text(errors);
    let told = errors.lines().rev().find_map(|line| line.strip_prefix("error: ")).or(errors.trim().lines().last());
    Err(told.map_or_else(|| status.to_string(), str::to_owned))
}

fn read_aside(mut pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (whole, text) = sync_channel(1);
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = pipe.read_to_end(&mut bytes);
        let _ = whole.send(String::from_utf8_lossy(&bytes).into_owned());
    });
    text
}

/// Kills a child that leads a process group of its own, with all that it started in turn. It must not have been waited for: its number may be another's then.
pub fn kill_group(leader: u32) {
    if let Ok(group) = i32::try_from(leader) {
        // SAFETY: a signal to the group of a child that is not reaped yet, so the number is still its own.
        unsafe { libc::kill(-group, libc::SIGKILL) };
    }
}
