//! `quorum train`: a run from preparation to report.

use crate::general::{forgetting, replay};
use crate::options::RunOptions;
use crate::runs::active::{GRACE_PERIOD, start_run};
use crate::runs::lifecycle::{EXIT_HALTED, find_run_to_continue, is_complete, start_watchdog};
use crate::runs::runtime::block_on;
use crate::show::{Progress, Report, Style, print, report, table};
use crate::voters;
use crate::voters::voting::Voters;
use anyhow::{Context, anyhow, ensure};
use quorum_cluster::logging;
use quorum_cluster::member::StopSignals;
use quorum_core::config::RunConfig;
use quorum_core::{shell, text};
use quorum_labels::choices::START_AGAIN;
use quorum_labels::inputs::RunInputs;
use quorum_model::{Arithmetic, ModelConfig};
use quorum_preflight::plan::Model;
use quorum_preflight::plan::time::Job;
use quorum_preflight::prepare::fit::lacking;
use quorum_preflight::prepare::general::{ReplaySources, checks_at_end, open_own_check};
use quorum_preflight::prepare::{Prepared, RunRequest, configuration, prepare};
use quorum_server::run::{Handle, RunEnd};
use quorum_server::service::bind;
use quorum_server::{launcher, trace};
use quorum_store::ledger::{Ledger, supervised_per_step};
use quorum_store::mirror::{self, Bucket, Mirror};
use quorum_store::record::skipped;
use quorum_store::rundir::{ENDPOINTS, REPORT, RunDir};
use serde_json::Value;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Exit status after SIGUSR1: the batch system starts the job again.
const AGAIN: u8 = 75;
/// A pseudo signal number, meaning that `--answers-only` stopped the run.
const ANSWERED: u8 = u8::MAX;
const PARTIAL: &str =
    "rollout.partial: responses continue with the newest weights available, so the run is not bitwise reproducible";
/// Interval between polls of the run's status.
const GLANCE: Duration = Duration::from_millis(200);

pub(super) fn run(options: RunOptions) -> anyhow::Result<ExitCode> {
    block_on(drive(&options))
}

async fn drive(options: &RunOptions) -> anyhow::Result<ExitCode> {
    // The parser misses conflicts between options on different sides of a sub-command.
    ensure!(!options.go_on || options.resume.is_none(), "--continue cannot be used with --resume");
    ensure!(!options.stay || !options.answers_only, "--stay cannot be used with --answers-only");
    let mut request = options.request();
    if options.go_on {
        request.resume = find_run_to_continue(&request)?;
    }
    request.resume = request.resume.clone().or_else(|| voters::train::find_interrupted(&request));
    from_mirror(options, &mut request).await?;
    if let Some(file) = &options.choices
        && let Some(dir) = request.resume.clone()
    {
        file.keep_for(&dir, &mut request);
    }
    // Install the handler early, because SIGUSR1 terminates the process by default.
    let mut give_back = signal(SignalKind::user_defined1())?;
    let config = configuration(&request)?;
    if let Some(line) = lacking(&config) {
        return Err(anyhow!(line));
    }
    let style = options.progress.resolved();
    let traces = trace::TraceOptions::new(options.trace, options.otlp.as_deref())?;
    if quorum_preflight::prepare::is_biased(&config) {
        tracing::warn!("{}", quorum_preflight::prepare::BIASED);
    }
    check_flags(options, &config)?;
    quorum_preflight::prepare::schema::check(&config)?;
    let bucket = mirror::configured_bucket(&config.run.mirror).context("run.mirror")?;
    let config = options.fetch_inputs(config, true)?;
    let mut sockets = bind(&config.cluster)?;
    // Validate the voters before creating the run.
    let is_new = config.teacher.has_voters() && request.resume.is_none();
    let voters = is_new.then(|| Voters::open(&config, options)).transpose()?;
    let replay_sources = ReplaySources::open(&config)?;
    if config.forgetting.check {
        // A mistake in these would otherwise show only after the last step.
        open_own_check(&config)?;
    }
    let mut prepared = prepare(&request, config).await?;
    if request.resume.is_none() {
        // At once, so that the user can stop a run that would take days.
        better_recipe(options, &request, &prepared.material)
            .iter()
            .for_each(|note| logging::notify(&format!("note: {note}")));
    }
    let needs_replay = replay::is_unanswered(&prepared) && !options.answers_only;
    let needs_ballots = !voters::train::list_unanswered(&prepared).is_empty();
    if needs_replay || needs_ballots {
        // The runs in which these models answer listen at the same addresses.
        drop(sockets);
        let dir = prepared.dir.clone();
        let mut stop = StopSignals::watch()?;
        let cut_short = |end, signal| cut_short(end, signal, &dir, &resuming(&dir, options));
        let answered = async {
            if needs_replay {
                prepared = replay::collect(prepared, &replay_sources, options).await?;
            }
            if needs_ballots {
                prepared = voters::train::collect_ballots(prepared, voters, options).await?;
            }
            anyhow::Ok(prepared)
        };
        prepared = tokio::select! {
            biased;
            number = stop.next() => return cut_short(RunEnd::Stopped, number),
            _ = give_back.recv() => return cut_short(RunEnd::Preempted, 0),
            answered = answered => answered.inspect_err(|_| {
                logging::notify(&format!("the answers so far are kept; resume with: {}", resuming(&dir, options)));
            })?,
        };
        sockets = bind(&prepared.material.config.cluster)?;
    }
    replay::attach(&mut prepared, &replay_sources)?;
    if !options.engine_url.is_empty() {
        prepared.notes.push(quorum_server::run::SERVED.to_owned());
    }
    if prepared.material.config.rollout.partial {
        prepared.notes.push(PARTIAL.to_owned());
    }
    let inputs = prepared.material.clone();
    let dir = prepared.dir.clone();
    if is_complete(&prepared) && !options.stay {
        conclude(&check_and_finish(&inputs, &dir, options).await?, style);
        return Ok(ExitCode::SUCCESS);
    }
    let progress = Arc::new(Progress::new(style));
    let mirror = match bucket {
        Some(bucket) => Some(mirror_to(bucket, &prepared).await?),
        None => None,
    };
    let (ledger, running) = start_run(options, &traces, prepared, sockets, progress.clone(), mirror.clone())?;
    let watchdog = start_watchdog(&running.handle, &inputs.config, &resuming(&dir, options))?;
    let (end, signal, preempted) = wait(&running.handle, &mut give_back, options.answers_only).await?;
    let over = matches!(end, RunEnd::Complete | RunEnd::Halted(_));
    if let Some(mirror) = mirror {
        let left = preempted.map(|since| inputs.config.cluster.preempt_seconds - since.elapsed().as_secs_f64());
        logging::notify("finishing the copy in run.mirror; Ctrl-C gives it up");
        let mut stop = StopSignals::watch()?;
        tokio::select! {
            () = mirror.finish(time_for_last_copy(over, left)) => {}
            _ = stop.next() => mirror.finish(Duration::ZERO).await,
        }
    }
    if options.stay && over {
        progress.close();
        conclude(&check_and_finish(&inputs, &dir, options).await?, style);
        StopSignals::watch()?.next().await;
        running.end(&RunEnd::Stopped).await;
        dir.remove(ENDPOINTS);
        return Ok(ExitCode::SUCCESS);
    }
    running.end(&end).await;
    drop(watchdog);
    dir.remove(ENDPOINTS);
    drop(ledger);
    progress.close();
    if over {
        conclude(&check_and_finish(&inputs, &dir, options).await?, style);
    }
    cut_short(end, signal, &dir, &resuming(&dir, options))
}

fn better_recipe(options: &RunOptions, request: &RunRequest, inputs: &RunInputs) -> Option<String> {
    let json = std::fs::read(std::path::Path::new(&inputs.config.model.path).join("config.json")).ok()?;
    let shapes = ModelConfig::from_json(&json).ok().filter(|model| model.family.arithmetic > Arithmetic::Library)?;
    let model = &Model::new(shapes, false);
    let test_questions = inputs.questions().into();
    let on_cpus = options.engine_url.is_empty() && options.devices().are_cpus() && !inputs.config.learner.uses_torch();
    Job { model, processor: inputs.processor()?, train: inputs.train().input_rows(), test_questions }.better_recipe(
        request,
        &inputs.config,
        on_cpus,
        None,
    )
}

/// Timeout for the final copy to the mirror. `notice` is the time that a preempted run has left, in seconds.
fn time_for_last_copy(over: bool, notice: Option<f64>) -> Duration {
    match notice {
        Some(seconds) => Duration::try_from_secs_f64(seconds).unwrap_or_default().max(GRACE_PERIOD),
        None if over => mirror::LONGEST_COPY,
        None => GRACE_PERIOD,
    }
}

/// Checks the flags against the configuration and the local processes to be started.
fn check_flags(options: &RunOptions, config: &RunConfig) -> anyhow::Result<()> {
    options.check_engines(config)?;
    ensure!(
        config.teacher.votes() || !options.answers_only,
        "--answers-only needs a teacher: set teacher.samples, e.g. to 16"
    );
    match (options.workers, options.devices() == launcher::Devices::default()) {
        (0, true) => Ok(()),
        (0, false) => {
            let whose = "--device and --learner-device are for the processes that --workers N starts";
            Err(anyhow!("{whose}; give --device to rollout-worker and learner themselves"))
        }
        (n, _) => Ok(launcher::check_run(n, config, &options.devices())?),
    }
}

/// Reports why a run ended early and returns the exit code.
/// `again` is the command to resume with. A halt is already explained in the report.
fn cut_short(end: RunEnd, signal: u8, dir: &RunDir, again: &str) -> anyhow::Result<ExitCode> {
    match end {
        RunEnd::Complete => Ok(ExitCode::SUCCESS),
        RunEnd::Halted(_) => Ok(ExitCode::from(EXIT_HALTED)),
        RunEnd::Failed(reason) if !dir.ledger().exists() || reason.ends_with(START_AGAIN) => Err(anyhow!("{reason}")),
        RunEnd::Failed(reason) => Err(anyhow!("{reason}; resume with: {again}")),
        RunEnd::Preempted => {
            logging::notify(&format!("preempted; resume with: {again}"));
            Ok(ExitCode::from(AGAIN))
        }
        RunEnd::Stopped if signal == ANSWERED => {
            print(&format!(
                "the pseudo-labels are ready; check them with `quorum compare {0}` or correct them with `quorum \
                 review {0}`, and train on them with --set teacher.run={0}",
                shell::path(dir.path())
            ));
            Ok(ExitCode::SUCCESS)
        }
        RunEnd::Stopped => {
            logging::notify(&format!("stopped; resume with: {again}"));
            Ok(ExitCode::from(128u8.saturating_add(signal)))
        }
    }
}

/// The command to resume the run, with the same worker and device flags.
fn resuming(dir: &RunDir, options: &RunOptions) -> String {
    let only = if options.answers_only { " --answers-only" } else { "" };
    let word = |word: &String| if word.starts_with("--") { word.clone() } else { shell::word(word).into_owned() };
    let device_flags: String = options.device_flags().iter().map(|w| format!(" {}", word(w))).collect();
    format!("quorum resume {} --workers {}{device_flags}{only}", shell::path(dir.path()), options.workers)
}

/// A run that is resumed from S3 is fetched into its directory first, and then resumed there.
async fn from_mirror(options: &RunOptions, request: &mut RunRequest) -> anyhow::Result<()> {
    let Some(text) = request.resume.as_ref().and_then(|r| r.to_str()).filter(|r| Bucket::looks_like(r)) else {
        return match &options.run_dir {
            Some(_) => Err(anyhow!(
                "--run-dir is only for resuming from s3://BUCKET/PREFIX; to name the directory of a new run, use \
                 --out DIR"
            )),
            None => Ok(()),
        };
    };
    let dir =
        options.run_dir.clone().ok_or_else(|| anyhow!("resuming {text} needs --run-dir DIR, an empty directory"))?;
    let steps = mirror::restore(&Bucket::parse(text)?, &dir).await?;
    logging::notify(&format!("restored {text} with {} into {}", text::count(steps, "step"), dir.display()));
    request.resume = Some(dir);
    Ok(())
}

/// Starts mirroring the run to a bucket.
async fn mirror_to(bucket: Bucket, prepared: &Prepared) -> anyhow::Result<Mirror> {
    let keep = prepared.material.config.checkpoint.keep;
    Ok(Mirror::start(bucket, &prepared.dir, &prepared.run_id, prepared.epoch, keep).await?)
}

/// Prints a finished run's report as a table, or as a JSON line.
fn conclude(report: &Report, style: Style) {
    match style {
        Style::Json => print(&serde_json::json!({"event": "report", "report": report}).to_string()),
        _ => print(table(report).trim_end()),
    }
}

/// Waits for the run's end, a signal or, with `answers_only`, the teacher's answers.
/// Also returns the signal number and the time of SIGUSR1.
async fn wait(
    handle: &Handle,
    give_back: &mut Signal,
    answers_only: bool,
) -> anyhow::Result<(RunEnd, u8, Option<Instant>)> {
    let mut stop = StopSignals::watch()?;
    let answered = |status: &Value| matches!(status["doing"]["phase"].as_str(), Some("sample" | "train"));
    let mut preempted = None;
    let number = loop {
        tokio::select! {
            end = handle.ended() => return Ok((end, 0, preempted)),
            _ = give_back.recv() => {
                preempted.get_or_insert_with(Instant::now);
                handle.preempt().await;
            }
            number = stop.next() => break number,
            () = until(handle, answered), if answers_only => break ANSWERED,
        }
    };
    handle.stop(RunEnd::Stopped).await;
    Ok((handle.ended().await, number, None))
}

/// Polls the run's status until `enough` returns true.
async fn until(run: &Handle, enough: impl Fn(&Value) -> bool) {
    while !enough(&run.status().await.unwrap_or_default()) {
        tokio::time::sleep(GLANCE).await;
    }
}

/// Writes the report, and adds the check for forgetting if one is due. A stop signal gives up the check alone.
async fn check_and_finish(inputs: &RunInputs, dir: &RunDir, options: &RunOptions) -> anyhow::Result<Report> {
    let report = finish(inputs, dir)?;
    let config = &inputs.config;
    let is_trained = !report.checkpoint.is_empty() && report.halted.is_empty();
    if !(is_trained && checks_at_end(config) && forgetting::is_applicable(config)) {
        return Ok(report);
    }
    // The workers of such a run have left, and this machine may be far too small for the model.
    if options.workers == 0 || !options.engine_url.is_empty() {
        if report.forgetting.is_none() {
            logging::notify("note: the check for forgetting needs local workers; `quorum compare` runs it");
        }
        return Ok(report);
    }
    let request = forgetting::CheckRequest {
        run_dir: dir.path().to_owned(),
        step: None,
        settings: config.forgetting.clone(),
        options: options.clone(),
        workers: None,
    };
    let mut stop = StopSignals::watch()?;
    tokio::select! {
        checked = tokio::task::spawn_blocking(move || request.check_or_warn()) => checked?,
        _ = stop.next() => logging::notify("stopped the check for forgetting; `quorum compare` repeats it"),
    }
    finish(inputs, dir)
}

/// Writes report.json and the per-question files from the ledger.
fn finish(inputs: &RunInputs, dir: &RunDir) -> anyhow::Result<Report> {
    let history = Ledger::inspect(&dir.ledger())?;
    let per_step = supervised_per_step(&inputs.config);
    let questions = if inputs.config.eval.enabled { inputs.questions() } else { 0 };
    let skipped = skipped::report(inputs, &history.quarantine);
    let report = report(&history, &dir.path().display().to_string(), questions, per_step, skipped)?;
    let recovery = quorum_store::ledger::recover(&history, per_step)?;
    for (version, evaluation) in &recovery.evaluations {
        dir.write_evaluation(*version, report.steps, evaluation)?;
    }
    dir.write(REPORT, &format!("{:#}\n", serde_json::to_value(&report)?))?;
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_copy_gets_all_the_time_there_is() {
        assert_eq!(time_for_last_copy(true, None), mirror::LONGEST_COPY);
        assert_eq!(time_for_last_copy(false, Some(900.0)).as_secs(), 900);
        assert_eq!([None, Some(-1.0)].map(|notice| time_for_last_copy(false, notice)), [GRACE_PERIOD; 2]);
    }
}
