//! Run totals: samples, skipped prompts, the newest step and the speed. Shown by `quorum status` and the dashboard; no
//! decision uses them.

use super::command::Committing;
use super::counts::count_rewarded;
use super::epoch::Epoch;
use super::pace::{OpenStep, Pace, Took};
use quorum_core::group::Group;
use quorum_core::vote::VoteRecord;
use quorum_store::record::step_metrics::{self, Responses};
use quorum_votes::inputs::RunInputs;
use serde_json::{Value, json};

/// Totals over all epochs, except for `last_step` and `pace`.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) samples: u64,
    pub(super) quarantined: u64,
    /// Rewinds to a checkpoint since startup.
    pub(super) rewinds: u64,
    pub(super) step: OpenStep,
    /// The newest line of metrics.jsonl.
    pub(super) last_step: Option<Value>,
    pub(super) pace: Pace,
    /// When the first lease of this epoch was granted.
    pub(super) first_lease: Option<f64>,
    pub(super) teacher: TeacherVotes,
    /// The measurement that is running after the last step.
    pub(super) final_check: Option<&'static str>,
}

/// Sums over the teacher's votes in the current phase.
#[derive(Debug, Default)]
pub(super) struct TeacherVotes {
    rows: u32,
    agreement: f64,
    reward: f64,
}

impl TeacherVotes {
    pub(super) fn add(&mut self, vote: &VoteRecord) {
        self.rows += 1;
        self.agreement += f64::from(vote.agreement);
        self.reward += count_rewarded(vote) as f64 / f64::from(vote.pool().max(1));
    }

    /// The means, or `None` before the first vote.
    pub(super) fn to_json(&self) -> Option<Value> {
        let rows = f64::from(self.rows);
        (self.rows > 0).then(|| json!({"agreement_mean": self.agreement / rows, "reward_mean": self.reward / rows}))
    }
}

/// A step as it is recorded with its commit.
pub(super) struct StepRecord {
    /// The step's lines of metrics.jsonl and timing.jsonl, and the former as parsed JSON.
    pub(super) metrics: String,
    pub(super) parsed_metrics: Value,
    pub(super) timings: String,
    pub(super) took: Took,
    /// Fraction of groups whose rewards are all equal; `None` in supervised training, which has one response per
    /// question.
    pub(super) flat: Option<f64>,
    /// Supervised samples, which no submission has counted.
    pub(super) given: u64,
}

impl Tally {
    /// Builds the record of the open step, as committed now with these groups and further `measured` metrics.
    pub(super) fn record(
        &mut self,
        epoch: &Epoch,
        inputs: &RunInputs,
        groups: &[Group],
        measured: Vec<(String, f64)>,
        request: &Committing,
    ) -> StepRecord {
        if inputs.supervised() {
            self.step.tokens = groups.iter().map(Group::count_tokens).sum();
        }
        let took = self.step.took(epoch.now());
        let step = request.step;
        let version = request.version;
        let digest = &request.weights_digest;
        let blank = groups.iter().filter(|g| inputs.asks_nothing(g.prompt)).count();
        let mut own = vec![
            ("step_seconds", took.seconds),
            ("run_seconds", epoch.run_seconds()),
            ("tokens_per_second", took.tokens_per_second),
        ];
        own.extend(took.parts);
        let mut values = request.metrics.clone();
        if inputs.refill() > 0 {
            let own = inputs.config.rollout.prompts_per_step as usize;
            values.insert("groups_refilled".into(), groups.len().saturating_sub(own) as f64);
        }
        if let Some(used) = values.get_mut("groups_used") {
            // The learner counts the replayed rows too, which teach nothing about the task.
            *used = (*used - f64::from(inputs.config.replay_rows())).max(0.0);
        }
        values.extend(measured);
        let flat = groups.iter().filter(|g| g.rewards.windows(2).all(|w| w[0] == w[1])).count();
        let metrics =
            step_metrics::line(step, version, digest, groups, Responses::from_config(&inputs.config), blank, &values);
        StepRecord {
            parsed_metrics: serde_json::from_str(&metrics).unwrap_or_default(),
            metrics,
            timings: step_metrics::timing_line(step, &request.timings, &own),
            took,
            flat: (!inputs.supervised()).then(|| flat as f64 / groups.len().max(1) as f64),
            given: if inputs.supervised() { groups.iter().map(|g| g.completions.len() as u64).sum() } else { 0 },
        }
    }
}
