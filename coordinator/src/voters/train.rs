//! The voters of a training run. Their ballots enter its ledger, in one transaction, as the teacher's answers.

use super::setup::VotingSetup;
use super::voting::Voters;
use crate::options::RunOptions;
use quorum_core::{Task, TaskKind};
use quorum_preflight::prepare::{Prepared, RunRequest};
use quorum_store::ledger::Write;
use quorum_store::rundir::{REPORT, RunDir};
use std::path::PathBuf;
use std::time::Instant;

/// The voters' work directory inside the run directory. Removed once the ballots are in the ledger.
const WORK: &str = "voters";

/// The unfinished run with voters that a repeated command names. Resuming it checks that the settings are the same.
pub(crate) fn find_interrupted(request: &RunRequest) -> Option<PathBuf> {
    let config = quorum_core::config::load(request.config.as_deref(), &request.set).ok()?;
    let dir = PathBuf::from(&config.run.dir);
    let is_unfinished = || RunDir::begun(&dir).is_ok_and(|begun| begun) && !dir.join(REPORT).exists();
    (config.teacher.has_voters() && !config.run.dir.is_empty() && is_unfinished()).then_some(dir)
}

/// The questions that the voters have still to answer.
pub(crate) fn list_unanswered(prepared: &Prepared) -> Vec<Task> {
    let inputs = &prepared.material;
    let questions = inputs.questions_by_teacher().get(&0).copied().filter(|_| inputs.config.teacher.has_voters());
    let tasks =
        (0..questions.unwrap_or(0)).map(|prompt_index| Task { purpose: TaskKind::Teach, step: 0, slot: prompt_index });
    tasks.filter(|task| !prepared.recovery.recovered.done.contains(task)).collect()
}

/// Collects and commits the ballots, then reopens the run. `voters` is `Some` if the voters were opened before the run.
pub(crate) async fn collect_ballots(
    mut prepared: Prepared,
    voters: Option<Voters>,
    options: &RunOptions,
) -> anyhow::Result<Prepared> {
    let inputs = prepared.material.clone();
    let tasks = list_unanswered(&prepared);
    let within = std::path::absolute(prepared.dir.path())?;
    let began = Instant::now();
    let work = within.join(WORK);
    let setup = VotingSetup { work: work.clone(), within, trains: true, options: options.clone() };
    // Print notes about the settings now, since voting is the longest part of the run.
    prepared.notes.drain(..).for_each(|note| quorum_cluster::logging::notify(&note));
    let ask = move || {
        let voters = voters.map_or_else(|| Voters::open(&inputs.config, &setup.options), Ok)?;
        let records = tasks.iter().map(|&task| inputs.record(task)).collect::<Result<Vec<_>, _>>()?;
        let votes = voters.collect_votes(&inputs, &records, &setup)?;
        let write = |((task, record), teacher_answer): ((&Task, &&quorum_data::Record), _)| {
            let outcome = serde_json::to_string(&teacher_answer)?;
            Ok(Write::Eval { version: 0, purpose: task.purpose.name(), slot: task.slot, row: record.row, outcome })
        };
        let ballots = tasks.iter().zip(&records).zip(votes.answers).map(write);
        ballots.chain([Ok(votes.voter_keys)]).collect::<anyhow::Result<Vec<_>>>()
    };
    let mut writes = tokio::task::spawn_blocking(ask).await??;
    writes.push(Write::Seconds { epoch: prepared.epoch, seconds: began.elapsed().as_secs_f64() });
    prepared.ledger.commit(writes).await?;
    if let Err(error) = std::fs::remove_dir_all(&work).or_else(|error| if work.exists() { Err(error) } else { Ok(()) })
    {
        tracing::warn!("cannot remove {}: {error}", work.display());
    }
    Ok(prepared.reopened()?)
}
