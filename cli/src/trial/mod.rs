//! Finds what `quorum_preflight::plan::choose` needs to know: where a run computes, and how its model answers a few
//! training rows.

mod ask;
mod measure;
pub(crate) mod prompt_effect;
mod rounds;
pub(crate) mod short_answers;

use crate::options::RunOptions;
use crate::options::auto::Urgency;
use crate::runs::subrun::Subruns;
use ask::Asker;
use quorum_cluster::gpus;
use quorum_cluster::logging::notify;
use quorum_core::config::{self, RunConfig};
use quorum_preflight::plan::Model;
use quorum_preflight::plan::choose::{
    Place, Scope, Situation, TrialFindings, choose, choose_instruction, count_parameters,
};
use quorum_preflight::plan::time::{Job, runs_on_cpus};
use quorum_preflight::prepare::decisions::{Decision, Topic, find_refusal, list_settings};
use quorum_preflight::prepare::{RunRequest, configuration, open_new_inputs};
use quorum_votes::inputs::RunInputs;
use rounds::Trial;
use std::path::Path;
use std::process::Command;

/// Where a run computes that `--device auto` has not put on GPUs. The memory of GPUs that the user names is unknown.
pub(crate) fn find_named_place(options: &RunOptions, config: &RunConfig) -> Place {
    let devices = options.devices();
    if devices.learner.iter().any(|device| device.starts_with("cuda")) {
        return Place::Gpus { holds_full_training: false };
    }
    Place::Cpu { has_own_engine: runs_on_cpus(config, &devices, !options.engine_url.is_empty()) }
}

/// Fails before any download if the GPUs would not hold the run even with short answers.
fn refuse_if_nothing_fits(options: &RunOptions, request: &RunRequest) -> anyhow::Result<()> {
    let mut cheapest = request.clone();
    cheapest.set.splice(..0, config::SHORT_ANSWERS.map(str::to_owned));
    match options.clone().place_training(&configuration(&cheapest)?, None)?.refusal {
        Some(refusal) => anyhow::bail!(refusal),
        None => Ok(()),
    }
}

/// A new run whose settings are still to be chosen.
pub(crate) struct OpenRun {
    situation: Situation,
    /// With the devices and servers of the trial.
    pub options: RunOptions,
    /// `None` if there is nothing to try.
    pub inputs: Option<RunInputs>,
}

impl OpenRun {
    /// Opens the model and the data if a trial is due, so that a mistake in them shows first.
    pub fn new(options: &RunOptions, request: &RunRequest, config: &RunConfig, scope: Scope) -> anyhow::Result<Self> {
        let given_options = options;
        let mut options = options.clone();
        let mut place = find_named_place(&options, config);
        let mut device_settings = Vec::new();
        if options.auto.is_some() && scope.includes_machine() {
            if gpus::find_cards().is_ok_and(|cards| cards.is_empty()) {
                options.auto = None;
            } else {
                let setup = options.place_training(config, None)?;
                if setup.gpu_bytes.is_some() {
                    place = Place::Gpus { holds_full_training: setup.is_known_to_fit };
                }
                options.check_vllm()?;
                options.check_servers_hold(&config.model.path)?;
                device_settings = setup.settings;
            }
        }

        let mut situation = Situation::examine(request, config, scope, place);
        if !situation.needs_trial() || (scope == Scope::Sft && options.workers == 0) {
            return Ok(Self { situation, options, inputs: None });
        }
        let mut decisions = choose(&situation, &TrialFindings::default());
        decisions.retain(|decision| decision.topic == Topic::Machine);
        let mut request = request.clone();
        request.set.extend(list_settings(&decisions));
        if !device_settings.is_empty() {
            refuse_if_nothing_fits(given_options, &request)?;
        }
        let config = config::apply_settings(&configuration(&request)?, &device_settings)?;
        options.check_engines(&config)?;
        let inputs = open_new_inputs(&request, options.fetch_inputs(config, true)?)?;
        if situation.survey.parameters == 0 {
            // The weights have been downloaded now.
            situation.survey.parameters = count_parameters(inputs.config.model.path.as_ref()).unwrap_or(0);
        }
        Ok(Self { situation, options, inputs: Some(inputs) })
    }

    /// Makes the trial in `work`, if one is due, and decides. `run_child` runs each of its rounds.
    pub fn decide(
        mut self,
        work: &Path,
        run_child: fn(&mut Command) -> anyhow::Result<()>,
    ) -> anyhow::Result<Vec<Decision>> {
        let Some(inputs) = &self.inputs else { return Ok(choose(&self.situation, &TrialFindings::default())) };
        let subruns = Subruns::new(&self.options.with_eager_servers(), None);
        let asker = Asker { subruns, work: work.to_owned(), run_child };
        let findings = Trial::new(&self.situation, inputs, &asker).run(!self.options.has_fixed_servers())?;
        // The run can take the GPUs only once the trial's servers have left them.
        self.options.choose_cards(Urgency::AfterRun)?;
        let decisions = choose(&self.situation, &findings);
        if let Some(duration) = self.estimate_duration(inputs, &findings, &decisions) {
            notify(&format!("trial: done; with its choices, the run takes {duration}"));
        }
        Ok(decisions)
    }

    /// `None` if the run declines, or computes elsewhere than in Quorum's own engine on this machine's CPUs.
    fn estimate_duration(&self, inputs: &RunInputs, findings: &TrialFindings, chosen: &[Decision]) -> Option<String> {
        if self.situation.place != (Place::Cpu { has_own_engine: true }) || find_refusal(chosen).is_some() {
            return None;
        }
        let mut config = config::apply_settings(&inputs.config, &list_settings(chosen)).ok()?;
        // The responses will be about as long as the trial's, and seldom reach their limit.
        config.rollout.max_new_tokens = choose_instruction(&self.situation, findings)?.tokens.ceil().max(1.0) as u32;
        config.eval.max_new_tokens = 0;
        Job::new(&Model::open_described(&config)?, inputs)?.describe_duration(&config)
    }
}
