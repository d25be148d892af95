//! Chooses the settings that a new run leaves open, and gives a resumed run those that it began with.

use super::memory;
use crate::options::RunOptions;
use crate::runs::layout;
use crate::runs::pending;
use crate::runs::subrun::run_visibly;
use crate::trial::OpenRun;
use quorum_cluster::logging::notify;
use quorum_core::config;
use quorum_core::shell;
use quorum_preflight::plan::choose::Scope;
use quorum_preflight::prepare::decisions::{self, Decision, Topic, list_settings, read_key};
use quorum_preflight::prepare::{RunRequest, configuration};
use quorum_store::ledger::Ledger;
use quorum_store::rundir::{LEDGER, RunDir};
use std::path::Path;

const NO_TRIAL: &str = "note: a trial needs workers on this machine, so this run has the paper's settings; `quorum \
                        probe` shows what Quorum would choose";

/// Says so if a new run without a method had no trial.
pub(super) fn note_missing_trial(options: &RunOptions, request: &RunRequest) {
    if options.workers == 0 && !options.answers_only && Scope::find(request) == Scope::Everything {
        notify(NO_TRIAL);
    }
}

/// Adds the chosen settings to `options` and `request`.
pub(super) fn apply(options: &mut RunOptions, request: &mut RunRequest) -> anyhow::Result<()> {
    let settings = match &request.resume {
        Some(dir) => list_stored_settings(dir, request),
        None => {
            request.decisions = decide(options, request)?;
            for decision in request.decisions.iter().filter(|decision| decision.topic != Topic::Declined) {
                notify(&decision.to_string());
            }
            list_settings(&request.decisions)
        }
    };
    options.set.extend(settings.iter().cloned());
    request.set.extend(settings);
    Ok(())
}

/// A recipe or a file that is given again would overrule what the run chose beside it.
fn list_stored_settings(dir: &Path, request: &RunRequest) -> Vec<String> {
    let given = config::list_given_keys(request.config.as_deref(), &request.set);
    if request.config.is_none() && !given.contains("recipe") {
        return Vec::new();
    }
    let Ok(history) = Ledger::inspect(&dir.join(LEDGER)) else { return Vec::new() };
    let mut settings = list_settings(&decisions::read(&history));
    settings.retain(|setting| !given.contains(read_key(setting)));
    settings
}

fn decide(options: &RunOptions, request: &mut RunRequest) -> anyhow::Result<Vec<Decision>> {
    let mut scope = Scope::find(request);
    if scope == Scope::Everything && (options.workers == 0 || options.answers_only) {
        scope = Scope::Options;
    }
    if scope == Scope::Nothing {
        return Ok(Vec::new());
    }
    let config = configuration(request)?;
    let run = OpenRun::new(options, request, &config, scope)?;
    let path = Path::new(&config.run.dir);
    // The directory stays locked during the trial.
    let mut _dir = None;
    if let Some(inputs) = &run.inputs {
        memory::refuse_certain_shortage(&run.options, inputs)?;
        quorum_votes::reward_functions::check(inputs).map_err(anyhow::Error::msg)?;
        let dir = RunDir::create(path)?;
        layout::save(&dir, options)?;
        pending::save(path, options)?;
        _dir = Some(dir);
        // Without --out, the directory's name would follow the clock.
        request.set.push(format!("run.dir={}", serde_json::json!(config.run.dir)));
        notify(&format!(
            "a short trial chooses the settings; if it is interrupted, go on with: quorum resume {}",
            shell::path(path)
        ));
    }
    run.decide(&path.join(pending::WORK), run_visibly)
}

/// Says so if the run has declined to train, with what to do instead.
pub(super) fn announce_refusal(dir: &Path, decisions: &[Decision]) -> bool {
    let Some(refusal) = decisions::find_refusal(decisions) else { return false };
    let mut flags = "--recipe mm_upt_lora".to_owned();
    for decision in decisions.iter().filter(|decision| matches!(decision.topic, Topic::Prompt | Topic::Images)) {
        flags.extend(decision.settings.iter().map(|setting| format!(" --set {}", shell::word(setting))));
    }
    notify(&refusal.to_string());
    notify(&format!("to insist, start a new run with {flags}"));
    notify(&format!("the start model with the chosen prompt: quorum export {} --step 0 --to DIR", shell::path(dir)));
    true
}
