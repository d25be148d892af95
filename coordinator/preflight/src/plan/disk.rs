//! Estimates a run's disk use: checkpoints, ledger and export. Pure.

use super::batch::Amounts;
use serde::Serialize;

/// Bytes of a group's ledger row, excluding tokens: vote, rewards and indices.
const GROUP: u64 = 700;
/// Bytes of one sample's share of that row.
const SAMPLE: u64 = 60;
/// Bytes of a token in a group's body: id, log-prob, its share of the text.
const TOKEN: u64 = 12;
/// Bytes of an answered evaluation question.
const ANSWER: u64 = 300;

/// Disk use by category, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Disk {
    /// One checkpoint in f32: trained weights, Adam's moments and any moving-average teacher.
    pub checkpoint: u64,
    /// All retained checkpoints, plus the one being written.
    pub checkpoints: u64,
    /// Published versions that are too large for the coordinator's memory, while it runs.
    pub published: u64,
    /// Upper bound: the votes of all steps, and the tokens since the second newest checkpoint.
    pub ledger: u64,
    /// A model directory of `coordinator export` in bf16 (f32 takes twice as much); not part of the run directory.
    pub export: u64,
}

impl Disk {
    /// Bytes of the run directory, at most.
    pub fn run_directory(&self) -> u64 {
        self.checkpoints + self.published + self.ledger
    }
}

/// Estimates disk use. A checkpoint holds `copies` arrays of `trainable` elements, and a response at most `tokens` tokens.
pub fn disk(
    elements: u64,
    (trainable, copies): (u64, u64),
    published: u64,
    keep: u64,
    every: u64,
    batch: &Amounts,
    tokens: u64,
) -> Disk {
    let checkpoint = copies * trainable * 4;
    let groups = batch.training_leases;
    let unpruned = (2 * every).min(batch.steps) * batch.samples_per_step;
    // In self-training, one teacher response is stored per question.
    let teacher_responses = if batch.training_leases == 0 { batch.teacher_leases * tokens * TOKEN } else { 0 };
    let whole = if batch.training_leases > 0 { unpruned * tokens * TOKEN } else { 0 };
    Disk {
        checkpoint,
        checkpoints: checkpoint * (keep + 1),
        published,
        ledger: groups * (GROUP + batch.group_size * SAMPLE)
            + whole
            + (batch.evaluation_leases + batch.teacher_leases + batch.anchor_leases) * ANSWER
            + teacher_responses,
        export: elements * 2,
    }
}
