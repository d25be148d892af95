//! `quorum train`: a run from preparation to report.

pub(super) mod advice;
mod choices;
mod ending;
mod final_report;
mod memory;
mod setup;
mod trackers;

use super::rewind;
use crate::general::replay;
use crate::options::RunOptions;
use crate::runs::active::{GRACE_PERIOD, start_run};
use crate::runs::lifecycle::{EXIT_HALTED, is_complete, start_watchdog};
use crate::runs::pending;
use crate::runs::runtime::block_on;
use crate::runs::work_dir::remove_work;
use crate::runs::{join_lines, layout};
use crate::show::Progress;
use crate::voters;
use crate::voters::voting::Voters;
use anyhow::{Context, bail};
use ending::{StopCause, TrainingEnd, announce_end, format_resume_command, wait_for_end};
use final_report::write_and_print_report;
use quorum_cluster::logging;
use quorum_cluster::member::StopSignals;
use quorum_coordinator::authority::Authority;
use quorum_coordinator::run::RunEnd;
use quorum_coordinator::service::{Sockets, bind};
use quorum_coordinator::trace::TraceOptions;
use quorum_core::config::{OnTrip, RunConfig};
use quorum_core::shell;
use quorum_core::text::REWIND_ADVICE;
use quorum_preflight::prepare::fit::lacking;
use quorum_preflight::prepare::general::{ReplaySources, open_own_check};
use quorum_preflight::prepare::{
    BIASED, PrepareError, Prepared, RunRequest, configuration, decisions, is_biased, prepare, prepare_checked, schema,
};
use quorum_store::mirror::{self, Bucket, Mirror};
use quorum_store::rundir::ENDPOINTS;
use quorum_votes::inputs::RunInputs;
use setup::{
    add_sampling_notes, announce_dashboard, build_request, check_flags, fit_limit_to_labels, open_voters_if_new,
    place_on_devices, plan_stages,
};
use std::ops::ControlFlow;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use trackers::{finish_trackers, start_trackers};

pub(crate) fn run(options: RunOptions) -> anyhow::Result<ExitCode> {
    let options = pending::restore(options)?;
    advice::check_known_labels(&options)?;
    let mut upgraded_run = None;
    let ended = block_on(drive(&options, &mut upgraded_run));
    let Some(dir) =
        upgraded_run.filter(|_| ended.as_ref().is_err_and(|error| error.to_string().contains(REWIND_ADVICE)))
    else {
        return ended;
    };
    let (retained, _) = block_on(rewind::take_back(&dir, false))?;
    logging::notify(&format!("this release gives the repeated steps other weights; returning to step {retained}"));
    logging::flush();
    // A process can serve the metrics of one run only.
    Err(Command::new(std::env::current_exe()?).args(std::env::args_os().skip(1)).exec().into())
}

/// Sets `upgraded_run` to the run's directory, if this command takes it over from another release.
async fn drive(options: &RunOptions, upgraded_run: &mut Option<PathBuf>) -> anyhow::Result<ExitCode> {
    let mut request = build_request(options).await?;
    // Install the handler early, because SIGUSR1 terminates the process by default.
    let mut preemption = signal(SignalKind::user_defined1())?;

    let config = configuration(&request)?;
    if let Some(what_is_missing) = lacking(&config) {
        bail!(what_is_missing);
    }
    let mut options = layout::apply_default(options, &config);
    let given_settings = request.set.clone();
    choices::apply(&mut options, &mut request)?;
    let config = if request.set == given_settings { config } else { configuration(&request)? };
    let config = place_on_devices(&mut options, &request, config)?;
    let options = &options;
    let traces = TraceOptions::new(options.trace, options.otlp.as_deref())?;
    check_settings(options, &config)?;
    let bucket = mirror::configured_bucket(&config.run.mirror).context("run.mirror")?;

    // Open every input first, so that a mistake in one shows before the run is created.
    let config = options.fetch_inputs(config, true)?;
    let mut sockets = bind(&config.cluster)?;
    if config.cluster.uses_secrets() {
        Authority::open()?;
    }
    let voters = open_voters_if_new(options, &request, &config)?;
    let replay_sources = ReplaySources::open(&config)?;
    if config.forgetting.check {
        open_own_check(&config)?;
    }

    let mut prepared = match request.resume {
        Some(_) => prepare_resumed(&request, config).await?,
        None => prepare_checked(None, &request, config, |inputs| check_new_run(options, inputs)).await?,
    };
    *upgraded_run = prepared.is_upgraded.then(|| prepared.dir.path().to_owned());
    let trial = prepared.dir.path().join(pending::WORK);
    if trial.exists() {
        remove_work(&trial);
    }
    if choices::announce_refusal(prepared.dir.path(), &decisions::read(&prepared.history)) {
        return Ok(ExitCode::from(EXIT_HALTED));
    }
    if request.resume.is_none() {
        choices::note_missing_trial(options, &request);
        // At once, so that the user can stop a run that would take days.
        advice::suggest_better_recipe(options, &request, &prepared.inputs);
    }

    if !is_complete(&prepared) {
        layout::warn_of_dropped_hook(prepared.dir.path(), options);
    }
    layout::save(&prepared.dir, options)?;
    plan_stages(options, &prepared.inputs);
    let missing = MissingAnswers::find(options, &prepared);
    if missing.replay || missing.ballots {
        // The runs in which these models answer listen at the same addresses.
        drop(sockets);
        announce_dashboard(&prepared.inputs.config);
        let run_dir = Some(prepared.dir.path()).filter(|_| options.workers == 0);
        join_lines::announce_early(&prepared.inputs.config, &prepared.run_id, run_dir, options)?;
        prepared = match missing.collect(options, prepared, &replay_sources, voters, &mut preemption).await? {
            ControlFlow::Continue(prepared) => prepared,
            ControlFlow::Break(exit_code) => return Ok(exit_code),
        };
        sockets = bind(&prepared.inputs.config.cluster)?;
    }
    prepared = fit_limit_to_labels(prepared).await?;
    replay::attach(&mut prepared, &replay_sources)?;
    add_sampling_notes(options, &mut prepared);

    if let Some(end) = find_earlier_end(options, &prepared).filter(|_| !options.stay) {
        for warning in prepared.notes.iter().filter(|note| note.starts_with("warning:")) {
            logging::notify(warning);
        }
        write_and_print_report(&prepared.inputs, &prepared.dir, options, None).await?;
        // They may have missed steps, or be new.
        finish_trackers(start_trackers(&prepared), &end).await?;
        if end == RunEnd::Complete {
            let run = shell::path(prepared.dir.path());
            logging::notify(&format!("this run is finished; to train for longer: quorum extend {run} --steps N"));
        }
        return announce_end(end, None, &prepared.dir, options);
    }
    train(options, prepared, sockets, &traces, bucket, &mut preemption).await
}

/// Opens a run to resume it. If the weights of its last step are lost, the steps that led to them are due again.
async fn prepare_resumed(request: &RunRequest, config: RunConfig) -> anyhow::Result<Prepared> {
    let prepared = prepare(request, config.clone()).await?;
    let Some(loss) = rewind::find_lost_result(&prepared) else { return Ok(prepared) };
    let dir = prepared.dir.path().to_owned();
    drop(prepared);
    let (retained, _) = rewind::take_back_to_whole_checkpoint(&dir).await?;
    logging::notify(&format!("warning: {loss}; the steps after step {retained} are trained again"));
    Ok(prepare(request, config).await?)
}

/// How the run ended before this command, unless it is to go on. Only `resume` lets the sentinel judge anew.
fn find_earlier_end(options: &RunOptions, prepared: &Prepared) -> Option<RunEnd> {
    let is_complete = is_complete(prepared);
    let is_overruled = prepared.inputs.config.sentinel.on_trip == OnTrip::Note;
    match prepared.history.halted() {
        Some(why) if !is_overruled && (options.go_on || is_complete) => Some(RunEnd::Halted(why.to_owned())),
        _ => is_complete.then_some(RunEnd::Complete),
    }
}

/// Starts a prepared run, waits for its end, shuts it down and reports the result.
async fn train(
    options: &RunOptions,
    prepared: Prepared,
    sockets: Sockets,
    traces: &TraceOptions,
    bucket: Option<Bucket>,
    preemption: &mut Signal,
) -> anyhow::Result<ExitCode> {
    let inputs = prepared.inputs.clone();
    let dir = prepared.dir.clone();
    let progress = Arc::new(Progress::new(options.progress));
    let mirror = match bucket {
        Some(bucket) => Some(start_mirror(bucket, &prepared).await?),
        None => None,
    };
    let trackers = start_trackers(&prepared);
    let (ledger, active_run) = start_run(options, traces, prepared, sockets, progress.clone(), mirror.clone())?;
    let watchdog = start_watchdog(&active_run.handle, &inputs.config, &format_resume_command(&dir, options))?;

    let ending = wait_for_end(&active_run.handle, preemption, options.answers_only).await?;
    if let Some(mirror) = mirror {
        finish_mirror(mirror, &ending, &inputs.config).await?;
    }

    if options.stay && ending.is_finished() {
        progress.close();
        write_and_print_report(&inputs, &dir, options, Some(active_run.handle.clone())).await?;
        finish_trackers(trackers, &ending.end).await?;
        // Keep serving the dashboard until a stop signal arrives.
        StopSignals::watch()?.next().await;
        active_run.end(&RunEnd::Stopped).await;
        dir.remove(ENDPOINTS);
        return announce_end(ending.end, None, &dir, options);
    }

    // The dashboard stays up for the measurements that follow training.
    let run = active_run.handle.clone();
    let server = active_run.end_but_keep_serving(&ending.end).await;
    drop(watchdog);
    progress.close();
    let reported =
        if ending.is_finished() { write_and_print_report(&inputs, &dir, options, Some(run)).await } else { Ok(()) };
    server.farewell().await;
    server.stop().await;
    dir.remove(ENDPOINTS);
    finish_trackers(trackers, &ending.end).await?;
    drop(ledger);
    reported?;
    announce_end(ending.end, ending.stop_cause, &dir, options)
}

fn check_new_run(options: &RunOptions, inputs: &RunInputs) -> Result<(), PrepareError> {
    memory::check(options, inputs)?;
    quorum_votes::reward_functions::check(inputs).map_err(PrepareError::Unfit)
}

fn check_settings(options: &RunOptions, config: &RunConfig) -> anyhow::Result<()> {
    if is_biased(config) {
        tracing::warn!("{BIASED}");
    }
    check_flags(options, config)?;
    schema::check(config)?;
    Ok(())
}

/// The answers that a run still needs before its first step.
struct MissingAnswers {
    /// The start model's answers to the general questions that training replays.
    replay: bool,
    /// The voters' answers to the training questions.
    ballots: bool,
}

impl MissingAnswers {
    fn find(options: &RunOptions, prepared: &Prepared) -> Self {
        Self {
            replay: replay::is_unanswered(prepared) && !options.answers_only,
            ballots: !voters::train::list_unanswered(prepared).is_empty(),
        }
    }

    /// Adds the answers to the run. Breaks with the command's exit code if a signal arrives first.
    async fn collect(
        self,
        options: &RunOptions,
        mut prepared: Prepared,
        replay_sources: &ReplaySources,
        voters: Option<Voters>,
        preemption: &mut Signal,
    ) -> anyhow::Result<ControlFlow<ExitCode, Prepared>> {
        let dir = prepared.dir.clone();
        let mut stop = StopSignals::watch()?;
        let collection = async {
            if self.replay {
                prepared = replay::collect(prepared, replay_sources, options).await?;
            }
            if self.ballots {
                prepared = voters::train::collect_ballots(prepared, voters, options).await?;
            }
            anyhow::Ok(prepared)
        };

        let give_up = |end, cause| announce_end(end, cause, &dir, options).map(ControlFlow::Break);
        let collected = tokio::select! {
            biased;
            number = stop.next() => return give_up(RunEnd::Stopped, Some(StopCause::Signal(number))),
            _ = preemption.recv() => return give_up(RunEnd::Preempted, None),
            collected = collection => collected,
        };
        if collected.is_err() {
            let resume_command = format_resume_command(&dir, options);
            logging::notify(&format!("the answers so far are kept; resume with: {resume_command}"));
        }
        collected.map(ControlFlow::Continue)
    }
}

/// Starts mirroring the run to a bucket.
async fn start_mirror(bucket: Bucket, prepared: &Prepared) -> anyhow::Result<Mirror> {
    let keep = prepared.inputs.config.checkpoint.keep;
    Ok(Mirror::start(bucket, &prepared.dir, &prepared.run_id, prepared.epoch, keep).await?)
}

/// Waits for the last copy to the mirror. A stop signal gives it up.
async fn finish_mirror(mirror: Mirror, ending: &TrainingEnd, config: &RunConfig) -> anyhow::Result<()> {
    let seconds_left = ending.preempted_at.map(|at| config.cluster.preempt_seconds - at.elapsed().as_secs_f64());
    let can_wait = ending.is_finished() || ending.was_saved_on_request;
    logging::notify("finishing the copy in run.mirror; Ctrl-C gives it up");
    let mut stop = StopSignals::watch()?;
    tokio::select! {
        () = mirror.finish(time_for_last_copy(can_wait, seconds_left)) => {}
        _ = stop.next() => mirror.finish(Duration::ZERO).await,
    }
    Ok(())
}

/// Timeout for the final copy to the mirror. `notice` is the time that a preempted run has left, in seconds.
fn time_for_last_copy(can_wait: bool, notice: Option<f64>) -> Duration {
    match notice {
        Some(seconds) => Duration::try_from_secs_f64(seconds).unwrap_or_default().max(GRACE_PERIOD),
        None if can_wait => mirror::LONGEST_COPY,
        None => GRACE_PERIOD,
    }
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
