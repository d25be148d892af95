//! `quorum answer`: a model's response to every row of a data set. The sample-only run stays beside the output until
//! that is complete, so the same command resumes. A command that differs only in `--to` uses it too.

use crate::answers::generate::{RUN_SUBDIR, generate_answers};
use crate::answers::rows::{self, Row};
use crate::commands::late_check::check_queried_model;
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::digest::digest_text;
use crate::runs::subrun::Subruns;
use crate::runs::work_dir;
use crate::show::print;
use crate::trial::short_answers;
use anyhow::{Context, ensure};
use clap::Args;
use quorum_cluster::logging;
use quorum_core::config::sources;
use quorum_core::text::count;
use quorum_core::{RunConfig, TaskKind};
use quorum_data::schema::Schema;
use quorum_output::documents::DocumentTable;
use quorum_preflight::prepare::unlabelled_data;
use quorum_store::ledger::{History, Ledger};
use quorum_store::rundir::LEDGER;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The file in a work directory that has the digest of its request.
const REQUEST: &str = "request";

#[derive(Debug, Clone, Args)]
pub struct AnswerOptions {
    /// Use this run's checkpoint and settings instead of --model.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: Option<PathBuf>,
    /// Step of the checkpoint, `last`, or `best` for the highest held-out accuracy. Default: the last good one.
    #[arg(long, value_name = "N", value_parser = crate::models::checkpoint::parse_step)]
    pub step: Option<u64>,
    /// New .jsonl, .csv, .xlsx or .parquet file. If interrupted, the same command resumes from FILE.work.
    #[arg(long, value_name = "FILE")]
    pub to: PathBuf,
    /// Also sample N responses to each question at eval.temperature, and write their majority vote and agreement.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub samples: u32,
    /// Rollout workers to start on this machine. Default: 1. With 0, it waits for workers that you start yourself.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
}

pub(crate) fn run(run: &RunOptions, options: &AnswerOptions) -> anyhow::Result<()> {
    ensure!(run.test.is_none(), "answer reads --data; to measure accuracy on --test, use `quorum eval`");
    let queried = QueriedModel::new(run, options.run_dir.as_deref(), options.step)?;
    // No bundled model and data by default.
    let mut config = queried.configuration(&["data.train="])?;
    ensure!(!config.model.path.is_empty(), "give a model: --model MODEL, or quorum answer RUN_DIR");
    ensure!(!config.data.train.is_empty(), "give the questions: --data FILE, or --data FOLDER --question TEXT");
    config.data.test.clear();
    check_queried_model(&queried, run)?;

    // The output has a question column, so inside the data folder it would be read as another split.
    let folder = config.data.train.rsplit_once('#').map_or("", |(folder, _)| folder);
    let schema = Schema::from_section(&config.data);
    let output = DocumentTable::new(&options.to, &queried.inputs(&config).data(folder), schema.clone())?;
    let mut config = run.fetch_inputs(config, false)?;
    if !queried.is_run() {
        config = short_answers::adapt(run, config, |config| Ok(unlabelled_data(config)?))?;
    }
    let reads_whole_responses = config.vote.extract.whole;

    let (work, lock) = claim_work_dir(&options.to, &digest_request(run, options, &config))?;
    let with_votes = options.samples > 0;
    let write = |rows: &[Row]| match &schema {
        Some(schema) => output.write(rows, rows::field_columns(schema, with_votes)),
        None => output.write(rows, rows::answer_columns(rows, with_votes)),
    };
    let written = queried.prepare_weights(config, &work).and_then(|(_, config)| {
        let subruns = Subruns::with_remote_workers(run);
        let rows = generate_answers(&subruns, &config, options.samples, &work)?;
        Ok((write(&rows)?, rows))
    });
    match &written {
        Ok((shortened @ 1.., _)) => logging::notify(&format!(
            "shortened {} to fit the workbook; {} keeps the whole texts, so the same command with a .csv or .jsonl \
             file beside it samples nothing again",
            count(*shortened, "cell"),
            work.display()
        )),
        Ok(_) => work_dir::release(lock, &work, false),
        Err(_) => work_dir::release(lock, &work, is_worth_resuming(&work.join(RUN_SUBDIR).join(LEDGER))),
    }
    let (_, rows) = written?;

    let advice = match schema {
        Some(_) => Some("no JSON object; `quorum label --voter MODEL` asks a model field by field"),
        None if reads_whole_responses => None,
        None => Some("no boxed answer; if the model answers in a few words, pass --short-answers"),
    };
    print_summary(&rows, &options.to, advice)?;
    if let Some(places) = output.describe_lists() {
        print(&places);
    }
    Ok(())
}

/// Digests what decides the answers. An input that has been changed since has another time.
fn digest_request(run: &RunOptions, options: &AnswerOptions, config: &RunConfig) -> String {
    let mut inputs = Vec::from_iter(sources::split(&config.data.train).into_iter().map(PathBuf::from));
    inputs.push(config.model.path.clone().into());
    inputs.extend(options.run_dir.iter().chain(&run.model).map(|dir| dir.join("checkpoints")));
    let times = Vec::from_iter(inputs.iter().map(|path| path.metadata().and_then(|file| file.modified()).ok()));
    let settings = quorum_core::config::digest(config);
    digest_text(&format!("{settings} {inputs:?} {times:?} {:?} {}", options.step, options.samples))
}

/// Locks the work directory of `to`, or else an unused one beside it that has answers to the same request.
fn claim_work_dir(to: &Path, request: &str) -> anyhow::Result<(PathBuf, File)> {
    let claim = |work: &Path| work_dir::claim(work, "answer", |_| false);
    let own = to.with_added_extension("work");
    if !own.exists() {
        let beside = fs::read_dir(quorum_core::durable::parent(to)).into_iter().flatten().flatten();
        for work in beside.map(|entry| entry.path()).filter(|path| path.extension() == Some("work".as_ref())) {
            if fs::read_to_string(work.join(REQUEST)).is_ok_and(|stored| stored == request)
                && let Ok(lock) = claim(&work)
            {
                return Ok((work, lock));
            }
        }
    }
    let lock = claim(&own)?;
    // Answers that are there already belong to the request that began them.
    if !own.join(RUN_SUBDIR).exists() {
        fs::write(own.join(REQUEST), request).with_context(|| format!("cannot write to {}", own.display()))?;
    }
    Ok((own, lock))
}

/// A run that only checked its choices would stand in the way of a corrected list.
fn is_worth_resuming(ledger: &Path) -> bool {
    if !ledger.exists() {
        return false;
    }
    let Ok(History { evals, .. }) = Ledger::inspect(ledger) else { return true };
    evals.is_empty() || evals.iter().any(|answer| answer.purpose != TaskKind::Spell.name())
}

/// Prints what was written and what went wrong. If most responses lack an answer, `advice` completes the
/// sentence "N of M responses have …".
fn print_summary(rows: &[Row], to: &Path, advice: Option<&str>) -> anyhow::Result<()> {
    let count_rows = |matches: fn(&Row) -> bool| rows.iter().filter(|row| matches(row)).count() as u64;
    print(&format!("wrote {} to {}", count(rows.len() as u64, "row"), to.display()));
    if let Some((row, error)) = rows.iter().find_map(|row| Some((row.row, row.error.as_ref()?))) {
        let failed = count(count_rows(|row| row.error.is_some()), "row");
        logging::notify(&format!("{failed} could not be answered (see the column `error`); row {row}: {error}"));
    }

    let responses = count_rows(|row| row.response.is_some());
    ensure!(responses > 0, "no row could be answered");
    let cut_off = count_rows(|row| row.finish_reason.as_deref() == Some("length"));
    if cut_off > 0 {
        logging::notify(&format!(
            "{} reached the token limit; --set eval.max_new_tokens=N raises it",
            count(cut_off, "response")
        ));
    }

    let answers = count_rows(|row| row.answer.is_some());
    if let Some(advice) = advice
        && 2 * answers < responses
    {
        logging::notify(&format!("{} of {responses} responses have {advice}", responses - answers));
    }
    Ok(())
}
