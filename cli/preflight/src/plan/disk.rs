//! Estimates a run's disk use: checkpoints, ledger and export. Pure.

use super::batch::Amounts;
use quorum_core::RunConfig;
use quorum_votes::scores::MAX_STORED_CHOICES;
use serde::Serialize;

/// Bytes of a group's ledger row, excluding tokens: vote, rewards and indices.
const GROUP: u64 = 700;
/// Bytes of one sample's share of that row.
const SAMPLE: u64 = 60;
/// Bytes of a token in a group's body: id, log-prob, its share of the text.
const TOKEN: u64 = 12;
/// Bytes of an answered evaluation question.
const ANSWER: u64 = 300;
/// Bytes of a pseudo-label with its evidence, and of the group that trains on it.
const PSEUDO_LABEL: u64 = 6000;
/// Bytes of a stored score, excluding its name.
const SCORE: u64 = 20;
/// SQLite's page. A large row may leave most of its last one empty.
const PAGE: u64 = 4096;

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
    /// A model directory of `quorum export` in bf16 (f32 takes twice as much); not part of the run directory.
    pub export: u64,
}

impl Disk {
    /// Bytes of the run directory, at most.
    pub fn run_directory(&self) -> u64 {
        self.checkpoints + self.published + self.ledger
    }
}

/// Estimates disk use. A checkpoint holds `copies` arrays of `trainable` elements, and a response at most `tokens`
/// tokens.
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

/// Bytes that scores, image features of `width` values and pseudo-labels add to the ledger.
pub(super) fn pool_stage(c: &RunConfig, batch: &Amounts, width: u64) -> u64 {
    let name = c.data.choices.iter().flatten().map(|name| name.len() as u64).max().unwrap_or(1);
    let listed = if c.data.choices.is_empty() { 26 } else { c.data.choices.len().min(MAX_STORED_CHOICES) as u64 };
    // Two bytes a value, in base64.
    let features = if c.pool.neighbours > 0 { width * 8 / 3 } else { 0 };
    let answer = (1 + c.teacher.voters.len() as u64) * (listed * (SCORE + name) + features);
    let trained = if c.imitates() { batch.steps * batch.prompts_per_step * (GROUP + 2 * SAMPLE) } else { 0 };
    trained + u64::from(c.pools()) * batch.teacher_leases * (answer + PSEUDO_LABEL + PAGE / 2)
}

#[cfg(test)]
mod tests {
    use super::super::batch::batch;
    use super::*;

    #[test]
    fn scores_and_features_count_towards_the_ledger() {
        let bytes = |choices: usize, width| {
            let set = ["recipe=adapt", "model.path=m", "data.train=d", "run.steps=67"].map(String::from);
            let mut c = quorum_core::config::load(None, &set).unwrap();
            c.data.choices = (0..choices).map(|i| vec![format!("answer {i:03}")]).collect();
            pool_stage(&c, &batch(&c, 400, 0), width)
        };
        // The sizes of real ledgers of 400 rows.
        assert!(bytes(10, 128) > 2_750_000);
        assert!(bytes(100, 128) > 4_200_000);
        assert_eq!(bytes(10, 3000) - bytes(10, 0), 400 * 8000);
    }
}
