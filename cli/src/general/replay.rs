//! Collects the start model's responses to the questions that a run replays.
//! They enter the ledger before the first step, so a resumed run trains on the same rows.

use super::ask::{ask, make_short_answer_config};
use crate::options::RunOptions;
use crate::runs::subrun::Subruns;
use crate::runs::work_dir::remove_work;
use crate::show::stages::{self, Stage};
use anyhow::{Context, anyhow, ensure};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::config::ReplaySection;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_preflight::prepare::Prepared;
use quorum_preflight::prepare::general::ReplaySources;
use quorum_preflight::prepare::stored_run::json_write;
use quorum_store::ledger::{REPLAY, Write};
use quorum_votes::forgetting::TaskAnswers;
use quorum_votes::replay::{Replay, ReplayRow, drop_task_answers};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

/// The work directory inside the run directory. It is removed once the responses are in the ledger.
const WORK: &str = "replay";

/// Whether the start model has still to answer.
pub(crate) fn is_unanswered(prepared: &Prepared) -> bool {
    prepared.inputs.config.replay_rows() > 0 && !prepared.history.meta.contains_key(REPLAY)
}

/// Collects and commits the responses, then reopens the run.
pub(crate) async fn collect(
    mut prepared: Prepared,
    sources: &ReplaySources,
    options: &RunOptions,
) -> anyhow::Result<Prepared> {
    let began = Instant::now();
    let config = prepared.inputs.config.clone();
    let questions = sources.choose(&config, prepared.inputs.train().input_rows().records())?;
    let run_dir = std::path::absolute(prepared.dir.path())?;
    let work = run_dir.join(WORK);
    let subruns = Subruns::with_workers(options, options.workers);
    for note in prepared.notes.drain(..) {
        notify(&note);
    }

    let replay =
        tokio::task::spawn_blocking(move || ask_start_model(&subruns, &config, &questions, &run_dir)).await??;
    let seconds = Write::Seconds { epoch: prepared.epoch, seconds: began.elapsed().as_secs_f64() };
    prepared.ledger.commit(vec![json_write(REPLAY, &replay)?, seconds]).await?;
    remove_work(&work);
    Ok(prepared.reopened()?)
}

/// `questions` has a list of records for each of `replay.sources`.
fn ask_start_model(
    subruns: &Subruns,
    run: &RunConfig,
    questions: &[Vec<Record>],
    run_dir: &Path,
) -> anyhow::Result<Replay> {
    let mut config = make_short_answer_config(run)?;
    // At the run's own addresses, so that its workers and scrapers find this run too.
    config.cluster = run.cluster.clone();
    config.cluster.colocate = false;

    let all_questions = questions.concat();
    stages::begin(
        Stage::Replay,
        &format!("the start model answers {} for replay", count(all_questions.len() as u64, "general question")),
    );
    let mut replies = ask(subruns, &config, &all_questions, &run_dir.join(WORK), Some(run_dir))?.into_iter();

    let mut replay = Replay::default();
    for (name, records) in run.replay.sources.iter().zip(questions) {
        let answered = records.iter().zip(replies.by_ref());
        let mut rows = Vec::from_iter(answered.filter_map(|(record, reply)| ReplayRow::new(record, reply?)));
        ensure!(
            !rows.is_empty(),
            "replay.sources: the start model answered no question of `{name}`; start a run without that source"
        );
        // On other images, the same words are answers to other questions, which the model should keep.
        if name == ReplaySection::OWN {
            drop_task_answers(&mut rows, &TaskAnswers::new(run));
        }
        replay.sources.push(rows);
    }
    Ok(replay)
}

/// Gives the run the rows that its ledger holds, if it replays any.
pub(crate) fn attach(prepared: &mut Prepared, sources: &ReplaySources) -> anyhow::Result<()> {
    let Some(stored) = prepared.history.meta.get(REPLAY) else { return Ok(()) };
    let replay = serde_json::from_str(stored).context("cannot read the replayed rows in the ledger")?;
    let inputs = Arc::get_mut(&mut prepared.inputs).context("the run is in use before it began")?;
    inputs.attach_replay(replay, sources.records()).map_err(|source| {
        let name = inputs.config.replay.sources.get(source).map_or("", String::as_str);
        anyhow!("replay.sources: `{name}` lacks images that this run replays; put them back to resume it")
    })
}
