//! `quorum status`: text for people on a terminal, JSON for programs.

mod client;
mod watch;

pub(super) use client::StatusOptions;

use anyhow::{anyhow, bail};
use client::{RunFinished, StatusClient};
use serde_json::Value;
use std::process::ExitCode;

pub(super) fn run(options: &StatusOptions) -> anyhow::Result<ExitCode> {
    let asking = StatusClient(options.clone());
    if options.watch {
        if let Some(id) = &options.member {
            bail!("--watch shows the whole run, not {id} alone: leave out --member (and QUORUM_ID), or --watch");
        }
        return watch::watch(&asking);
    }
    let status = asking.ask();
    match status.as_ref().err().and_then(|e| e.downcast_ref::<RunFinished>()) {
        Some(RunFinished { status, .. }) if options.json => quorum_output::print::show(&format!("{status:#}\n"))?,
        Some(RunFinished { outcome: Some(outcome), .. }) => {
            quorum_cluster::logging::notify(&outcome.lines().join("\n"))
        }
        _ => {}
    }
    let status = status?;
    match &options.member {
        Some(id) => member(&status, id)?,
        None if options.json || !watch::on_terminal() => quorum_output::print::show(&format!("{status:#}\n"))?,
        None => quorum_output::print::styled(
            &watch::fitting(&status).iter().map(|line| format!("{line}\n")).collect::<String>(),
        )?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints what is known of one member.
fn member(status: &Value, id: &str) -> anyhow::Result<()> {
    let members = status.get("members").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    let member = members.iter().find(|m| m.get("id").and_then(Value::as_str) == Some(id));
    let member = member.ok_or_else(|| {
        let ids: Vec<_> = members.iter().filter_map(|m| m.get("id")?.as_str()).collect();
        anyhow!("{id} is not a member of the run; members are: {}", ids.join(", "))
    })?;
    quorum_output::print::show(&format!("{member:#}\n"))
}
