//! `quorum answer`: a model's response to every row of a data set. The sample-only run stays beside the output until
//! that is complete, so the same command resumes.

use crate::answers::generate::{RUN_SUBDIR, generate_answers};
use crate::answers::rows::{self, Row};
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::subrun::Subruns;
use crate::runs::work_dir;
use crate::show::print;
use anyhow::ensure;
use clap::Args;
use quorum_cluster::logging;
use quorum_core::TaskKind;
use quorum_core::text::count;
use quorum_data::schema::Schema;
use quorum_output::documents::DocumentTable;
use quorum_store::ledger::{History, Ledger};
use quorum_store::rundir::LEDGER;
use std::path::{Path, PathBuf};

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
    queried.refuse_ruined_run()?;

    // The output has a question column, so inside the data folder it would be read as another split.
    let folder = config.data.train.rsplit_once('#').map_or("", |(folder, _)| folder);
    let schema = Schema::from_section(&config.data);
    let output = DocumentTable::new(&options.to, &queried.inputs(&config).data(folder), schema.clone())?;
    let config = run.fetch_inputs(config, false)?;

    let work = options.to.with_added_extension("work");
    let lock = work_dir::claim(&work, "answer", |_| false)?;
    let with_votes = options.samples > 0;
    let write = |rows: &[Row]| match &schema {
        Some(schema) => output.write(rows, rows::field_columns(schema, with_votes), None),
        None => output.write(rows, rows::answer_columns(rows, with_votes), None),
    };
    let rows = queried.prepare_weights(config, &work).and_then(|(_, config)| {
        let subruns = Subruns::with_remote_workers(run);
        let rows = generate_answers(&subruns, &config, options.samples, &work)?;
        write(&rows)?;
        Ok(rows)
    });
    let is_resumable = rows.is_err() && is_worth_resuming(&work.join(RUN_SUBDIR).join(LEDGER));
    work_dir::release(lock, &work, is_resumable);

    let advice = match schema {
        Some(_) => Some("no JSON object; `quorum label --voter MODEL` asks a model field by field"),
        None if run.short_answers => None,
        None => Some("no boxed answer; if the model answers in a few words, pass --short-answers"),
    };
    print_summary(&rows?, &options.to, advice)?;
    if let Some(places) = output.describe_lists() {
        print(&places);
    }
    Ok(())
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
