//! Acts on a run that collapses or cannot learn. `quorum_core::health::Sentinel` detects this from the committed steps
//! alone, so a resumed run reaches the same conclusion.

use super::actor::Actor;
use super::command::{Committing, RunEnd};
use super::guard::probes;
use quorum_core::config::{OnTrip, RunConfig};
use quorum_core::health::fields::FieldShares;
use quorum_core::health::{Level, Point, Reason, rollback};
use quorum_core::text::count;
use quorum_core::{metric, shell};
use quorum_scheduler::CommitOutcome;
use quorum_store::ledger::{Write, halted_after};
use serde_json::Value;
use std::path::Path;

impl Actor {
    /// Feeds a committed step to the sentinel. `metrics` is its line of metrics.jsonl.
    pub(super) fn update_sentinel(&mut self, step: u64, metrics: &Value) {
        let point = Point::from_metrics(metrics);
        let probes = probes(&self.evaluations, &self.inputs);
        self.guard.add(point, FieldShares::from_metrics(metrics), step, &probes, &self.inputs.config);
        let patience = self.inputs.config.sentinel.patience;
        if let Some((_, reason)) = self.guard.sentinel.bad().filter(|(held, _)| *held == patience) {
            metric::COORDINATOR_SENTINEL_TRIPS.with([reason.rule]).increment(1);
            if self.on_trip() != OnTrip::Stop {
                let word = reason.level.word();
                let text = &reason.text;
                self.observed.note(format!("sentinel: {word} for {}: {text}", count(patience.into(), "step")));
            }
        }
        let rollbacks = self.guard.sentinel.rollbacks().all();
        if let Some(new) = rollbacks.last().filter(|last| last.steps.start == step) {
            self.observed.note(rolled_back(&self.inputs.config, new, rollbacks.len() as u32));
        }
    }

    /// The action to take if the sentinel trips now.
    pub(super) fn on_trip(&self) -> OnTrip {
        let config = &self.inputs.config;
        let sentinel = &self.guard.sentinel;
        match config.sentinel.on_trip {
            OnTrip::Rollback if sentinel.rollbacks().all().len() >= rollback::MOST || sentinel.incurable(config) => {
                OnTrip::Stop
            }
            action => action,
        }
    }

    /// The version that `step` (committed or open) rolls back to instead of training, if any.
    pub(super) fn rollback_to(&self, step: u64) -> Option<u64> {
        let config = &self.inputs.config;
        let sentinel = &self.guard.sentinel;
        // Groups sampled before a rollback are never trained on.
        let under_way =
            sentinel.rollbacks().all().iter().find(|r| (config.sampled_by(step)..=step).contains(&r.steps.start));
        let tripped = sentinel.bad().is_some_and(|(held, _)| held >= config.sentinel.patience);
        let tripped = tripped || self.find_drift().is_some();
        let begins = tripped && step == self.state.committed() && self.on_trip() == OnTrip::Rollback;
        under_way.map(|r| r.to).or_else(|| begins.then(|| self.way_back()))
    }

    pub(super) fn rollbacks_before(&self, step: u64) -> u32 {
        self.guard.sentinel.rollbacks().all().iter().filter(|r| r.steps.start < step).count() as u32
    }

    /// Checks a commit against the rollback planned for its step, and adds that rollback to the step's metrics, its
    /// only record.
    pub(super) fn record_rollback(&self, request: &mut Committing) -> CommitOutcome {
        request.metrics.remove("rollback_to");
        let Some(to) = self.rollback_to(request.step) else { return CommitOutcome::Fresh };
        if self.state.digest(to) != Some(&request.weights_digest) {
            let step = request.version;
            return CommitOutcome::Diverged(format!(
                "step {step} was to roll back to version {to}, but has other weights"
            ));
        }
        request.metrics.insert("rollback_to".into(), to as f64);
        CommitOutcome::Fresh
    }

    /// Halts the run if the sentinel has tripped, its action is to stop, and steps remain.
    pub(super) async fn halt_if_sentinel_tripped(&mut self) {
        let config = &self.inputs.config;
        let committed = self.state.committed();
        if self.on_trip() != OnTrip::Stop || committed >= self.state.terms().steps || self.has_ended() {
            return;
        }
        let drift = self.find_drift().and_then(|drift| drift.to_reason());
        let (held, reason) = match (&drift, self.guard.sentinel.bad()) {
            (Some(reason), _) => (None, reason),
            (None, Some((held, reason))) if held >= config.sentinel.patience => (Some(held), reason),
            (None, _) => return,
        };
        let good = self.good_checkpoint();
        let halt = HaltPoint { committed, held, rollbacks: self.rollbacks_before(committed) };
        let why = explain_halt(self.dir.path(), config, halt, reason, good);
        let mut writes = vec![Write::Meta { key: "halted", value: halted_after(committed, &why) }];
        writes.extend(good.map(|steps| Write::Meta { key: "good_checkpoint", value: steps.to_string() }));
        // If these writes fail, the next coordinator reaches the same conclusion.
        if let Err(e) = self.ledger.commit(writes).await {
            tracing::warn!("{e}");
        }
        self.finish(RunEnd::Halted(why)).await;
    }

    /// The step count of the newest checkpoint from before the run began to degrade.
    fn good_checkpoint(&self) -> Option<u64> {
        if let Some(drift) = self.find_drift() {
            return (drift.good_step > 0).then_some(drift.good_step);
        }
        self.list_checkpoints_on_disk().map(|c| c.steps).find(|steps| *steps <= self.guard.sentinel.sound())
    }

    /// The current rollback target. It depends only on the steps, unless that checkpoint was removed or the settings
    /// differed when it was due.
    fn way_back(&self) -> u64 {
        if let Some(drift) = self.find_drift() {
            return drift.good_step;
        }
        let target = self.guard.sentinel.last_good();
        if target == 0 || self.list_checkpoints_on_disk().any(|c| c.steps == target) {
            target
        } else {
            self.good_checkpoint().unwrap_or(0)
        }
    }

    /// Step counts of the checkpoints retained for the sentinel: good ones, the next candidate, and rollback targets
    /// that a replay may need.
    pub(super) fn guarded(&self) -> Vec<u64> {
        let sentinel = &self.guard.sentinel;
        let mut steps: Vec<u64> = sentinel.rollbacks().all().iter().map(|r| r.to).chain(self.guard.named).collect();
        steps.extend(self.assess_drift().map(|drift| drift.good_step));
        match self.inputs.config.sentinel.on_trip {
            OnTrip::Note => {}
            OnTrip::Stop => {
                let sound = sentinel.sound();
                steps.extend(self.good_checkpoint());
                steps
                    .extend(self.list_checkpoints_on_disk().map(|c| c.steps).take_while(|steps| *steps > sound).last());
            }
            OnTrip::Rollback => steps.extend(sentinel.candidates().iter().copied().chain([self.way_back()])),
        }
        steps
    }
}

/// The message that describes the `n`-th rollback.
fn rolled_back(config: &RunConfig, done: &rollback::Rollback, n: u32) -> String {
    let to = if done.to == 0 { "the start model".into() } else { format!("the checkpoint of step {}", done.to) };
    let gate = match config.rewards_by_own_vote() {
        true => format!(", from groups that agree to {:.0} % or more", 100.0 * rollback::gate(config, n)),
        false => String::new(),
    };
    let most = rollback::MOST;
    let rate = rollback::rate_factor(n);
    format!(
        "sentinel: rolled back to {to} ({n} of at most {most}); training continues at {rate} times the learning \
         rate{gate}"
    )
}

/// How far a run had come when the sentinel halted it.
#[derive(Clone, Copy)]
struct HaltPoint {
    /// Committed steps.
    committed: u64,
    /// Steps for which the condition has held. A check for drift needs no patience.
    held: Option<u32>,
    rollbacks: u32,
}

/// The halt message: the reason, and how to continue.
fn explain_halt(dir: &Path, config: &RunConfig, halt: HaltPoint, reason: &Reason, good: Option<u64>) -> String {
    let run = shell::path(dir);
    let tried =
        if halt.rollbacks == 0 { String::new() } else { format!(" and {}", count(halt.rollbacks.into(), "rollback")) };
    let condition = match halt.held {
        Some(held) => format!("{} for {}", reason.level.word(), count(held.into(), "step")),
        None => reason.rule.to_owned(),
    };
    let why = format!("the sentinel ended the run after step {}{tried}: {condition}: {}", halt.committed, reason.text);
    let way = match good {
        Some(steps) => {
            let to = shell::path(Path::new(&format!("{}-step-{steps}", dir.display())));
            // The reason's text carries its own advice; a collapse also gets a lower learning rate.
            let slower = match reason.level {
                Level::Collapsing => format!(
                    " --set optim.learning_rate={:e}",
                    config.optim.learning_rate * rollback::rate_factor(halt.rollbacks + 1)
                ),
                _ => String::new(),
            };
            let mirror = if config.run.mirror.is_empty() { "" } else { " --set run.mirror=" };
            format!(
                "the last good checkpoint is that of step {steps}; start a new run from it with: quorum export {run} \
                 --step {steps} --to {to} --dtype f32 && quorum train --config {run}/config.resolved.toml --model {to} --set \
                 run.dir={mirror}{slower}"
            )
        }
        None => format!(
            "no checkpoint is from before that; start a new run with other settings ({})",
            reason.keys.join(", ")
        ),
    };
    format!("{why}; {way}; or resume anyway with: quorum resume {run} --set sentinel.on_trip=note")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_says_why_and_how_to_go_on() {
        let reason = |level| Reason { rule: "kl", level, text: "it is lost".into(), keys: &["objective.beta"] };
        let halt = |rollbacks| HaltPoint { committed: 70, held: Some(5), rollbacks };
        let mut config = RunConfig::default();
        let message = |config: &RunConfig, level, good| {
            explain_halt(Path::new("runs/x y"), config, halt(0), &reason(level), good)
        };
        let text = message(&config, Level::Collapsing, Some(50));
        for part in [
            "after step 70: collapsing for 5 steps: it is lost;",
            "quorum export 'runs/x y' --step 50 --to 'runs/x y-step-50' --dtype f32 && ",
            "--model 'runs/x y-step-50' --set run.dir= --set optim.learning_rate=5e-7;",
            "quorum resume 'runs/x y' --set sentinel.on_trip=note",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        let text = explain_halt(Path::new("x"), &config, halt(3), &reason(Level::Collapsing), Some(50));
        assert!(text.contains("step 70 and 3 rollbacks:") && text.contains("learning_rate=6.25e-8;"), "{text}");
        config.run.mirror = "s3://b/p".into();
        let text = message(&config, Level::Failing, Some(50));
        assert!(text.contains("--set run.dir= --set run.mirror=;") && !text.contains("learning_rate"), "{text}");
        let text = message(&config, Level::Failing, None);
        assert!(text.contains("no checkpoint is from before") && text.contains("(objective.beta)"), "{text}");
    }
}
