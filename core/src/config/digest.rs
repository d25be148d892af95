//! The digest of the settings that determine a run's result.

use super::{
    CacheSection, CheckpointSection, ClusterSection, ForgettingSection, Reduction, ReplaySection, RolloutSection,
    RunConfig, SentinelSection, TeacherSection,
};
use crate::objective::Correction;
use crate::reward::RewardFunction;

/// BLAKE3 of the settings that determine a run's result.
pub fn digest(config: &RunConfig) -> String {
    // Serialising plain structs of numbers and strings cannot fail.
    let text = serde_json::to_string(&keep_decisive_settings(config)).unwrap_or_default();
    blake3::hash(text.as_bytes()).to_hex().to_string()
}

/// Gives fixed values to the settings that leave a run's result alone: paths, addresses, timeouts, thread counts and
/// user commands.
pub fn keep_decisive_settings(config: &RunConfig) -> RunConfig {
    let mut c = config.clone();
    c.run.dir = String::new();
    c.run.mirror = String::new();
    c.run.report_to = Vec::new();
    c.run.project = String::new();
    c.run.name = String::new();
    c.model.path = String::new();
    c.data.train = String::new();
    c.data.train_labels = String::new();
    c.data.test = String::new();
    c.data.image_root = String::new();
    // Covered by the content hash of the data.
    c.data.render_on_demand = false;
    c.data.max_skipped = 1.0;
    c.eval.rewards = c.validates_by_function();
    // The other run's pseudo-labels are stored in the ledger.
    c.teacher.run = String::new();
    // So are the known labels.
    c.teacher.known_labels = Vec::from_iter(c.teacher.has_known_labels().then(String::new));
    c.teacher.requests = TeacherSection::default().requests;
    c.teacher.timeout_seconds = TeacherSection::default().timeout_seconds;
    // A run that an endpoint stopped must resume with other fields. Its ballots enter the ledger all at once.
    c.teacher.extra_body = String::new();
    c.cluster = ClusterSection::default();
    c.checkpoint = CheckpointSection::default();
    // The sentinel may be reconfigured on resume; its earlier actions are in the ledger.
    c.sentinel = SentinelSection::default();
    c.cache = CacheSection::default();
    c.forgetting = ForgettingSection::default();
    // The replayed questions and their answers are stored in the ledger.
    for path in c.replay.sources.iter_mut().filter(|source| ReplaySection::is_path(source)) {
        path.clear();
    }
    c.learner.threads = 0;
    if c.rollout.max_lag == 0 {
        // If the log-probs agree there is nothing to correct, and otherwise the run is not bitwise reproducible anyway.
        c.objective.correction = Correction::None;
        c.objective.correction_cap = 2.0;
        c.objective.correction_floor = 0.0;
    }
    // A program can change under the same name, and a faulty one must be replaceable.
    // So only the use of a reward or extraction program counts.
    c.rollout.reward_command = String::new();
    for spec in &mut c.rollout.reward_functions {
        if let Ok(function) = spec.parse::<RewardFunction>() {
            *spec = format!("{}={}", function.name, function.weight);
        }
    }
    c.vote.extract_command = if c.vote.by_program() { "a program".to_owned() } else { String::new() };
    c.rollout.reward_seconds = RolloutSection::default().reward_seconds;
    if c.learner.reduction == Reduction::Fixed || c.learner.uses_torch() {
        // A fixed reduction is bitwise identical to one rank, and PyTorch is not bitwise reproducible, so the number of
        // ranks does not count.
        c.learner.ranks = 1;
        c.learner.reduction = Reduction::Fast;
    }
    c
}
