//! `quorum status`: text for people on a terminal, JSON for programs.
//!
//! `quorum status` finds a live run by its directory, `--http ADDR` or `--coordinator URL`. In a pipe or with `--json`,
//! it prints `outcome`, `verdict`, `committed`, `steps`, `doing`, `rows`, `repeating`, `waiting`, `pace`,
//! `evaluations`, `members`, `lost_members`, `last_step`, `reason` and `state` (`running`, `complete`, `failed`,
//! `halted`, `stopped` or `preempted`). If the run has already finished, it prints the outcome and exits with 1.
//! `--watch` exits with 0 only if the run completes. For health checks, `--member ID` fails unless that process has
//! joined.

mod client;
mod watch;

pub(crate) use client::StatusOptions;

use anyhow::bail;
use client::{RunFinished, fetch_status};
use quorum_output::print;
use serde_json::Value;
use std::process::ExitCode;

pub(crate) fn run(options: &StatusOptions) -> anyhow::Result<ExitCode> {
    if options.watch {
        if let Some(id) = &options.member {
            bail!("--watch shows the whole run, not {id} alone: leave out --member (and QUORUM_ID), or --watch");
        }
        return watch::watch(options);
    }

    let status = fetch_status(options);
    if let Err(error) = &status
        && let Some(finished) = error.downcast_ref::<RunFinished>()
    {
        show_finished_run(finished, options.json)?;
    }
    let status = status?;
    match &options.member {
        Some(id) => print_json(find_member(&status, id)?)?,
        None if options.json || !watch::is_terminal() => print_json(&status)?,
        None => print::styled(&watch::render_to_fit(&status, "\n"))?,
    }
    Ok(ExitCode::SUCCESS)
}

fn show_finished_run(finished: &RunFinished, json: bool) -> anyhow::Result<()> {
    if json {
        print_json(&finished.status)?;
    } else if let Some(outcome) = &finished.outcome {
        quorum_cluster::logging::notify(&outcome.lines().join("\n"));
    }
    Ok(())
}

fn find_member<'a>(status: &'a Value, id: &str) -> anyhow::Result<&'a Value> {
    let members = status["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    if let Some(member) = members.iter().find(|member| member["id"] == id) {
        return Ok(member);
    }
    let ids: Vec<_> = members.iter().filter_map(|member| member["id"].as_str()).collect();
    bail!("{id} is not a member of the run; members are: {}", ids.join(", "))
}

fn print_json(value: &Value) -> anyhow::Result<()> {
    print::show(&format!("{value:#}\n"))
}
