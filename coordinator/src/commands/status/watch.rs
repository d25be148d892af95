//! `quorum status --watch`: polls the run once a second until it ends. It redraws the screen on a terminal; in a pipe
//! it prints a line when something changes.

use super::client::StatusClient;
use crate::show::{render_screen, render_status_line, status_fingerprint};
use anyhow::{anyhow, bail};
use serde_json::Value;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const EVERY: Duration = Duration::from_secs(1);
/// Number of consecutive failed polls after which the coordinator is considered gone.
const TRIES: u32 = 3;
/// Fallback terminal size, in rows and columns.
const USUAL: (u16, u16) = (24, 80);

/// Whether stdout can be redrawn.
pub(super) fn on_terminal() -> bool {
    std::io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|t| t != "dumb")
}

/// Renders the status to fit the terminal.
pub(super) fn fitting(status: &Value) -> Vec<String> {
    let (rows, columns) = console::Term::stdout().size_checked().unwrap_or(USUAL);
    render_screen(status, columns.into(), usize::from(rows).saturating_sub(1))
}

pub(super) fn watch(asking: &StatusClient) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let result = runtime.block_on(follow(asking.clone()));
    // Do not wait for a status request that is still in flight.
    runtime.shutdown_background();
    result
}

async fn follow(asking: StatusClient) -> anyhow::Result<ExitCode> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut display = StatusDisplay::open();
    let mut beats = tokio::time::interval(EVERY);
    beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut missed = 0;
    loop {
        let asking = asking.clone();
        let answer = async {
            beats.tick().await;
            tokio::task::spawn_blocking(move || asking.ask()).await
        };
        let answer = tokio::select! {
            answer = answer => answer?,
            _ = interrupt.recv() => return Ok(ExitCode::from(130)),
            _ = terminate.recv() => return Ok(ExitCode::from(143)),
        };
        match answer {
            Ok(status) => {
                missed = 0;
                if !display.show(status) {
                    return Ok(ExitCode::SUCCESS);
                }
                match display.state() {
                    "complete" => return Ok(ExitCode::SUCCESS),
                    "running" => {}
                    other => bail!("{}", display.ended(other)),
                }
            }
            Err(error) => {
                missed += 1;
                let Some(last) = &display.last else { return Err(error) };
                if missed == TRIES {
                    let last_status = render_status_line(last);
                    return Err(anyhow!("the coordinator went away; it was last seen at: {last_status} ({error:#})"));
                }
            }
        }
    }
}

/// The output mode and the last status shown.
struct StatusDisplay {
    terminal: bool,
    last: Option<Value>,
}

impl StatusDisplay {
    fn open() -> Self {
        let terminal = on_terminal();
        if terminal {
            // Switch to the alternate screen and hide the cursor. The original content is restored on drop.
            print(b"\x1b[?1049h\x1b[?25l");
        }
        Self { terminal, last: None }
    }

    /// Shows a status. Returns false if stdout is closed.
    fn show(&mut self, status: Value) -> bool {
        let shown = if self.terminal {
            let lines = fitting(&status).iter().map(|line| format!("{line}\x1b[K\r\n")).collect::<String>();
            print(format!("\x1b[H{lines}\x1b[J").as_bytes())
        } else if self.last.as_ref().is_none_or(|last| status_fingerprint(last) != status_fingerprint(&status)) {
            print(format!("{}\n", render_status_line(&status)).as_bytes())
        } else {
            true
        };
        self.last = Some(status);
        shown
    }

    fn text(&self, key: &str) -> &str {
        self.last.as_ref().and_then(|s| s.get(key)?.as_str()).unwrap_or_default()
    }

    fn state(&self) -> &str {
        // Older coordinators report no state, so assume that they are running.
        match self.text("state") {
            "" => "running",
            state => state,
        }
    }

    fn ended(&self, state: &str) -> String {
        let dir = quorum_core::shell::word(self.text("run_dir"));
        match self.text("reason") {
            // The reason for a halt already explains how to resume.
            reason if state == "halted" => reason.to_owned(),
            "" => format!("the run was {state}; resume with: quorum resume {dir}"),
            reason => format!("the run {state}: {reason}; resume with: quorum resume {dir}"),
        }
    }
}

impl Drop for StatusDisplay {
    fn drop(&mut self) {
        if self.terminal {
            print(b"\x1b[?25h\x1b[?1049l");
            // Reprint the last status, so that it stays visible.
            let lines = self.last.as_ref().map(fitting).unwrap_or_default();
            print(lines.iter().map(|line| format!("{line}\n")).collect::<String>().as_bytes());
        }
    }
}

/// Writes to stdout. Returns false if it is closed.
fn print(bytes: &[u8]) -> bool {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).is_ok()
}
