//! How many rows the check for drift asks, and after which steps. Both grow with the run, to keep its cost small.

use super::MIN_CLEAR_ROWS;
use crate::config::RunConfig;
use crate::reward::RewardSource;

/// The responses of the start model to each row.
const START_VOTES: u32 = 16;

/// The smallest sample of rows, and the fewest prompts that a checked run trains on.
const MIN_ROWS: u64 = 64;
/// Enough to measure a share to about six percentage points.
const MAX_ROWS: u64 = 256;
/// Training prompts for each row of the sample, and for each row of each check.
const PROMPTS_PER_ROW: u64 = 8;
const PROMPTS_PER_ANSWER: u64 = 2;
const MIN_CHECKS: u64 = 2;
const MAX_CHECKS: u64 = 16;

/// The plan of a run's checks. The default has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DriftSchedule {
    /// The rows that the start model votes on.
    pub rows: u32,
    /// The steps between two checks.
    every: u64,
    last_step: u64,
}

impl DriftSchedule {
    /// The schedule of a run with `train_rows` training rows. Extending the run changes only its last step.
    pub fn from_config(config: &RunConfig, train_rows: usize) -> Self {
        if !Self::applies(config) || Self::find_obstacle(config).is_some() {
            return Self::default();
        }
        let prompts = count_prompts(config);
        let rows = (prompts / PROMPTS_PER_ROW).clamp(MIN_ROWS, MAX_ROWS);
        let checks = (prompts / (PROMPTS_PER_ANSWER * rows)).clamp(MIN_CHECKS, MAX_CHECKS);
        let mut every = config.run.horizon(0).div_ceil(checks);
        // Check the steps that are saved, as only those can be advised.
        let saved_every = config.checkpoint.every.max(1);
        if every > saved_every {
            every = (every + saved_every / 2) / saved_every * saved_every;
        }
        Self { rows: rows.min(train_rows as u64) as u32, every, last_step: config.run.steps }
    }

    /// Whether the run should be checked. One that has another source of knowledge may rightly change clear answers.
    pub(super) fn applies(config: &RunConfig) -> bool {
        config.sentinel.drift && config.run.steps > 0 && config.learns_from_itself()
    }

    /// Why the settings leave nothing to check, as the end of a sentence.
    pub(super) fn find_obstacle(config: &RunConfig) -> Option<&'static str> {
        let reward = config.rollout.reward;
        if reward == RewardSource::Judge || reward.rule().between_views || config.objective.distils() {
            Some("this method has no short answers to compare")
        } else if config.imitates() && config.train.lora.projector_rank > 0 {
            // A server may have labelled the rows, and no server takes such an adapter.
            Some("self-training with train.lora.projector_rank never asks the trained model")
        } else if count_prompts(config) < MIN_ROWS {
            Some("the run was first planned with fewer than 64 prompts in total")
        } else {
            None
        }
    }

    /// Whether the model of this version is asked: the start model for its votes, a later one for its greedy answers.
    pub fn checks(self, version: u64) -> bool {
        self.rows > 0 && (version.is_multiple_of(self.every) || version == self.last_step)
    }

    /// The most leases that the check needs in the whole run.
    pub fn count_leases(self) -> u64 {
        let checks = if self.rows < MIN_CLEAR_ROWS { 0 } else { self.last_step.div_ceil(self.every) };
        (1 + checks) * u64::from(self.rows)
    }
}

/// The (sample index, view) of the start model's responses to a row, in a run that votes across this many views.
///
/// Half of them see the original, as the greedy answers do. The others see the views, because a run that gains from
/// them does so by changing the answers that they contradict.
pub(crate) fn list_start_votes(views: u32) -> Vec<(u32, u32)> {
    let choose_view = |sample: u32| sample.checked_sub(START_VOTES / 2).map_or(0, |index| (index + 1) % views.max(1));
    (0..START_VOTES).map(|sample| (sample, choose_view(sample))).collect()
}

/// The prompts that the run trains on before any extension.
fn count_prompts(config: &RunConfig) -> u64 {
    config.run.horizon(0).saturating_mul(config.rollout.prompts_per_step.into())
}
