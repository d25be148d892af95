//! What is known about the models of a run: the outcome of each step, and which checkpoint is the one to use.
//! The terminal, the dashboard, both reports and the model card all take their outcome from here.

pub mod answers;
mod harm;

pub use harm::Harm;

use crate::ledger::{History, Recovery, TRAINED_TEST_ROWS};
use crate::rundir::compared::Comparisons;
use crate::rundir::forgetting::find_forgetting;
use crate::rundir::{late_checks, list_saved_steps, prompt_effect};
use quorum_core::RunConfig;
use quorum_core::drift::Drift;
use quorum_core::health::{NoSignal, Point};
use quorum_votes::evaluate::{Evaluation, Gain, Gains};
use quorum_votes::forgetting::Forgetting;
use quorum_votes::outcome::{KEEP_START_MODEL, Level, Outcome, TestRows};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// What a run's ledger shows. Comparisons and checks for forgetting come later, so they are read when they are needed.
#[derive(Debug, Default)]
pub struct Findings {
    dir: PathBuf,
    config: RunConfig,
    /// The digest of each step's weights.
    digests: BTreeMap<u64, String>,
    points: Vec<Point>,
    pub test_rows: TestRows,
    is_start_tested: bool,
    /// Whether reward functions judge the test, because it has no labels or Quorum cannot read the answers.
    pub is_judged_by_reward: bool,
    /// Each tested step's gains over the start model.
    gains: BTreeMap<u64, Gains>,
    /// Each tested step's greedy score on each row.
    scores: BTreeMap<u64, BTreeMap<u64, f64>>,
    /// The newest checkpoint that the ledger lists, even if its files are lost.
    newest_checkpoint: Option<u64>,
    saved_steps: Vec<u64>,
    pub drift: Option<Drift>,
    /// Whether the run checks for drift, and its start model has enough clear answers for that.
    checks_drift: bool,
    /// If the sentinel stopped the run: the checkpoint that it named, or 0 for the start model.
    named_by_sentinel: Option<u64>,
}

impl Findings {
    pub fn new(dir: &Path, config: &RunConfig, history: &History, recovery: &Recovery) -> Self {
        let read_count = |key: &str| history.meta.get(key).and_then(|count| count.parse::<u32>().ok());
        let start = recovery.evaluations.get(&0);
        let questions = read_count("test_rows").or_else(|| Some(start?.answered_questions())).unwrap_or(0);
        let trained_on = read_count(TRAINED_TEST_ROWS).unwrap_or(0);

        let mut gains = BTreeMap::new();
        for (&step, evaluation) in recovery.evaluations.range(1..) {
            gains
                .extend(start.and_then(|start| start.gain_if_complete(evaluation, questions)).map(|gain| (step, gain)));
        }
        let scores = gains.keys().map(|step| (*step, recovery.evaluations[step].list_greedy_scores())).collect();
        let saved_steps = list_saved_steps(dir, &recovery.checkpoints);
        Self {
            dir: dir.to_owned(),
            config: config.clone(),
            digests: recovery.recovered.digests.clone(),
            points: recovery.points.clone(),
            test_rows: TestRows { count: questions.into(), trained_on: trained_on.into() },
            is_start_tested: start.is_some_and(|start| start.answered_questions() >= questions),
            is_judged_by_reward: start.and_then(Evaluation::measure_rewards).is_some_and(|rewards| rewards.decides),
            gains,
            scores,
            newest_checkpoint: recovery.checkpoints.first().map(|checkpoint| checkpoint.steps),
            drift: late_checks::assess_drift(dir, config, recovery, recovery.points.len()),
            checks_drift: config.sentinel.drift && recovery.drift.count_asked_rows() > 0,
            saved_steps,
            named_by_sentinel: history.halted().map(|_| recovery.good_checkpoint.unwrap_or(0)),
        }
    }

    /// The newest checkpoint from before any sign of harm, or 0 if only the start model is. A later checkpoint that was
    /// measured as improved overrules those signs. `None` if the run has no checkpoint yet.
    pub fn find_good_step(&self) -> Option<u64> {
        let newest = self.newest_checkpoint?;
        let before_harm = self.find_harm().map_or(newest, |harm| harm.good_step);
        let has_gained = |&step: &u64| step > before_harm && self.assess_training(step).level == Level::Improved;
        self.saved_steps.iter().copied().filter(has_gained).chain([before_harm]).max()
    }

    /// The run's drift, if it has drifted and no test overrules that.
    pub fn find_standing_drift(&self) -> Option<&Drift> {
        self.drift.as_ref().filter(|drift| drift.has_drifted() && self.find_good_step() <= Some(drift.good_step))
    }

    /// Whether the run has a test, and yet nothing has measured the model of this step.
    pub fn awaits_test(&self, step: u64) -> bool {
        let has_test = self.config.eval.enabled && self.test_rows.count > 0;
        has_test && step > 0 && !self.gains.contains_key(&step) && self.list_comparisons(step).is_empty()
    }

    /// The command that gives a model the test that it has missed.
    pub fn name_test_command(&self) -> &'static str {
        if self.is_judged_by_reward { "quorum compare RUN_DIR" } else { "quorum compare RUN_DIR --by-labels" }
    }

    /// Whether the run's prompt has an instruction, and its test can say if the bare question would be better.
    pub fn can_compare_with_bare(&self) -> bool {
        self.is_start_tested && self.has_readable_prompt() && self.config.data.has_instruction()
    }

    fn has_readable_prompt(&self) -> bool {
        !self.is_judged_by_reward || !self.config.data.has_own_instruction()
    }

    /// The step that a plain export takes, or 0 if it takes none. `None` if the run has no checkpoint yet.
    pub fn find_export_step(&self) -> Option<u64> {
        self.find_good_step().map(|step| if self.is_worth_using(step) && !self.awaits_test(step) { step } else { 0 })
    }

    /// Whether the model of this step differs from the start model, and was not measured as worse.
    pub fn is_worth_using(&self, step: u64) -> bool {
        let is_start_model = step == 0 || self.digests.get(&step).is_some_and(|own| self.digests.get(&0) == Some(own));
        !is_start_model && self.assess(step).level != Level::Worse
    }

    /// The step that stands for the run: the newest one that is saved or tested, unless nothing measured it and an
    /// earlier checkpoint is the one to use.
    pub fn choose_main_step(&self) -> u64 {
        let newest_tested = self.gains.keys().next_back().copied();
        let newest = self.newest_checkpoint.max(newest_tested).unwrap_or(self.points.len() as u64);
        match self.find_good_step() {
            Some(good) if good > 0 && self.assess(newest).gain.is_none() && newest_tested != Some(newest) => good,
            _ => newest,
        }
    }

    /// The run's outcome.
    pub fn conclude(&self) -> Outcome {
        self.conclude_step(self.choose_main_step())
    }

    /// The outcome of the model after this step.
    pub fn conclude_step(&self, step: u64) -> Outcome {
        let mut outcome = self.assess(step);
        if outcome == Outcome::default()
            && let Some(other) = self.find_newest_measured()
        {
            let remark = format!("only the model of step {other} was measured: {}", self.assess(other).level);
            outcome.line += &format!("; {remark}");
            outcome.evidence = remark;
        } else if outcome == Outcome::default() && self.config.eval.loss && self.config.learns_responses() {
            outcome.finding = "the accuracy is unknown".to_owned();
            outcome.evidence = "without labels in a test, SFT measures only the held-out loss".to_owned();
        }
        self.present(step, outcome)
    }

    /// Completes a measurement of this step with the step's name, the check for forgetting and what to do next.
    pub fn present(&self, step: u64, mut outcome: Outcome) -> Outcome {
        let effect = prompt_effect::find(&self.dir);
        if let Some(effect) = &effect {
            outcome.prompt = effect.describe(self.gains.get(&step).map(|gains| gains.greedy));
        }
        if step == 0 {
            return outcome.in_run(&self.dir);
        }
        if !outcome.nothing_learned
            && let Some(next) = self.advise(step, outcome.level)
        {
            outcome.next = next;
        }
        if effect.is_some_and(|effect| effect.gain.change > 0.0) && outcome.level != Level::Improved {
            outcome.next += "; with --step 0, `quorum export` writes the start model with the run's prompt";
        }
        outcome.at_step(step).in_run(&self.dir).with_forgetting(self.find_forgetting(step).as_ref())
    }

    /// What to do about the model of this step, if it is not the one that `export` takes.
    fn advise(&self, step: u64, level: Level) -> Option<String> {
        let Some(good) = self.find_good_step() else {
            let is_stopped = self.named_by_sentinel.is_some();
            return Some(if is_stopped { KEEP_START_MODEL } else { "go on with quorum resume RUN_DIR" }.into());
        };
        if good == step {
            self.awaits_test(step).then(|| format!("test this model with {}", self.name_test_command()))
        } else if level == Level::Improved && self.saved_steps.contains(&step) {
            Some(format!("export this model with quorum export RUN_DIR --step {step} --to DIR"))
        } else if let Some(Harm { sign, .. }) = self.find_harm().filter(|_| good == 0 && level == Level::NotMeasured) {
            Some(format!(
                "keep the start model, since no checkpoint is known to be from before {sign}; or measure this one with \
                 quorum compare RUN_DIR --data HELD_OUT"
            ))
        } else if !self.is_worth_using(good) {
            Some(KEEP_START_MODEL.into())
        } else {
            Some(format!("use the last good checkpoint, that of step {good}: quorum export RUN_DIR --to DIR"))
        }
    }

    /// The outcome of this step, without its name and the advice.
    fn assess(&self, step: u64) -> Outcome {
        self.hold_against_bare(step, self.assess_training(step))
    }

    /// A model must match the start model both with the run's prompt, as in `outcome`, and with the bare question.
    pub fn hold_against_bare(&self, step: u64, outcome: Outcome) -> Outcome {
        let untrained = Gain { change: 0.0, interval: [0.0; 2] };
        let tested = self.gains.get(&step).map(|gains| gains.greedy);
        let training = if step == 0 { Some(untrained) } else { tested.or(outcome.gain) };
        match prompt_effect::find(&self.dir).filter(|_| self.has_readable_prompt()).zip(training) {
            Some((effect, training)) => {
                outcome.held_against_bare(effect.compare_with_bare(training, self.scores.get(&step)), self.test_rows)
            }
            None => outcome,
        }
    }

    /// The strongest evidence on what training has done up to this step, from the run's test and from comparisons.
    fn assess_training(&self, step: u64) -> Outcome {
        let tested = self.gains.get(&step).map(|&gains| Outcome::from_gains(step, gains, self.test_rows));
        let no_signal = NoSignal::find(self.points.get(..step as usize).unwrap_or_default(), &self.config);
        tested.unwrap_or_default().combined_with(&self.list_comparisons(step)).with_no_signal(no_signal)
    }

    fn find_newest_measured(&self) -> Option<u64> {
        let compared = Comparisons::shown(&self.dir).0.into_iter().filter_map(|compared| compared.checkpoint);
        let of_this_run = compared.filter(|weights| self.digests.get(&weights.step) == Some(&weights.weights_sha256));
        of_this_run.map(|weights| weights.step).chain(self.gains.keys().copied()).max()
    }

    /// The results of `quorum compare` for this step, oldest first.
    pub fn list_comparisons(&self, step: u64) -> Vec<Outcome> {
        self.digests.get(&step).map(|digest| Comparisons::shown(&self.dir).find_outcomes(digest)).unwrap_or_default()
    }

    pub fn find_forgetting(&self, step: u64) -> Option<Forgetting> {
        find_forgetting(&self.dir, self.digests.get(&step)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::drift::{DriftCheck, DriftVerdict};

    /// A run of 30 steps that saved every tenth, and had lost these percentages of the clear answers at each.
    fn make_run(lost: [u32; 3], tested: &[(u64, f64)]) -> Findings {
        let checks = Vec::from_iter((1..).zip(lost).map(|(n, lost)| DriftCheck { step: 10 * n, compared: 100, lost }));
        let good_step = checks.iter().rfind(|check| check.lost < 8).map_or(0, |check| check.step);
        let to_gains = |change: f64| {
            let gain = Gain { change, interval: [change - 0.03, change + 0.03] };
            Gains {
                greedy: gain,
                mean: gain,
                mean_cool: gain,
                vote: gain,
                valid: None,
                where_valid: None,
                reward: None,
                in_form: 0.0,
                obstacle: None,
            }
        };
        Findings {
            dir: "run".into(),
            test_rows: TestRows { count: 500, trained_on: 0 },
            gains: tested.iter().map(|&(step, change)| (step, to_gains(change))).collect(),
            newest_checkpoint: Some(30),
            saved_steps: vec![30, 20, 10],
            drift: Some(Drift { verdict: DriftVerdict::NotDrifted, line: String::new(), checks, good_step }),
            ..Findings::default()
        }
    }

    #[test]
    fn the_good_step_is_from_before_any_drift_unless_a_test_says_more() {
        for (lost, tested, expected) in [
            ([0, 1, 2], vec![], 30),
            ([0, 1, 2], vec![(10, 0.2), (30, 0.0)], 30),
            ([0, 30, 60], vec![], 10),
            ([0, 30, 12], vec![(30, 0.0)], 10),
            ([0, 30, 60], vec![(20, 0.1), (30, -0.4)], 20),
            ([40, 50, 60], vec![], 0),
            ([0, 5, 13], vec![], 20),
            ([0, 5, 13], vec![(30, 0.01)], 30),
            ([9, 10, 13], vec![], 0),
            ([9, 10, 13], vec![(30, 0.01)], 30),
        ] {
            assert_eq!(make_run(lost, &tested).find_good_step(), Some(expected), "{lost:?} {tested:?}");
        }
        let stopped = Findings { named_by_sentinel: Some(10), ..make_run([0, 1, 2], &[]) };
        assert_eq!(stopped.find_good_step(), Some(10));
        let checked_later = Findings { named_by_sentinel: Some(30), ..make_run([0, 1, 40], &[]) };
        assert_eq!(checked_later.find_good_step(), Some(20));
    }

    #[test]
    fn an_outcome_names_its_step_and_never_advises_another_model_in_its_name() {
        let interrupted = make_run([0, 1, 2], &[(10, 0.1)]).conclude();
        assert_eq!(interrupted.step, Some(30));
        assert_eq!(interrupted.level, Level::NotMeasured);
        assert_eq!(interrupted.evidence, "only the model of step 10 was measured: improved");

        let ruined = make_run([0, 30, 60], &[(30, -0.5)]).conclude();
        assert!(ruined.finding.starts_with("after step 30, accuracy is 50.0 points lower"), "{ruined:?}");
        assert!(ruined.next.contains("that of step 10: quorum export run --to DIR"), "{ruined:?}");
        assert_eq!(make_run([0, 30, 60], &[(10, -0.1), (30, -0.5)]).conclude().next, KEEP_START_MODEL);
        assert_eq!(make_run([0, 30, 60], &[]).conclude().step, Some(10));
    }
}
