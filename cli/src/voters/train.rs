//! The voters of a training run. Their ballots enter its ledger, in one transaction, as the teacher's answers.

use super::setup::VotingSetup;
use super::voting::Voters;
use crate::options::RunOptions;
use crate::runs::work_dir::remove_work;
use quorum_cluster::logging::notify;
use quorum_core::{Task, TaskKind};
use quorum_preflight::prepare::{Prepared, RunRequest};
use quorum_store::ledger::Write;
use quorum_store::rundir::{REPORT, RunDir};
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use std::path::PathBuf;
use std::time::Instant;

/// The voters' work directory inside the run directory. Removed once the ballots are in the ledger.
const WORK: &str = "voters";

/// The unfinished run with voters that a repeated command names. Resuming it checks that the settings are the same.
pub(crate) fn find_interrupted(request: &RunRequest) -> Option<PathBuf> {
    let config = LOADER.load(request.config.as_deref(), &request.set).ok()?;
    if !config.teacher.has_voters() || config.run.dir.is_empty() {
        return None;
    }
    let dir = PathBuf::from(&config.run.dir);
    let has_begun = RunDir::begun(&dir).unwrap_or(false);
    let is_unfinished = has_begun && !dir.join(REPORT).exists();
    is_unfinished.then_some(dir)
}

/// The questions that the voters have still to answer.
pub(crate) fn list_unanswered(prepared: &Prepared) -> Vec<Task> {
    let inputs = &prepared.inputs;
    if !inputs.config.teacher.has_voters() {
        return Vec::new();
    }
    let questions = inputs.questions_by_teacher().get(&0).copied().unwrap_or(0);
    let tasks = (0..questions).map(|slot| Task { purpose: TaskKind::Teach, step: 0, slot });
    tasks.filter(|task| !prepared.recovery.recovered.done.contains(task)).collect()
}

/// Collects and commits the ballots, then reopens the run. `voters` is `Some` if the voters were opened before the run.
pub(crate) async fn collect_ballots(
    mut prepared: Prepared,
    voters: Option<Voters>,
    options: &RunOptions,
) -> anyhow::Result<Prepared> {
    let inputs = prepared.inputs.clone();
    let tasks = list_unanswered(&prepared);
    let parent_dir = std::path::absolute(prepared.dir.path())?;
    let began = Instant::now();
    let work = parent_dir.join(WORK);
    let setup = VotingSetup { work: work.clone(), parent_dir, trains: true, options: options.clone() };

    // Print notes about the settings now, since voting is the longest part of the run.
    for note in prepared.notes.drain(..) {
        notify(&note);
    }

    let ask = move || {
        let voters = match voters {
            Some(voters) => voters,
            None => Voters::open(&inputs.config, &setup.options)?,
        };
        answer_tasks(&voters, &inputs, &tasks, &setup)
    };
    let mut writes = tokio::task::spawn_blocking(ask).await??;
    writes.push(Write::Seconds { epoch: prepared.epoch, seconds: began.elapsed().as_secs_f64() });
    prepared.ledger.commit(writes).await?;

    if work.exists() {
        remove_work(&work);
    }
    Ok(prepared.reopened()?)
}

/// Asks the voters, and returns the ledger entries that store their ballots as the answers to `tasks`.
fn answer_tasks(
    voters: &Voters,
    inputs: &RunInputs,
    tasks: &[Task],
    setup: &VotingSetup,
) -> anyhow::Result<Vec<Write>> {
    let records = tasks.iter().map(|&task| inputs.record(task)).collect::<Result<Vec<_>, _>>()?;
    let votes = voters.collect_votes(inputs, &records, setup)?;

    let mut writes = Vec::new();
    for (index, task) in tasks.iter().enumerate() {
        let row = records[index].row;
        let outcome = serde_json::to_string(&votes.read_answer(index)?)?;
        writes.push(Write::Eval { version: 0, purpose: task.purpose.name(), slot: task.slot, row, outcome });
    }
    writes.push(votes.voter_keys);
    Ok(writes)
}
