//! Reporting. The actor passes its events here, and they update the totals, metrics, metrics.jsonl, TensorBoard and the
//! observer. Nothing is decided here.

use super::command::Committing;
use super::counts;
use super::gauges::Gauges;
use super::tally::{StepRecord, Tally, TeacherVotes};
use quorum_core::group::Group;
use quorum_core::metric;
use quorum_core::task::TaskKind;
use quorum_core::vote::VoteRecord;
use quorum_scheduler::complaints::Complaints;
use quorum_scheduler::{Expired, Grant, MISSED_HEARTBEATS, OVERTAKEN, Phase, RunState, Seconds, Terms, Waiting};
use quorum_store::ledger::{CheckpointRow, Recovery};
use quorum_store::record::lines::Lines;
use quorum_store::record::{Event, Observer, Repeat, step_metrics, tensorboard};
use quorum_store::rundir::{RunDir, RunDirError};
use quorum_votes::evaluate::EvalMetrics;
use quorum_votes::inputs::RunInputs;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// The reporting state of a run.
pub(super) struct Observed {
    observer: Arc<dyn Observer>,
    pub(super) tally: Tally,
    pub(super) lines: Lines,
    pub(super) complaints: Complaints,
    gauges: Gauges,
    /// Duration of the last reported wait, in whole seconds.
    waiting: Option<u64>,
    pub(super) repeating: Option<Repeat>,
}

impl Observed {
    /// Starts from the totals of earlier epochs.
    pub(super) fn begin(observer: Arc<dyn Observer>, recovery: &Recovery, inputs: &RunInputs, dir: &RunDir) -> Self {
        counts::begin(inputs, dir, recovery.checkpoints.first().map(|c| c.name.as_str()));
        if let Some(newest) = recovery.evaluations.values().rev().find_map(|one| one.metrics(inputs.questions())) {
            export_accuracy(&newest);
        }
        let tally = Tally { samples: recovery.samples, quarantined: recovery.quarantined, ..Tally::default() };
        Self {
            observer,
            tally,
            lines: Lines::default(),
            complaints: Complaints::default(),
            gauges: Gauges::default(),
            waiting: None,
            repeating: None,
        }
    }

    /// Reports a free-form message.
    pub(super) fn note(&self, text: impl Into<String>) {
        self.observer.event(&Event::Note(text.into()));
    }

    /// Reports a new phase.
    pub(super) fn enter(&mut self, now: Seconds, phase: Phase) {
        self.tally.step.enter(now, phase);
        self.tally.pace.end_test(now);
        self.tally.teacher = TeacherVotes::default();
        self.observer.event(&Event::Phase(phase));
    }

    /// Reports what the run is waiting for, once a second.
    pub(super) fn waiting(&mut self, waiting: Option<Waiting>) {
        let whole = waiting.as_ref().map(|w| w.seconds as u64);
        if whole != self.waiting {
            self.waiting = whole;
            self.observer.event(&Event::Waiting(waiting));
        }
    }

    /// Reports which step the learner repeats. That time does not count towards the open step.
    pub(super) fn report_replay(&mut self, now: Seconds, repeat: Option<Repeat>) {
        if self.repeating != repeat {
            self.repeating = repeat;
            self.tally.step.restart(now);
            self.observer.event(&Event::Repeating(repeat));
        }
    }

    /// Records the teacher's vote on one question.
    pub(super) fn record_teacher_vote(&mut self, vote: &VoteRecord) {
        self.tally.teacher.add(vote);
        counts::record_teacher_vote(vote);
    }

    /// Updates the gauges.
    pub(super) fn look(&mut self, now: Seconds, state: &RunState, inputs: &RunInputs, dir: &RunDir) {
        self.gauges.set(now, state, &self.tally, inputs, dir);
    }

    /// Records that a member holding `leases` leases is gone.
    pub(super) fn gone(&self, reason: &'static str, leases: u64) {
        counts::expired(reason, leases);
    }

    /// Reports timed-out members and expired leases.
    pub(super) fn expired(&self, expired: Expired, state: &RunState) {
        let seconds = MISSED_HEARTBEATS * state.terms().heartbeat_seconds;
        for (id, pid) in expired.members {
            tracing::info!(id, pid, "lost: no heartbeat");
            self.observer.event(&Event::Lost { id, pid, seconds });
        }
        counts::expired("deadline", expired.deadline);
        counts::expired("worker_lost", expired.lost);
    }

    /// Records granted leases.
    pub(super) fn leased(&mut self, now: Seconds, worker: &str, grants: &[Grant], inputs: &RunInputs) {
        if !grants.is_empty() && self.tally.first_lease.is_none() {
            self.tally.first_lease = Some(now);
        }
        if grants.iter().any(|g| g.task.purpose.is_of_step()) {
            self.tally.step.lease(now);
        }
        if grants.iter().any(|g| g.task.purpose == TaskKind::Teach) {
            self.tally.pace.ask(now);
        }
        if grants.iter().any(|g| g.task.purpose.grades()) {
            self.tally.pace.begin_test(now);
        }
        metric::COORDINATOR_LEASES_GRANTED.with([]).increment(grants.len() as u64);
        if self.observer.traces() {
            for &Grant { lease, task, .. } in grants {
                let row = inputs.record(task).ok().map(|r| r.row);
                self.observer.event(&Event::Leased { lease, task, row, worker: worker.to_owned() });
            }
        }
    }

    /// Records the end of a lease. `generate_seconds` is as reported by the worker.
    pub(super) fn lease_ended(&self, lease: u64, outcome: &'static str, generate_seconds: Option<f64>) {
        if outcome == OVERTAKEN {
            counts::expired(OVERTAKEN, 1);
        }
        if let Some(seconds) = generate_seconds {
            metric::ROLLOUT_GROUP_DURATION_SECONDS.with([]).record(seconds.max(0.0));
        }
        if self.observer.traces() {
            self.observer.event(&Event::LeaseEnded { lease, outcome, generate_seconds });
        }
    }

    /// Records an accepted training group.
    pub(super) fn group(&mut self, group: &Group, inputs: &RunInputs) {
        self.tally.samples += group.completions.len() as u64;
        counts::group(group, inputs.config.rollout.reward.rule().name);
    }

    /// Records a durable answer of `tokens` tokens.
    pub(super) fn progress(&mut self, now: Seconds, state: &RunState, tokens: u64) {
        self.tally.step.tokens += tokens;
        let (all, _, _, open) = state.counts();
        self.tally.pace.count_answer(now, open);
        self.observer.event(&Event::Progress { done: all - open, all, tokens });
    }

    /// Records a version uploaded by the learner.
    pub(super) fn published(&self, version: u64, bytes: usize) {
        metric::WEIGHT_SYNC_BYTES.with(["publish"]).increment(bytes as u64);
        self.observer.event(&Event::Published { version });
    }

    /// Writes a committed step to metrics.jsonl, timing.jsonl and TensorBoard.
    ///
    /// # Errors
    /// metrics.jsonl or timing.jsonl cannot be written, for a reason other than a full disk.
    pub(super) fn write_metrics(
        &mut self,
        now: Seconds,
        version: u64,
        step: &StepRecord,
        dir: &RunDir,
    ) -> Result<(), RunDirError> {
        self.tally.samples += step.given;
        self.lines.add(now, dir, &step.metrics, &step.timings)?;
        extra(tensorboard::add_step(dir.path(), version, &step.metrics, &step.timings));
        Ok(())
    }

    /// Reports a checkpoint that the ledger now lists.
    pub(super) fn checkpoint(&self, row: CheckpointRow) {
        metric::CHECKPOINT_LAST_SUCCESS_TIMESTAMP_SECONDS.with([]).set(read_unix_time());
        self.observer.event(&Event::Checkpoint(row));
    }

    /// Reports a step once it is committed and all follow-up work is done.
    pub(super) fn report_step(&mut self, request: &Committing, record: &StepRecord, terms: &Terms) {
        let steps = terms.steps;
        // The learner's own series ends when it is lost.
        metric::LEARNER_LAST_STEP_TIMESTAMP_SECONDS.with([]).set(read_unix_time());
        if let Some(flat) = record.flat {
            metric::REWARD_ZERO_VARIANCE_GROUPS_RATIO.with([]).set(flat);
        }
        let metrics = record.parsed_metrics.clone();
        for (key, gauge) in [
            ("blind_agreement_ratio", &metric::VOTE_BLIND_AGREEMENT_RATIO),
            ("pseudo_label_accuracy", &metric::VOTE_LABEL_ACCURACY_RATIO),
        ] {
            if let Some(share) = metrics.get(key).and_then(serde_json::Value::as_f64) {
                gauge.with(["train"]).set(share);
            }
        }
        for (key, value) in metrics.as_object().into_iter().flatten() {
            if let Some((field, share)) = step_metrics::field_of(key).zip(value.as_f64()) {
                metric::VOTE_FIELD_AGREEMENT_RATIO.with(["train", field]).set(share);
            }
        }
        self.tally.last_step = Some(metrics.clone());
        // The first step since startup waits for the model to load.
        let is_typical = self.tally.pace.newest().is_some();
        self.tally.pace.add(record.took, is_typical);
        self.observer.event(&Event::Step {
            step: request.step,
            steps,
            metrics,
            seconds: record.took.seconds,
            tokens_per_second: record.took.tokens_per_second,
            seconds_left: self.tally.pace.seconds_left(terms, request.step + 1),
            timings: request.timings.clone(),
        });
    }

    /// Reports a complete evaluation.
    pub(super) fn evaluated(&self, version: u64, metrics: EvalMetrics, dir: &RunDir) {
        export_accuracy(&metrics);
        if let Ok(metrics) = serde_json::to_value(&metrics) {
            extra(tensorboard::add_evaluation(dir.path(), version, &metrics));
        }
        self.observer.event(&Event::Evaluated { version, figures: metrics });
    }
}

fn read_unix_time() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |d| d.as_secs_f64())
}

fn export_accuracy(metrics: &EvalMetrics) {
    for (mode, value) in
        [("greedy", metrics.greedy), ("mean", metrics.mean), ("mean_cool", metrics.mean_cool), ("vote", metrics.vote)]
    {
        metric::EVAL_ACCURACY_RATIO.with(["test", mode]).set(value);
    }
    metric::VOTE_LABEL_ACCURACY_RATIO.with(["test"]).set(metrics.vote);
}

/// Only logs a failed TensorBoard write, since the run does not depend on that file.
fn extra(written: std::io::Result<()>) {
    if let Err(e) = written {
        tracing::warn!("the TensorBoard file cannot be written: {e}");
    }
}
