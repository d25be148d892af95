//! Rebuilds the coordinator's start-up state from the ledger.

use crate::ledger::{CheckpointRow, EvalRow, History, LedgerError, Write};
use quorum_core::config::{MOST_LAG, RunConfig};
use quorum_core::health::Point;
use quorum_core::health::fields::FieldShares;
use quorum_core::task::TaskKind;
use quorum_labels::evaluate::{Evaluation, Graded};
use quorum_labels::fusion::Fusion;
use quorum_labels::known::Summary;
use quorum_labels::pool::Labelled;
use quorum_labels::teacher_answer::{Response, TeacherAnswer};
use quorum_scheduler::{Recovered, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Meta key that marks a sample-only run.
pub const SAMPLE_ONLY: &str = "sample_only";
/// Meta key of such a run: seconds from the first lease to the end of its last epoch.
pub const SAMPLING_SECONDS: &str = "sampling_seconds";

/// Replaces the task kind in `evals` rows that hold a generation's pseudo-labels. One transaction writes them all.
pub const POOLED: &str = "pool";

/// Meta key of the voter weights, written in the same transaction.
pub const FUSION: &str = "fusion";

/// Meta key of the replayed questions, with the start model's responses.
pub const REPLAY: &str = "replay";

/// Meta key of the known labels that the run began with.
pub const KNOWN_LABELS: &str = "known_labels";
/// Meta key of those that are about no row of its data, which it keeps for later runs.
pub const ABSENT_LABELS: &str = "absent_labels";
/// Meta key of the rows of earlier runs whose labels serve its own.
pub const EARLIER_ROWS: &str = "earlier_rows";
/// Meta key of the earlier wordings of its question.
pub const WORDINGS: &str = "wordings";
/// Meta keys of each row's content and each voter's weights, which its ballots belong to. Older runs lack them.
pub const ROW_KEYS: &str = "row_keys";
pub const VOTER_KEYS: &str = "voter_keys";
/// Meta key of what the known labels did to the newest pseudo-labels.
const KNOWN_SUMMARY: &str = "known_summary";

/// The writes that store the pool stage's result for the teacher of `version`.
pub fn pool_writes(version: u64, labelled: &Labelled) -> serde_json::Result<Vec<Write>> {
    let write = |(slot, (row, answer)): (u32, &(u64, TeacherAnswer))| {
        Ok(Write::Eval { version, purpose: POOLED, slot, row: *row, outcome: serde_json::to_string(answer)? })
    };
    let fusion = labelled.fusion.iter().map(|fusion| (FUSION, serde_json::to_string(fusion)));
    let known = labelled.known.iter().map(|summary| (KNOWN_SUMMARY, serde_json::to_string(summary)));
    let meta = fusion.chain(known).map(|(key, value)| Ok(Write::Meta { key, value: value? }));
    (0..).zip(&labelled.lessons).map(write).chain(meta).collect()
}

impl History {
    /// The JSON under a meta key of the ledger at `path`, if it has the key.
    pub fn json<T: serde::de::DeserializeOwned>(&self, path: &Path, key: &str) -> Result<Option<T>, LedgerError> {
        let value = self.meta.get(key).map(|json| serde_json::from_str(json)).transpose();
        value.map_err(|error| LedgerError::Damaged { path: path.into(), reason: format!("{key}: {error}") })
    }

    /// What the known labels did, once the pseudo-labels are computed.
    pub fn known_summary(&self) -> Option<Summary> {
        serde_json::from_str(self.meta.get(KNOWN_SUMMARY)?).ok()
    }

    /// The voter weights, once computed.
    pub fn fusion(&self) -> Option<Fusion> {
        serde_json::from_str(self.meta.get(FUSION)?).ok()
    }

    /// The rows of the teacher answers used for training: the pool stage's output if it ran, else the raw answers.
    pub fn teacher_answers(&self) -> impl Iterator<Item = &EvalRow> {
        let pooled: BTreeSet<u64> = self.evals.iter().filter(|e| e.purpose == POOLED).map(|e| e.version).collect();
        let kind = move |version| if pooled.contains(&version) { POOLED } else { TaskKind::Teach.name() };
        self.evals.iter().filter(move |e| e.purpose == kind(e.version))
    }
}

impl EvalRow {
    /// What the row stores as JSON: a [`Graded`] for an evaluation, otherwise a [`TeacherAnswer`].
    pub fn read<T: serde::de::DeserializeOwned>(&self) -> Result<T, Contradiction> {
        serde_json::from_str(&self.outcome).map_err(|e| self.damaged(e.to_string()))
    }

    fn damaged(&self, what: String) -> Contradiction {
        Contradiction::Evaluation { version: self.version, row: self.row, what }
    }
}

/// The state that the actor recovers from earlier epochs.
#[derive(Debug, Default)]
pub struct Recovery {
    pub recovered: Recovered,
    pub evaluations: BTreeMap<u64, Evaluation>,
    /// Votes of the teacher: version, row and vote.
    pub taught: Vec<(u64, u64, TeacherAnswer)>,
    /// The start model's free responses, by prompt index.
    pub spelled: Vec<(u32, Response)>,
    /// Newest first.
    pub checkpoints: Vec<CheckpointRow>,
    /// Metrics of the committed steps.
    pub points: Vec<Point>,
    #[doc(hidden)]
    pub field_shares: Vec<FieldShares>,
    /// Steps of the last good checkpoint of a run that the sentinel ended.
    pub good_checkpoint: Option<u64>,
    pub seconds: f64,
    pub samples: u64,
    pub quarantined: u64,
    /// Quarantined training rows, each with the first step that skips it.
    pub bad_rows: BTreeMap<u64, u64>,
}

/// Rows that contradict each other.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Contradiction {
    #[error("the ledger is damaged: step {after} is followed by step {step} with version {version}")]
    Steps { after: usize, step: u64, version: u64 },
    #[error("the ledger is damaged: it holds a group of step {step}, but step {open} is open")]
    Group { step: u64, open: u64 },
    #[error("the ledger is damaged: evaluation of version {version}, row {row}: {what}")]
    Evaluation { version: u64, row: u64, what: String },
}

/// Samples of a step that the ledger does not count because they come from the data.
pub fn supervised_per_step(config: &RunConfig) -> Option<u32> {
    config.objective.kind.needs_responses().then_some(config.rollout.prompts_per_step)
}

/// Rebuilds the coordinator's state from `history`.
///
/// # Errors
/// The ledger's rows contradict each other.
pub fn recover(history: &History, supervised_per_step: Option<u32>) -> Result<Recovery, Contradiction> {
    let mut recovered = Recovered { committed: history.committed(), epoch: history.epoch, ..Recovered::default() };
    if let Some(start) = history.meta.get("start_weights") {
        recovered.digests.insert(0, start.clone());
    }
    for (i, row) in history.steps.iter().enumerate() {
        if row.step != i as u64 || row.version != row.step + 1 {
            return Err(Contradiction::Steps { after: i, step: row.step, version: row.version });
        }
        recovered.digests.insert(row.version, row.digest.clone());
    }
    for &(step, index) in &history.open_groups {
        if step > recovered.committed + u64::from(MOST_LAG) && !history.meta.contains_key(SAMPLE_ONLY) {
            return Err(Contradiction::Group { step, open: recovered.committed });
        }
        recovered.done.insert(Task { purpose: TaskKind::Train, step, slot: index });
    }
    let mut evaluations: BTreeMap<u64, Evaluation> = BTreeMap::new();
    let mut spelled = Vec::new();
    for row in history.evals.iter().filter(|row| row.purpose != POOLED) {
        let kind =
            TaskKind::named(&row.purpose).ok_or_else(|| row.damaged(format!("unknown purpose {}", row.purpose)))?;
        recovered.done.insert(Task { purpose: kind, step: row.version, slot: row.slot });
        if !kind.grades() && !kind.trains() {
            if kind != TaskKind::Teach {
                let TeacherAnswer { response, .. } = row.read()?;
                spelled.extend(response.filter(|_| kind == TaskKind::Spell).map(|r| (row.slot, r)));
            }
            continue;
        }
        let outcome: Graded = row.read()?;
        evaluations.entry(row.version).or_default().add(row.slot, row.row, kind, outcome);
    }
    let supervised = supervised_per_step.map_or(0, |n| u64::from(n) * recovered.committed);
    let metrics = history.steps.iter().map(|step| serde_json::from_str(&step.metrics).unwrap_or_default());
    let (points, field_shares) =
        metrics.map(|line| (Point::from_metrics(&line), FieldShares::from_metrics(&line))).unzip();
    Ok(Recovery {
        evaluations,
        taught: history
            .teacher_answers()
            .map(|row| Ok((row.version, row.row, row.read()?)))
            .collect::<Result<_, _>>()?,
        spelled,
        checkpoints: history.checkpoints(),
        points,
        field_shares,
        good_checkpoint: history.meta.get("good_checkpoint").and_then(|steps| steps.parse().ok()),
        seconds: history.seconds,
        samples: history.samples + supervised,
        quarantined: history.quarantine.len() as u64,
        bad_rows: bad_rows(history),
        recovered,
    })
}

/// The first step that skips a prompt quarantined at `step`. Teacher tasks run before the step with their number.
pub fn since(kind: TaskKind, step: u64) -> u64 {
    if kind == TaskKind::Teach { step } else { step + 1 }
}

fn bad_rows(history: &History) -> BTreeMap<u64, u64> {
    let mut rows = BTreeMap::new();
    for given_up in &history.quarantine {
        if let Some(kind) = TaskKind::named(&given_up.purpose).filter(|kind| !kind.grades()) {
            let since = since(kind, given_up.step);
            rows.entry(given_up.row).and_modify(|first| *first = since.min(*first)).or_insert(since);
        }
    }
    rows
}
