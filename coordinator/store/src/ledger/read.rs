//! Reads a ledger's history, at start-up and for `export`, reports and tests.

use super::seal::{BODY, Damaged, EVALS, GROUP, GROUPS, META, QUARANTINE, STEPS, check_group, int};
use quorum_core::task::TaskKind;
use rusqlite::{Connection, Row, params};
use std::collections::BTreeMap;

/// Columns of `eval_row`.
pub(super) const EVAL: &str = "version, purpose, slot, row, outcome, hash";

/// Each group's prompt index, with its encoding (`None` if its tokens were pruned) or its damage.
pub type EncodedGroups = Vec<(u32, Result<Option<Vec<u8>>, Damaged>)>;

/// A committed step.
#[derive(Debug, Clone, PartialEq)]
pub struct StepRow {
    pub step: u64,
    pub version: u64,
    pub digest: String,
    /// One line of metrics.jsonl.
    pub metrics: String,
    /// One line of timing.jsonl.
    pub timings: String,
    /// The checkpoint's name, or empty if the step has none.
    pub checkpoint: String,
    pub manifest: String,
}

/// A checkpoint the ledger names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointRow {
    pub name: String,
    /// Steps contained in it.
    pub steps: u64,
    /// SHA-256 of its MANIFEST.json.
    pub manifest: String,
}

/// An answered evaluation question.
#[derive(Debug, Clone, PartialEq)]
pub struct EvalRow {
    pub version: u64,
    pub purpose: String,
    pub slot: u32,
    pub row: u64,
    pub outcome: String,
}

/// A prompt that was quarantined during the run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuarantineRow {
    pub purpose: String,
    pub step: u64,
    pub slot: u32,
    pub row: u64,
    pub reasons: String,
}

/// Everything but the bodies of groups.
#[derive(Debug, Clone, Default)]
pub struct History {
    pub meta: BTreeMap<String, String>,
    pub steps: Vec<StepRow>,
    pub evals: Vec<EvalRow>,
    pub quarantine: Vec<QuarantineRow>,
    /// (step, prompt index) of the groups of uncommitted steps.
    pub open_groups: Vec<(u64, u32)>,
    /// Damaged groups that were removed for resampling. All belong to one step, or to open steps.
    pub dropped_groups: Vec<(u64, u32)>,
    /// Number of committed steps that were reopened as a result.
    pub taken_back: u64,
    /// Number of damaged groups in committed steps. Training no longer needs them, and the totals exclude them.
    pub damaged_groups: u64,
    /// Wall seconds of all epochs.
    pub seconds: f64,
    /// Training samples in all groups.
    pub samples: u64,
    /// Groups accepted from each worker.
    pub workers: BTreeMap<String, u64>,
    /// Last epoch; 0 = none yet.
    pub epoch: u64,
}

impl History {
    /// Empty if the run has not begun.
    pub fn run_id(&self) -> &str {
        self.meta.get("run_id").map_or("", String::as_str)
    }

    /// Named checkpoints, newest first.
    pub fn checkpoints(&self) -> Vec<CheckpointRow> {
        let named = self.steps.iter().rev().filter(|s| !s.checkpoint.is_empty());
        named
            .map(|s| CheckpointRow { name: s.checkpoint.clone(), steps: s.version, manifest: s.manifest.clone() })
            .collect()
    }

    /// Steps committed.
    pub fn committed(&self) -> u64 {
        self.steps.len() as u64
    }

    /// Why the sentinel halted the run, unless steps were committed since.
    pub fn halted(&self) -> Option<&str> {
        let (after, why) = self.meta.get("halted")?.split_once(' ')?;
        (after.parse() == Ok(self.committed())).then_some(why)
    }
}

/// The value of the `halted` meta key when the sentinel halts a run after `committed` steps.
pub fn halted_after(committed: u64, why: &str) -> String {
    format!("{committed} {why}")
}

pub(super) fn uint(row: &Row<'_>, i: usize) -> rusqlite::Result<u64> {
    row.get::<_, i64>(i).map(i64::unsigned_abs)
}

/// Columns of `step_row`.
pub(super) const STEP: &str = "step, version, digest, metrics, timings, checkpoint, manifest, hash";

/// A row of `STEP`, checked.
pub(super) fn step_row(r: &Row<'_>) -> rusqlite::Result<StepRow> {
    STEPS.check(r)?;
    Ok(StepRow {
        step: uint(r, 0)?,
        version: uint(r, 1)?,
        digest: r.get(2)?,
        metrics: r.get(3)?,
        timings: r.get(4)?,
        checkpoint: r.get(5)?,
        manifest: r.get(6)?,
    })
}

/// Reads the whole history, every row checked.
pub(super) fn history(c: &Connection) -> rusqlite::Result<History> {
    let steps = collect(c, &format!("SELECT {STEP} FROM steps ORDER BY step"), step_row)?;
    let evals = format!("SELECT {EVAL} FROM evals ORDER BY version, purpose, slot");
    let quarantine = "SELECT purpose, step, slot, row, reasons, hash FROM quarantine ORDER BY step, purpose, slot";
    let mut history = History {
        meta: collect(c, "SELECT key, value, hash FROM meta", meta_row)?.into_iter().collect(),
        evals: collect(c, &evals, eval_row)?,
        quarantine: collect(c, quarantine, quarantine_row)?,
        seconds: c.query_row("SELECT CAST(COALESCE(SUM(seconds), 0) AS REAL) FROM epochs", [], |r| r.get(0))?,
        epoch: c
            .query_row("SELECT MAX(epoch) FROM epochs", [], |r| r.get::<_, Option<i64>>(0))?
            .unwrap_or(0)
            .unsigned_abs(),
        steps,
        ..History::default()
    };
    count_groups(c, &mut history)?;
    super::conversion::convert_history(&mut history);
    Ok(history)
}

fn meta_row(r: &Row<'_>) -> rusqlite::Result<(String, String)> {
    META.check(r)?;
    Ok((r.get(0)?, r.get(1)?))
}

pub(super) fn eval_row(r: &Row<'_>) -> rusqlite::Result<EvalRow> {
    EVALS.check(r)?;
    Ok(EvalRow { version: uint(r, 0)?, purpose: r.get(1)?, slot: r.get(2)?, row: uint(r, 3)?, outcome: r.get(4)? })
}

fn quarantine_row(r: &Row<'_>) -> rusqlite::Result<QuarantineRow> {
    QUARANTINE.check(r)?;
    Ok(QuarantineRow { purpose: r.get(0)?, step: uint(r, 1)?, slot: r.get(2)?, row: uint(r, 3)?, reasons: r.get(4)? })
}

/// Adds the group totals to `history`, without reading bodies.
fn count_groups(c: &Connection, history: &mut History) -> rusqlite::Result<()> {
    let committed = history.committed();
    let mut statement = c.prepare(&format!("SELECT {GROUP} FROM groups ORDER BY step, slot"))?;
    let mut rows = statement.query([])?;
    while let Some(r) = rows.next()? {
        let step = uint(r, 0)?;
        if GROUPS.check(r).is_err() {
            history.damaged_groups += u64::from(step < committed);
            continue;
        }
        if step >= committed {
            history.open_groups.push((step, r.get(1)?));
        }
        history.samples += uint(r, 4)?;
        let worker = r.get_ref(7)?.as_str()?;
        match history.workers.get_mut(worker) {
            Some(groups) => *groups += 1,
            None if worker.is_empty() => {}
            None => drop(history.workers.insert(worker.to_owned(), 1)),
        }
    }
    Ok(())
}

/// A step's encoded groups in prompt order, with an error for each damaged one.
pub(super) fn groups(c: &Connection, step: u64) -> rusqlite::Result<EncodedGroups> {
    let mut statement = c.prepare_cached(&format!("SELECT {GROUP}, body FROM groups WHERE step = ?1 ORDER BY slot"))?;
    let rows = statement.query_map(params![int(step)], |r| {
        Ok((r.get(1)?, check_group(r).and_then(|()| r.get(BODY)).map_err(Damaged::from)))
    })?;
    rows.collect()
}

/// A step's auxiliary votes of one task kind, such as blind votes.
pub(super) fn side_votes(c: &Connection, step: u64, kind: TaskKind) -> rusqlite::Result<Vec<EvalRow>> {
    let mut statement = c.prepare_cached(&format!("SELECT {EVAL} FROM evals WHERE version = ?1 AND purpose = ?2"))?;
    statement.query_map(params![int(step), kind.name()], eval_row)?.collect()
}

fn collect<T>(c: &Connection, sql: &str, map: impl FnMut(&Row<'_>) -> rusqlite::Result<T>) -> rusqlite::Result<Vec<T>> {
    let mut statement = c.prepare(sql)?;
    let rows = statement.query_map([], map)?;
    rows.collect()
}
