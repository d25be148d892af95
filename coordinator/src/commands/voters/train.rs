//! The voters of a training run. Their ballots enter its ledger, in one transaction, as the teacher's answers.

use super::{Panel, VotingSetup};
use crate::commands::options::RunOptions;
use quorum_core::{Task, TaskKind};
use quorum_preflight::prepare::Prepared;
use quorum_store::ledger::Write;
use std::time::Instant;

/// The voters' work directory inside the run directory. Removed once the ballots are in the ledger.
const WORK: &str = "voters";

/// The questions that the voters have still to answer.
pub(in crate::commands) fn unanswered(prepared: &Prepared) -> Vec<Task> {
    let inputs = &prepared.material;
    let questions = inputs.questions_by_teacher().get(&0).copied().filter(|_| inputs.config.teacher.has_voters());
    let tasks =
        (0..questions.unwrap_or(0)).map(|prompt_index| Task { purpose: TaskKind::Teach, step: 0, slot: prompt_index });
    tasks.filter(|task| !prepared.recovery.recovered.done.contains(task)).collect()
}

/// Collects and commits the ballots, then reopens the run. `panel` is `Some` if the voters were opened before the run.
pub(in crate::commands) async fn consulted(
    mut prepared: Prepared,
    panel: Option<Panel>,
    options: &RunOptions,
) -> anyhow::Result<Prepared> {
    let (inputs, options, tasks) = (prepared.material.clone(), options.clone(), unanswered(&prepared));
    let (within, began) = (std::path::absolute(prepared.dir.path())?, Instant::now());
    let work = within.join(WORK);
    let setup = VotingSetup { work: work.clone(), within, trains: true, workers: options.workers };
    // Print notes about the settings now, since voting is the longest part of the run.
    prepared.notes.drain(..).for_each(|note| quorum_cluster::logging::notify(&note));
    let ask = move || {
        let panel = panel.map_or_else(|| Panel::of(&inputs.config, &options), Ok)?;
        let records = tasks.iter().map(|&task| inputs.record(task)).collect::<Result<Vec<_>, _>>()?;
        let teacher_answers = panel.consult(&inputs, &records, &options, &setup)?;
        let write = |((task, record), teacher_answer): ((&Task, &&quorum_data::Record), _)| {
            let outcome = serde_json::to_string(&teacher_answer)?;
            Ok(Write::Eval { version: 0, purpose: task.purpose.name(), slot: task.slot, row: record.row, outcome })
        };
        tasks.iter().zip(&records).zip(teacher_answers).map(write).collect::<anyhow::Result<Vec<_>>>()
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
