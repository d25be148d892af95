//! `quorum status --watch`: polls the run once a second until it ends. It redraws the screen on a terminal; in a pipe
//! it prints a line when something changes.

use super::client::{StatusOptions, fetch_status};
use crate::show::{render_screen, render_status_line, status_fingerprint};
use anyhow::{anyhow, bail};
use serde_json::Value;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive failed polls after which the coordinator is considered gone.
const MAX_FAILED_POLLS: u32 = 3;
/// Fallback terminal size, in rows and columns.
const DEFAULT_SIZE: (u16, u16) = (24, 80);

/// Switches to the terminal's alternate screen and hides the cursor.
const ENTER_FULL_SCREEN: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE_FULL_SCREEN: &str = "\x1b[?25h\x1b[?1049l";
const CURSOR_HOME: &str = "\x1b[H";
const CLEAR_REST_OF_LINE: &str = "\x1b[K";
const CLEAR_REST_OF_SCREEN: &str = "\x1b[J";

/// Whether stdout can be redrawn.
pub(super) fn is_terminal() -> bool {
    std::io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|t| t != "dumb")
}

/// Renders the status to fit the terminal, with `line_end` after each line.
pub(super) fn render_to_fit(status: &Value, line_end: &str) -> String {
    let (rows, columns) = console::Term::stdout().size_checked().unwrap_or(DEFAULT_SIZE);
    let lines = render_screen(status, columns.into(), usize::from(rows).saturating_sub(1));
    lines.iter().map(|line| format!("{line}{line_end}")).collect()
}

pub(super) fn watch(options: &StatusOptions) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let result = runtime.block_on(follow(options));
    // Do not wait for a status request that is still in flight.
    runtime.shutdown_background();
    result
}

async fn follow(options: &StatusOptions) -> anyhow::Result<ExitCode> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut display = StatusDisplay::open();
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

    let mut failed_polls = 0;
    loop {
        let options = options.clone();
        let poll = async {
            ticks.tick().await;
            tokio::task::spawn_blocking(move || fetch_status(&options)).await
        };
        let answer = tokio::select! {
            answer = poll => answer?,
            _ = interrupt.recv() => return Ok(ExitCode::from(130)),
            _ = terminate.recv() => return Ok(ExitCode::from(143)),
        };

        match answer {
            Ok(status) => {
                failed_polls = 0;
                if !display.show(status) {
                    return Ok(ExitCode::SUCCESS);
                }
                match display.state() {
                    "complete" => return Ok(ExitCode::SUCCESS),
                    "running" => {}
                    other => bail!("{}", display.describe_end(other)),
                }
            }
            Err(error) => {
                failed_polls += 1;
                let Some(last) = &display.last else { return Err(error) };
                if failed_polls == MAX_FAILED_POLLS {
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
        let terminal = is_terminal();
        if terminal {
            // The original content is restored on drop.
            print(ENTER_FULL_SCREEN);
        }
        Self { terminal, last: None }
    }

    /// Shows a status. Returns false if stdout is closed.
    fn show(&mut self, status: Value) -> bool {
        let shown = if self.terminal {
            let lines = render_to_fit(&status, &format!("{CLEAR_REST_OF_LINE}\r\n"));
            print(&format!("{CURSOR_HOME}{lines}{CLEAR_REST_OF_SCREEN}"))
        } else if self.last.as_ref().is_none_or(|last| status_fingerprint(last) != status_fingerprint(&status)) {
            print(&format!("{}\n", render_status_line(&status)))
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
        // Before the first reply, the run is taken to be running.
        match self.text("state") {
            "" => "running",
            state => state,
        }
    }

    fn describe_end(&self, state: &str) -> String {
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
            print(LEAVE_FULL_SCREEN);
            // Reprint the last status, so that it stays visible.
            if let Some(status) = &self.last {
                print(&render_to_fit(status, "\n"));
            }
        }
    }
}

/// Writes to stdout. Returns false if it is closed.
fn print(text: &str) -> bool {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_ok()
}
