//! A run's pseudo-labels at rest: stores those of `coordinator label`, and opens any run's for review.

use super::error::PrepareError;
use super::{first_rows, looked_at, new_run_id};
use quorum_core::{RunConfig, TaskKind, shell};
use quorum_labels::inputs::RunInputs;
use quorum_labels::known::Review;
use quorum_labels::pool::Labelled;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_store::ledger::{EvalRow, History, Ledger, POOLED, SAMPLE_ONLY, Write, pool_writes};
use quorum_store::rundir::{CONFIG, LEDGER, replace, reviewed};
use std::collections::HashSet;
use std::path::Path;

/// Writes a run without steps to `run.dir`, in place of any earlier one. Its review stays.
///
/// # Errors
/// It cannot be written.
pub fn save(inputs: &RunInputs, answered: &[(u64, TeacherAnswer)], labelled: &Labelled) -> Result<(), PrepareError> {
    let dir = Path::new(&inputs.config.run.dir);
    let ballots = |(slot, (row, answer)): (u32, &(u64, TeacherAnswer))| {
        let (purpose, outcome) = (TaskKind::Teach.name(), serde_json::to_string(answer)?);
        Ok(Write::Eval { version: 0, purpose, slot, row: *row, outcome })
    };
    let ballots: serde_json::Result<Vec<Write>> = (0..).zip(answered).map(ballots).collect();
    let mut writes = first_rows(&new_run_id(dir), inputs, Vec::new())?;
    writes.push(Write::Meta { key: SAMPLE_ONLY, value: true.to_string() });
    for part in [ballots, pool_writes(0, labelled)] {
        writes.extend(part.map_err(|e| PrepareError::Unfit(e.to_string()))?);
    }
    replace(dir, CONFIG, &inputs.config_toml)?;
    Ok(Ledger::create(&dir.join(LEDGER), &writes)?)
}

/// The questions of the run in `dir`, with the known labels that it began with, and its newest pseudo-labels before any decision.
///
/// # Errors
/// It has no pseudo-labels, or its data is not as it was.
pub fn under_review(dir: &Path, history: &History, config: RunConfig) -> Result<(RunInputs, Review), PrepareError> {
    let unfit = |why: &str| PrepareError::Unfit(format!("run {} {why}", shell::path(dir)));
    let teach = TaskKind::Teach.name();
    let last = if config.pools() { POOLED } else { teach };
    let version = history.evals.iter().filter(|e| e.purpose == last).map(|e| e.version).max().ok_or_else(|| {
        unfit(match config.teacher.votes() {
            true => "has no pseudo-labels yet; wait until its teacher has answered every row, or resume it",
            false => "has no pseudo-labels to review; `label` makes them, and so does `train` with --voter, --choices or --recipe adapt",
        })
    })?;
    let of = |purpose: &str| {
        let rows = history.evals.iter().filter(|e| e.version == version && e.purpose == purpose);
        let read = |e: &EvalRow| e.read::<TeacherAnswer>().map(|answer| (e.row, answer));
        let mut rows = rows.map(read).collect::<Result<Vec<_>, _>>()?;
        rows.sort_by_key(|(row, _)| *row);
        Ok::<_, PrepareError>(rows)
    };
    let (answered, pooled) = (of(teach)?, of(last)?);
    if !answered.iter().map(|(row, _)| row).eq(pooled.iter().map(|(row, _)| row)) {
        return Err(unfit("lacks some of its teacher's answers; resume it"));
    }
    let moved = |why: &str| unfit(&format!("needs its data, but {why}; give its path with --data"));
    let (mut inputs, gone) = looked_at(config, None)?;
    gone.map_or(Ok(()), |why| Err(moved(&why)))?;
    // The digest covers the rows that the run could use. Which those were is known if it answered them all, or skipped none.
    let (meta, mut used) = (|key: &str| history.meta.get(key).map(String::as_str), inputs.train().clone());
    let is_whole = meta("train_rows") == Some(&answered.len().to_string());
    let rows = HashSet::<_>::from_iter(answered.iter().map(|(row, _)| *row));
    used.retain(|record| !is_whole || rows.contains(&record.row));
    if (is_whole || meta("set_aside") == Some("0"))
        && meta("data_shown").is_some_and(|seen| seen != used.shown_digest())
    {
        return Err(moved(&format!("{} now holds other questions or images", shell::path(used.path()))));
    }
    inputs.known_labels = reviewed::initial(dir, history)?;
    let review = Review::new(&inputs, &inputs.config, &answered, &pooled, history.fusion().as_ref());
    Ok((inputs, review.map_err(|e| PrepareError::Unfit(e.to_string()))?))
}
