//! The steps before training: finding the run to resume, checking the flags and advising the user.

use crate::general::forgetting;
use crate::labelling::run_dir::refuse_labelling;
use crate::options::RunOptions;
use crate::runs::lifecycle::find_run_to_continue;
use crate::runs::stored::list_runs_in;
use crate::show::stages::{self, Stage};
use crate::voters;
use crate::voters::voting::Voters;
use anyhow::{anyhow, bail, ensure};
use quorum_cluster::logging;
use quorum_coordinator::launcher;
use quorum_coordinator::service::{PublicAddress, addresses};
use quorum_core::config::{self, RunConfig};
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::general::checks_at_end;
use quorum_preflight::prepare::{Prepared, RunRequest, label_limit, prepare};
use quorum_store::mirror::{self, Bucket};
use quorum_store::rundir::CONFIG;
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use std::path::Path;

const LISTED_RUNS: usize = 10;
const PARTIAL_NOTE: &str =
    "rollout.partial: responses continue with the newest weights available, so the run is not bitwise reproducible";

/// Turns the flags into a request, which names the local directory of the run to resume if there is one.
pub(super) async fn build_request(options: &RunOptions) -> anyhow::Result<RunRequest> {
    // The parser misses conflicts between options on different sides of a sub-command.
    ensure!(!options.go_on || options.resume.is_none(), "--continue cannot be used with --resume");
    ensure!(!options.stay || !options.answers_only, "--stay cannot be used with --answers-only");
    if let Some(dir) = &options.resume {
        refuse_labelling(dir)?;
        refuse_folder_of_runs(dir)?;
    }

    let mut request = options.request();
    if options.go_on {
        request.resume = find_run_to_continue(&request)?;
    }
    if request.resume.is_none() {
        request.resume = voters::train::find_interrupted(&request);
    }
    restore_from_mirror(options, &mut request).await?;
    Ok(request)
}

/// If `dir` is no run but has runs in it, fails with the commands for the newest of them.
fn refuse_folder_of_runs(dir: &Path) -> anyhow::Result<()> {
    let mut runs = list_runs_in(dir);
    if runs.is_empty() {
        return Ok(());
    }
    runs.sort_by_cached_key(|run| run.metadata().and_then(|metadata| metadata.modified()).ok());
    let mut message = format!("{} is a folder with {}; name one:", shell::path(dir), count(runs.len() as u64, "run"));
    for run in runs.iter().rev().take(LISTED_RUNS) {
        message += &format!("\n  quorum resume {}", shell::path(run));
    }
    bail!(message)
}

/// If the run to resume is on S3, downloads it into `--run-dir` and points the request there.
async fn restore_from_mirror(options: &RunOptions, request: &mut RunRequest) -> anyhow::Result<()> {
    let location = request.resume.as_deref().and_then(Path::to_str);
    let Some(url) = location.filter(|location| Bucket::looks_like(location)) else {
        ensure!(
            options.run_dir.is_none(),
            "--run-dir is only for resuming from s3://BUCKET/PREFIX; to name the directory of a new run, use --out DIR"
        );
        return Ok(());
    };

    let dir =
        options.run_dir.clone().ok_or_else(|| anyhow!("resuming {url} needs --run-dir DIR, an empty directory"))?;
    let steps = mirror::restore(&Bucket::parse(url)?, &dir).await?;
    logging::notify(&format!("restored {url} with {} into {}", count(steps, "step"), dir.display()));
    request.resume = Some(dir);
    Ok(())
}

/// Applies `--device auto` and the defaults for servers, and says what they chose.
pub(super) fn place_on_devices(
    options: &mut RunOptions,
    request: &RunRequest,
    config: RunConfig,
) -> anyhow::Result<RunConfig> {
    if options.workers > 0 {
        options.note_idle_gpus();
    }
    let stored = match &request.resume {
        Some(dir) if options.auto.is_some() || !options.engine_url.is_empty() => {
            Some(LOADER.load_resolved(&dir.join(CONFIG), &[])?)
        }
        _ => None,
    };
    let setup = options.place_training(&config, stored.as_ref())?;
    if let Some(refusal) = setup.refusal {
        bail!(refusal);
    }
    options.check_vllm()?;
    for note in &setup.notes {
        logging::notify(note);
    }
    Ok(if setup.settings.is_empty() { config } else { config::apply_settings(&config, &setup.settings)? })
}

/// Checks the flags against the configuration and the local processes to be started.
pub(super) fn check_flags(options: &RunOptions, config: &RunConfig) -> anyhow::Result<()> {
    options.check_engines(config)?;
    ensure!(
        config.teacher.votes() || !options.answers_only,
        "--answers-only needs a teacher: set teacher.samples, e.g. to 16"
    );

    let devices = options.devices();
    if options.workers > 0 {
        launcher::check_run(options.workers, config, &devices)?;
    } else if devices != launcher::Devices::default() {
        bail!(
            "--device and --learner-device are for the processes that --workers N starts; give --device to \
             rollout-worker and learner themselves"
        );
    } else if options.group_seconds.is_some() {
        logging::notify("warning: --group-seconds has no effect with --workers 0; give it to learner itself");
    }
    Ok(())
}

/// Opens the voters of a new run. A resumed run may have all their answers already.
pub(super) fn open_voters_if_new(
    options: &RunOptions,
    request: &RunRequest,
    config: &RunConfig,
) -> anyhow::Result<Option<Voters>> {
    if !config.teacher.has_voters() || request.resume.is_some() {
        return Ok(None);
    }
    options.check_start_voter(config)?;
    Voters::open(config, options).map(Some)
}

/// Opens the run again with a higher response limit, if its labels need one.
pub(super) async fn fit_limit_to_labels(mut prepared: Prepared) -> anyhow::Result<Prepared> {
    let Some(config) = label_limit::raise_limit(&prepared).await? else { return Ok(prepared) };
    let mut notes = std::mem::take(&mut prepared.notes);
    notes.push(format!(
        "responses of at most {} tokens instead of {}, because the labels are long (rollout.max_new_tokens)",
        config.rollout.max_new_tokens, prepared.inputs.config.rollout.max_new_tokens
    ));
    let request = RunRequest { resume: Some(prepared.dir.path().to_owned()), ..RunRequest::default() };
    drop(prepared);
    Ok(Prepared { notes, ..prepare(&request, config).await? })
}

/// Numbers what the run has to do.
pub(super) fn plan_stages(options: &RunOptions, inputs: &RunInputs) {
    let config = &inputs.config;
    let trains = !options.answers_only;
    let tests = config.eval.enabled && inputs.questions() > 0;
    let has_own_teacher = config.teacher.votes() && !config.teacher.has_voters();
    let checks = trains && options.can_ask_any_model() && checks_at_end(config) && forgetting::is_applicable(config);

    let mut planned = Vec::new();
    planned.extend((trains && config.replay_rows() > 0).then_some(Stage::Replay));
    planned.extend(voters::voting::list_stages(config));
    planned.extend(tests.then_some(Stage::StartAnswers));
    planned.extend(has_own_teacher.then_some(Stage::Teacher));
    planned.extend(trains.then_some(Stage::Training));
    planned.extend(tests.then_some(Stage::TrainedAnswers));
    planned.extend(checks.then_some(Stage::Forgetting));
    stages::plan(planned);
}

/// Names the dashboard before the models' long first answers, unless each of their runs takes another port.
pub(super) fn announce_dashboard(config: &RunConfig) {
    if let Ok((_, http)) = addresses(&config.cluster)
        && http.port() != 0
    {
        logging::notify(&format!("follow the run at {}/", PublicAddress::for_dashboard(&config.cluster, http).url()));
    }
}

/// Adds the notes on inference servers and partial rollouts to those that the run prints at its start.
pub(super) fn add_sampling_notes(options: &RunOptions, prepared: &mut Prepared) {
    if !options.engine_url.is_empty() {
        prepared.notes.push(quorum_coordinator::run::SERVED.to_owned());
    }
    if prepared.inputs.config.rollout.partial {
        prepared.notes.push(PARTIAL_NOTE.to_owned());
    }
}
