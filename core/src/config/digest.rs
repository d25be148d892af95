//! The digest of what determines a run's result, and younger keys that leave it as it was.

use super::{
    CacheSection, CheckpointSection, ClusterSection, Reduction, RolloutSection, RunConfig, SentinelSection,
    TeacherSection,
};
use crate::objective::Correction;

/// BLAKE3 of what determines the result of a run: everything but directories, addresses, deadlines, thread counts and what programs of the user's are called.
pub fn digest(config: &RunConfig) -> String {
    let mut c = config.clone();
    c.run.dir = String::new();
    c.run.mirror = String::new();
    c.model.path = String::new();
    c.data.train = String::new();
    c.data.train_labels = String::new();
    c.data.test = String::new();
    c.data.image_root = String::new();
    // The content hash of the data covers it.
    c.data.answer_lists = false;
    // Its answers are in the ledger.
    c.teacher.run = String::new();
    c.teacher.requests = TeacherSection::default().requests;
    // The deadlines as they were when the first digests were made.
    c.cluster = ClusterSection { lease_seconds: 120.0, step_seconds: 1800.0, ..ClusterSection::default() };
    c.checkpoint = CheckpointSection::default();
    // It may be told otherwise when a run goes on: what it did before is in the ledger.
    c.sentinel = SentinelSection::default();
    c.cache = CacheSection::default();
    c.learner.threads = 0;
    if c.pool.prior == 0.0 {
        // They differ in the prior correction alone.
        c.pool.rules = 1;
    }
    if c.rollout.max_lag == 0 {
        // Where log-probs agree there is nothing to correct, and elsewhere no bits are promised.
        (c.objective.correction, c.objective.correction_cap, c.objective.correction_floor) =
            (Correction::None, 2.0, 0.0);
    }
    // A program can be another under the same name, and must be, once it was wrong: that it pays, or reads, is what counts.
    c.rollout.reward_command = String::new();
    c.vote.extract_command = if c.vote.by_program() { "a program".to_owned() } else { String::new() };
    c.rollout.reward_seconds = RolloutSection::default().reward_seconds;
    if c.learner.reduction == Reduction::Fixed || c.learner.uses_torch() {
        // The bits of one rank, or no promise of bits, and so one digest.
        (c.learner.ranks, c.learner.reduction) = (1, Reduction::Fast);
    }
    // Serialising plain structs of numbers and strings cannot fail.
    let text = serde_json::to_string(&c).unwrap_or_default();
    let text = serde_json::from_str(&text).map_or(text, super::younger::without);
    blake3::hash(text.as_bytes()).to_hex().to_string()
}
