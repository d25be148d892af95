//! A step's metrics: deterministic values for the ledger, timings, and the Prometheus page.

use crate::batch::{Batch, Usage};
use crate::collective::CollectiveError;
use crate::error::{CheckpointError, LearnerError};
use crate::held_out::HeldOutLoss;
use crate::losses::BatchLosses;
use crate::mismatch;
use quorum_cluster::member::{PageOptions, start_metrics};
use quorum_core::metric;
use quorum_engine::StepStats;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A step's training metrics. They depend only on the batch and the weights.
#[derive(Debug, Clone, Default)]
pub struct StepRecord {
    learning_rate: f32,
    sums: BatchLosses,
    /// The number of gradient batches that updated the weights. Only these count in the sums.
    updates: u64,
    grad_norm_sum: f64,
    clipped_updates: u64,
    non_finite: u64,
    /// Largest difference between worker and learner; none where nothing was compared.
    mismatch: Option<f64>,
    /// The number of groups whose difference exceeds the bound.
    mismatched: u64,
    has_reference: bool,
    sequences: u64,
    tokens: u64,
    groups_used: u64,
    groups_flat: u64,
    groups_dropped: u64,
    /// How many of the dropped groups fell below the agreement gate. `None` unless the run has been rolled back.
    gated: Option<u64>,
    held_out: BTreeMap<&'static str, f64>,
}

impl StepRecord {
    /// Starts a step's record with the counts of its batch.
    /// `lag` is how many steps the sampling policy is behind the current weights.
    pub fn new(batch: &Batch, learning_rate: f32, has_reference: bool, lag: u64) -> Self {
        let mut record = Self {
            learning_rate,
            has_reference,
            gated: (batch.rollbacks > 0).then_some(batch.gated),
            ..Self::default()
        };
        for item in &batch.items {
            match item.usage {
                Usage::Train => record.groups_used += 1,
                Usage::Flat => record.groups_flat += 1,
                Usage::Dropped => record.groups_dropped += 1,
            }
            for sequence in &item.sequences {
                record.sequences += 1;
                record.tokens += sequence.tokens.len() as u64;
            }
        }
        record.export_batch(batch, lag);
        record
    }

    /// Exports the metrics that are known before anything is computed.
    fn export_batch(&self, batch: &Batch, lag: u64) {
        let advantages = batch.items.iter().flat_map(|i| &i.sequences).map(|s| f64::from(s.advantage));
        // Without sequences the mean is NaN, which stands for "no value".
        metric::LEARNER_ADVANTAGE_MEAN.with([]).set(advantages.sum::<f64>() / self.sequences as f64);
        metric::LEARNER_STALENESS_STEPS.with([]).record_many(lag as f64, self.sequences as usize);
    }

    /// Adds one gradient batch and its optimiser step. A skipped step is counted but affects no other metric.
    pub fn add(&mut self, losses: &BatchLosses, stats: &StepStats) {
        self.mismatch = mismatch::larger(self.mismatch, losses.mismatch);
        self.mismatched += losses.mismatched;
        if !stats.finite {
            self.skip_non_finite();
            return;
        }

        self.sums.policy += losses.policy;
        self.sums.kl += losses.kl;
        self.sums.stats.merge(&losses.stats);
        self.sums.entropy_sum += losses.entropy_sum;
        self.sums.apart.merge(&losses.apart);
        self.updates += 1;
        self.grad_norm_sum += stats.grad_norm;
        if stats.clipped {
            self.clipped_updates += 1;
        }
    }

    /// Adds the held-out loss before the step and after it, where they were measured.
    pub(crate) fn add_held_out(&mut self, before: Option<HeldOutLoss>, after: Option<HeldOutLoss>) {
        for (name, loss) in [("held_out_loss_before", before), ("held_out_loss", after)] {
            if let Some(HeldOutLoss { mean, rows }) = loss {
                self.held_out.extend([(name, mean), ("held_out_rows", rows as f64)]);
            }
        }
    }

    /// Counts a gradient batch that was left out because its numbers were not finite.
    pub fn skip_non_finite(&mut self) {
        self.non_finite += 1;
        metric::LEARNER_NONFINITE.with(["gradient"]).increment(1);
    }

    /// The learner's metrics for `metrics.jsonl`.
    /// A metric is NaN if it is undefined because no token was trained or no gradient batch counted.
    pub fn metrics(&self) -> HashMap<String, f64> {
        let stats = &self.sums.stats;
        let or_nan = |is_defined: bool, value: f64| if is_defined { value } else { f64::NAN };
        let per_update = |sum: f64| or_nan(self.updates > 0, sum / self.updates as f64);
        let if_trained = |value: f64| or_nan(stats.tokens > 0, value);
        let if_reference = |value: f64| or_nan(self.has_reference, if_trained(value));
        let if_compared = |value: f64| or_nan(self.mismatch.is_some(), if_trained(value));
        let largest_mismatch = self.mismatch.unwrap_or(f64::NAN);

        let values = [
            ("loss", if_trained(per_update(self.sums.policy + self.sums.kl))),
            ("policy_loss", if_trained(per_update(self.sums.policy))),
            ("kl_loss", if_reference(per_update(self.sums.kl))),
            ("kl", if_reference(stats.mean_kl())),
            ("entropy", if_trained(stats.per_token(self.sums.entropy_sum))),
            ("grad_norm", per_update(self.grad_norm_sum)),
            ("grad_clipped", per_update(self.clipped_updates as f64)),
            ("clip_low", if_trained(stats.clip_fraction_low())),
            ("clip_high", if_trained(stats.clip_fraction_high())),
            ("ratio_max", if_trained(stats.ratio_max)),
            ("ratio_mean", if_trained(stats.mean_ratio())),
            ("mismatch_nats", largest_mismatch),
            ("mismatch_nats_mean", if_compared(stats.per_token(self.sums.apart.sum))),
            ("mismatch_nats_p99", if_compared(self.sums.apart.p99(largest_mismatch))),
            ("mismatch_kl", if_compared(stats.per_token(self.sums.apart.kl))),
            ("groups_mismatched", self.mismatched as f64),
            ("tokens", self.tokens as f64),
            ("learning_rate", f64::from(self.learning_rate)),
            ("groups_used", self.groups_used as f64),
            ("groups_zero_variance", self.groups_flat as f64),
            ("groups_dropped", self.groups_dropped as f64),
            ("nonfinite", self.non_finite as f64),
        ];
        let mut metrics = HashMap::from(values.map(|(name, value)| (name.to_owned(), value)));
        metrics.extend(self.held_out.iter().map(|(&name, &value)| (name.to_owned(), value)));
        if let Some(groups) = self.gated {
            metrics.insert("groups_gated".to_owned(), groups as f64);
        }
        metrics
    }
}

/// Durations of one step by phase, seconds.
#[derive(Debug)]
pub struct Timer {
    start: Instant,
    phases: BTreeMap<&'static str, f64>,
}

impl Default for Timer {
    fn default() -> Self {
        Self { start: Instant::now(), phases: BTreeMap::new() }
    }
}

impl Timer {
    /// Adds the time since `start` to a phase.
    pub fn add(&mut self, phase: &'static str, start: Instant) {
        self.add_time(phase, start.elapsed());
    }

    /// Adds a time that was measured elsewhere.
    pub fn add_time(&mut self, phase: &'static str, time: Duration) {
        *self.phases.entry(phase).or_default() += time.as_secs_f64();
    }

    /// Time spent in one phase so far.
    pub fn phase(&self, phase: &str) -> f64 {
        self.phases.get(phase).copied().unwrap_or(0.0)
    }

    /// `<phase>_seconds` of every phase, and `learner_seconds` of the whole step.
    pub fn metrics(&self) -> HashMap<String, f64> {
        let total = ("learner_seconds".to_owned(), self.start.elapsed().as_secs_f64());
        self.phases.iter().map(|(name, seconds)| (format!("{name}_seconds"), *seconds)).chain([total]).collect()
    }
}

/// Exports a finished step to the Prometheus page.
pub fn export(step: u64, values: &HashMap<String, f64>, timer: &Timer) {
    // A gauge without a value is set to NaN, on which no alert rule fires.
    let get = |name: &str| values.get(name).copied().unwrap_or(f64::NAN);
    metric::LEARNER_STEP.with([]).set((step + 1) as f64);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    metric::LEARNER_LAST_STEP_TIMESTAMP_SECONDS.with([]).set(now.as_secs_f64());
    for (term, name) in [("policy", "policy_loss"), ("kl", "kl_loss"), ("total", "loss")] {
        metric::LEARNER_LOSS.with([term]).set(get(name));
    }
    metric::LEARNER_POLICY_ENTROPY_NATS.with([]).set(get("entropy"));
    metric::LEARNER_KL_NATS.with(["reference"]).set(get("kl"));
    metric::LEARNER_CLIP_FRACTION_RATIO.with(["low"]).set(get("clip_low"));
    metric::LEARNER_CLIP_FRACTION_RATIO.with(["high"]).set(get("clip_high"));
    metric::LEARNER_RATIO_MAX.with([]).set(get("ratio_max"));
    metric::LEARNER_GRAD_NORM.with([]).set(get("grad_norm"));
    metric::LEARNER_LEARNING_RATE.with([]).set(get("learning_rate"));
    for (stat, name) in [("mean", "mismatch_nats_mean"), ("p99", "mismatch_nats_p99"), ("max", "mismatch_nats")] {
        metric::LEARNER_ROLLOUT_MISMATCH_NATS.with([stat]).set(get(name));
    }
    metric::LEARNER_ROLLOUT_KL_NATS.with([]).set(get("mismatch_kl"));
    metric::LEARNER_TOKENS.with(["0"]).increment(values.get("tokens").copied().unwrap_or(0.0) as u64);
    durations(timer);
}

/// Exports the durations of a finished step.
pub fn durations(timer: &Timer) {
    for (name, seconds) in &timer.phases {
        metric::LEARNER_STEP_DURATION_SECONDS.with([name]).record(*seconds);
    }
}

/// Installs the recorder and serves it; returns the page's address, empty if another recorder is installed (tests).
///
/// # Errors
/// The address of --metrics cannot be used.
pub async fn start(page: &PageOptions) -> Result<String, LearnerError> {
    let page =
        start_metrics(page).await.map_err(|source| LearnerError::Start { what: "the metrics endpoint", source })?;
    register_counters();
    Ok(page)
}

/// Exports the build's features, and every counter at zero.
/// A counter that only appears with its first event hides that event from `rate()`.
fn register_counters() {
    metric::announce(&[("mpi", cfg!(feature = "mpi")), ("nccl", true)]);
    metric::LEARNER_NONFINITE.with(["gradient"]).increment(0);
    for reason in ["peer_lost", "timeout", "resize"] {
        metric::LEARNER_COLLECTIVE_RESTARTS.with([reason]).increment(0);
    }
    for reason in ["enospc", "io", "verify"] {
        metric::CHECKPOINT_FAILURES.with([reason]).increment(0);
    }
}

/// Exports the memory that all processes use on this rank's GPU, and its peak so far.
pub fn gpu_memory(rank: usize, bytes: u64) {
    static PEAK: AtomicU64 = AtomicU64::new(0);
    let rank = rank.to_string();
    let peak = PEAK.fetch_max(bytes, Ordering::Relaxed).max(bytes);
    for (kind, value) in [("allocated", bytes), ("peak", peak)] {
        metric::LEARNER_GPU_MEMORY_BYTES.with([rank.as_str(), kind]).set(value as f64);
    }
}

/// Counts a group of ranks that ended with an error.
pub fn group_ended(error: &LearnerError) {
    let reason = match error {
        LearnerError::Group { source: CollectiveError::Late { .. }, .. } => "timeout",
        _ => "peer_lost",
    };
    metric::LEARNER_COLLECTIVE_RESTARTS.with([reason]).increment(1);
}

/// Counts a checkpoint that could not be written.
pub fn checkpoint_failed(error: &LearnerError) {
    let reason = match error {
        LearnerError::Checkpoint(error) if error.is_full() => "enospc",
        LearnerError::Checkpoint(CheckpointError::Damaged { .. }) => "verify",
        _ => "io",
    };
    metric::CHECKPOINT_FAILURES.with([reason]).increment(1);
}

/// Exports a finished checkpoint; whether it counts is decided by the commit.
pub fn checkpointed(took: Duration, bytes: u64) {
    metric::CHECKPOINT_DURATION_SECONDS.with(["write"]).record(took.as_secs_f64());
    metric::CHECKPOINT_SIZE_BYTES.with([]).set(bytes as f64);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_a_phase_add_up() {
        let mut timer = Timer::default();
        timer.add_time("reduce", Duration::from_secs(2));
        timer.add_time("reduce", Duration::from_secs(3));
        assert_eq!((timer.phase("reduce"), timer.metrics()["reduce_seconds"], timer.phase("other")), (5.0, 5.0, 0.0));
    }
}
