//! Warns of a poor choice of recipe, and prints the command to run instead.

use crate::options::RunOptions;
use crate::options::command_line::format_own_command;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_preflight::plan::Model;
use quorum_preflight::plan::advice::{Advice, Recommendation};
use quorum_preflight::plan::time::{Job, runs_on_cpus};
use quorum_preflight::prepare::RunRequest;
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use std::path::PathBuf;

pub(super) fn suggest_better_recipe(options: &RunOptions, request: &RunRequest, inputs: &RunInputs) {
    let Some(advice) = find_advice(options, request, inputs) else { return };
    notify(&format!("warning: {}", advice.text));
    if let Some(other) = advice.recommendation {
        // This run has taken its directory.
        let out = format!("{}-{}", inputs.config.run.dir.trim_end_matches('/'), other.recipe);
        notify(&format!("to switch, press Ctrl-C and run: {}", format_command(&other, Some(out.into()))));
    }
}

fn find_advice(options: &RunOptions, request: &RunRequest, inputs: &RunInputs) -> Option<Advice> {
    let config = &inputs.config;
    let model = Model::open_described(config)?;
    let job = Job::new(&model, inputs)?;

    let has_engine_url = !options.engine_url.is_empty();
    let on_cpus = options.workers > 0 && runs_on_cpus(config, &options.devices(), has_engine_url);
    job.advise(request, config, on_cpus, None)
}

/// Refuses a run's known labels if nothing labels the other rows. The configuration's own error names keys that the
/// user has not set.
pub(in crate::commands) fn check_known_labels(options: &RunOptions) -> anyhow::Result<()> {
    if options.known_labels.is_empty() || options.resume.is_some() {
        return Ok(());
    }
    let request = options.request();
    let mistakes = LOADER.load(request.config.as_deref(), &request.set).err().map(|error| error.mistakes());
    if !mistakes.iter().flatten().any(|mistake| mistake.starts_with("teacher.run needs a teacher")) {
        return Ok(());
    }
    let model = options.model.clone().unwrap_or_default();
    let remedy = match Recommendation::for_corrected_labels(&options.known_labels, &model.to_string_lossy()) {
        Some(other) => format!("run: {}", format_command(&other, options.out.clone())),
        None => "give that run as --voter too".to_owned(),
    };
    anyhow::bail!("--known-labels brings in only a person's labels, and the other rows need their voters; {remedy}")
}

/// This process's command line with another recipe and run directory.
fn format_command(other: &Recommendation, out: Option<PathBuf>) -> String {
    let is_replaced = |flag: &str, key: Option<&str>| {
        matches!(flag, "--recipe" | "--out") || key == Some("recipe") || key == Some("run.dir") && out.is_some()
    };
    let mut command = vec![format_own_command(is_replaced)];
    command.push(other.to_flags());
    command.extend(out.map(|out| format!("--out {}", shell::path(&out))));
    command.join(" ")
}
