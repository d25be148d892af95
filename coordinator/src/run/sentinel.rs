//! Acts on a run that collapses or cannot learn. `quorum_core::health::Sentinel` detects this from the committed steps
//! alone, so a resumed run reaches the same conclusion.

use super::actor::Actor;
use super::command::{Committing, RunEnd};
use super::guard::probes;
use quorum_core::config::{OnTrip, RunConfig};
use quorum_core::drift::DriftVerdict;
use quorum_core::health::fields::FieldShares;
use quorum_core::health::{Level, Point, Reason, rollback};
use quorum_core::text::count;
use quorum_core::{metric, shell};
use quorum_scheduler::{CommitOutcome, Phase};
use quorum_store::ledger::{Write, halted_after};
use serde_json::Value;
use std::path::Path;

/// A gain overrules alarms for this fraction of the run. The model is then tested again if an alarm still stands.
const MOST_EXTRA_TESTS: u64 = 4;

/// Why the sentinel has tripped.
struct Alarm {
    reason: Reason,
    /// Steps for which the condition has held. A check for drift needs no patience.
    held: Option<u32>,
}

/// What a run's labelled test says to an alarm.
enum TestResult {
    /// It showed a gain at this recent step.
    Gain { step: u64 },
    /// It shows no gain now, or it has no say.
    NoGain,
    /// The newest model must be tested first.
    Due,
}

impl Actor {
    /// Feeds a committed step to the sentinel. `metrics` is its line of metrics.jsonl.
    pub(super) fn update_sentinel(&mut self, step: u64, metrics: &Value) {
        let point = Point::from_metrics(metrics);
        let probes = probes(&self.evaluations, &self.inputs);
        self.guard.add(point, FieldShares::from_metrics(metrics), step, &probes, &self.inputs.config);
        let patience = self.inputs.config.sentinel.patience;
        if let Some((_, reason)) = self.guard.sentinel.bad().filter(|(held, _)| *held == patience) {
            metric::COORDINATOR_SENTINEL_TRIPS.with([reason.rule]).increment(1);
            if !self.may_stop() {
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

    /// Whether the run stops if the sentinel trips now, unless its test shows a gain.
    pub(super) fn may_stop(&self) -> bool {
        let config = &self.inputs.config;
        let sentinel = &self.guard.sentinel;
        match self.on_trip() {
            OnTrip::Auto => {
                config.learns_from_itself() || sentinel.has_lost_reward() || sentinel.has_learned_nothing(config)
            }
            OnTrip::Stop => true,
            OnTrip::Note | OnTrip::Rollback => false,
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

    /// If the sentinel has tripped and may stop the run, either has the model tested or halts the run.
    /// It waits for the measurements of the newest version that are under way.
    pub(super) async fn act_if_sentinel_tripped(&mut self) {
        let is_measuring = matches!(self.state.phase(), Phase::Evaluate { .. } | Phase::CheckDrift { .. });
        if is_measuring || self.has_ended() || self.inputs.sample_only.is_some() {
            return;
        }
        let Some(alarm) = self.find_alarm().filter(|_| self.may_stop()) else { return };
        let committed = self.state.committed();
        match self.consult_test() {
            TestResult::NoGain => self.halt(&alarm).await,
            TestResult::Gain { step } if step == committed => self.observed.note(format!(
                "sentinel: the test shows a gain after step {step}, which overrules its alarm: {}",
                alarm.reason.text
            )),
            TestResult::Due if self.inputs.config.may_sample_version(committed) => {
                self.observed.note(format!("sentinel: testing the model of step {committed}: {}", alarm.reason.text));
                self.state.evaluate_now(self.epoch.now());
            }
            TestResult::Gain { .. } | TestResult::Due => {}
        }
    }

    fn find_alarm(&self) -> Option<Alarm> {
        if let Some(reason) = self.find_drift().and_then(|drift| drift.to_reason()) {
            return Some(Alarm { reason, held: None });
        }
        let config = &self.inputs.config;
        let sentinel = &self.guard.sentinel;
        if let Some((held, reason)) = sentinel.bad().filter(|(held, _)| *held >= config.sentinel.patience) {
            return Some(Alarm { reason: reason.clone(), held: Some(held) });
        }
        let reason = self.is_last_chance().then(|| sentinel.find_collapse(config)).flatten()?;
        Some(Alarm { reason, held: Some(1) })
    }

    /// Whether no step is left to wait for, and the check for drift cannot vouch for the model. A patience that is
    /// longer than the run still turns the alarm off.
    fn is_last_chance(&self) -> bool {
        let sentinel = &self.inputs.config.sentinel;
        let steps = self.state.terms().steps;
        let cannot_tell = || self.assess_drift().is_none_or(|drift| drift.verdict == DriftVerdict::CannotTell);
        self.state.committed() == steps && u64::from(sentinel.patience) <= steps && sentinel.drift && cannot_tell()
    }

    /// What the run's labelled test says to an alarm.
    fn consult_test(&self) -> TestResult {
        let config = &self.inputs.config;
        let terms = self.state.terms();
        let committed = self.state.committed();
        let stops_regardless = self.on_trip() == OnTrip::Stop && committed < terms.steps;
        if terms.questions == 0 || stops_regardless || self.guard.sentinel.has_learned_nothing(config) {
            return TestResult::NoGain;
        }

        let Some(start) = self.evaluations.get(&0) else { return TestResult::NoGain };
        let mut newest_first = self.evaluations.range(1..).rev();
        let newest =
            newest_first.find_map(|(&step, tested)| Some((step, start.gain_if_complete(tested, terms.questions)?)));
        let lifetime = terms.steps.div_ceil(MOST_EXTRA_TESTS);
        match newest {
            Some((step, gains)) if gains.shows_gain() && committed < step + lifetime => TestResult::Gain { step },
            Some((step, _)) if step == committed => TestResult::NoGain,
            _ => TestResult::Due,
        }
    }

    async fn halt(&mut self, alarm: &Alarm) {
        let config = &self.inputs.config;
        let committed = self.state.committed();
        let good = self.good_checkpoint();
        let halt = HaltPoint { committed, held: alarm.held, rollbacks: self.rollbacks_before(committed) };
        let why = explain_halt(self.dir.path(), config, halt, &alarm.reason, good);
        let writes = vec![
            Write::Meta { key: "halted", value: halted_after(committed, &why) },
            Write::Meta { key: "good_checkpoint", value: good.unwrap_or(0).to_string() },
        ];
        // If these writes fail, the next coordinator reaches the same conclusion.
        if let Err(e) = self.ledger.commit(writes).await {
            tracing::warn!("{e}");
        }
        self.finish(RunEnd::Halted(why)).await;
    }

    /// The step count of the newest checkpoint from before the run began to degrade.
    fn good_checkpoint(&self) -> Option<u64> {
        let before_harm = match self.find_drift() {
            Some(drift) => Some(drift.good_step).filter(|&steps| steps > 0),
            None => {
                self.list_checkpoints_on_disk().map(|c| c.steps).find(|&steps| steps <= self.guard.sentinel.sound())
            }
        };
        let has_gained = |steps: &u64| {
            let tested = self.evaluations.get(&0).zip(self.evaluations.get(steps));
            let gains = tested.and_then(|(start, tested)| start.gain_if_complete(tested, self.state.terms().questions));
            gains.is_some_and(|gains| gains.shows_gain())
        };
        let mut later = self.list_checkpoints_on_disk().map(|c| c.steps).take_while(|&steps| Some(steps) > before_harm);
        later.find(has_gained).or(before_harm)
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
        let config = &self.inputs.config;
        let sentinel = &self.guard.sentinel;
        let mut steps: Vec<u64> = sentinel.rollbacks().all().iter().map(|r| r.to).chain(self.guard.named).collect();
        steps.extend(self.assess_drift().map(|drift| drift.good_step));
        match config.sentinel.on_trip {
            OnTrip::Note => {}
            OnTrip::Auto if !config.learns_from_itself() && !config.objective.kind.uses_rewards() => {}
            OnTrip::Auto | OnTrip::Stop => {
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
    /// As [`Alarm::held`].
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
            "no checkpoint is known to be from before this began; start a new run with other settings ({})",
            reason.keys.join(", ")
        ),
    };
    if halt.committed == config.run.steps {
        return format!("{why}; {way}");
    }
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
        assert!(text.contains("no checkpoint is known") && text.contains("(objective.beta)"), "{text}");
    }
}
