//! Quorum's own engine on the GPUs of `--device auto`, which `--set learner.backend=native` chooses.

use super::super::RunOptions;
use super::NO_GPU_REASON;
use super::cards::{Urgency, list_ordinals};
use super::training::TrainingSetup;
use anyhow::ensure;
use quorum_cluster::gpus::{self, Card};
use quorum_core::config::{self, Precision, RunConfig};
use quorum_core::text::count;
use quorum_store::settings::LOADER;

/// A card decodes the responses to at most this many prompts at once, unless the user says otherwise.
const LARGEST_LEASE: u32 = 32;

impl RunOptions {
    /// Notes whether the command line names both GPUs and the native backend. A file does not count, because each
    /// stored configuration names its backend.
    pub(crate) fn recognize_own_engine(&mut self) {
        let settings = self.request().set;
        let is_named = config::list_given_keys(None, &settings).contains("learner.backend");
        let names_gpus = self.device.iter().chain(&self.learner_device).any(|device| device != "cpu");
        self.own_engine |= names_gpus && is_named && !LOADER.examine(None, &settings).config.learner.uses_torch();
    }

    /// Whether the workers that are started here sample on the GPUs of `--device auto` without servers.
    pub(crate) fn samples_on_own_cards(&self) -> bool {
        self.own_engine && self.auto.is_some() && self.engine_url.is_empty() && self.workers > 0
    }

    /// As [`Self::place_training`].
    pub(super) fn place_own_engine(
        &mut self,
        config: &RunConfig,
        stored: Option<&RunConfig>,
    ) -> anyhow::Result<TrainingSetup> {
        let cards = self.choose_cards(if stored.is_some() { Urgency::AfterRun } else { Urgency::AtOnce })?;
        ensure!(
            !cards.is_empty(),
            "--device auto cannot start Quorum's own GPU engine, because {NO_GPU_REASON}; give --device cpu"
        );
        self.place_own_engine_on(config, stored, &cards)
    }

    pub(super) fn place_own_engine_on(
        &mut self,
        config: &RunConfig,
        stored: Option<&RunConfig>,
        cards: &[Card],
    ) -> anyhow::Result<TrainingSetup> {
        let typed = self.as_typed();
        let ranks = config.learner.ranks as usize;
        let names = name_devices(cards);
        let named_for_learner = list_ordinals(&typed.learner_device).len();
        if typed.learner_device.is_empty() {
            ensure!(ranks <= cards.len(), "learner.ranks = {ranks} needs a GPU for each rank, and there are fewer");
            self.learner_device = names[..ranks].to_vec();
        } else if named_for_learner > 0 {
            self.learner_device = names[names.len().saturating_sub(named_for_learner)..].to_vec();
        }
        // A card without a rank needs every version of the weights sent to it, so it samples only if it is named.
        let uses_all = !typed.learner_device.is_empty() || !list_ordinals(&typed.device).is_empty();
        let used = if uses_all { cards } else { &cards[..ranks] };
        self.device = name_devices(used);

        let mut setup =
            TrainingSetup { gpu_bytes: used.iter().map(|card| card.free).min(), ..TrainingSetup::default() };
        setup.settings = match stored {
            Some(stored) => self.list_kept_settings(stored)?,
            None => self.choose_own_settings(config, used.len() as u32)?,
        };
        let place = gpus::describe_cards(used);
        let ranks = count(ranks as u64, "rank");
        setup
            .notes
            .push(format!("--device auto: Quorum's own engine on {place}, with {ranks}; {}", setup.settings.join(" ")));
        if stored.is_some_and(|stored| stored.train.precision == Precision::F32 && stored.train.lora.rank == 0) {
            setup.notes.push("note: this run began in f32, and a GPU rounds its weights to bf16".to_owned());
        }
        Ok(setup)
    }

    fn choose_own_settings(&self, config: &RunConfig, cards: u32) -> anyhow::Result<Vec<String>> {
        let given = self.list_given_keys();
        let wants_f32 = given.contains("train.precision") && config.train.precision == Precision::F32;
        ensure!(
            !wants_f32 || config.train.lora.rank > 0,
            "on a GPU, Quorum's own engine trains all weights only in bf16, which would round away a merged adapter; \
             use LoRA, or accept that with --set train.precision=bf16"
        );
        let lease = config.rollout.prompts_per_step.div_ceil(cards).min(LARGEST_LEASE);
        let settings = [
            ("learner.backend", "native".to_owned()),
            ("learner.hash_in_pieces", true.to_string()),
            ("train.precision", "bf16".to_owned()),
            ("cluster.prompts_per_lease", lease.max(config.cluster.prompts_per_lease).to_string()),
        ];
        let chosen = settings.into_iter().filter(|(key, _)| !given.contains(*key));
        Ok(chosen.map(|(key, value)| format!("{key}={value}")).collect())
    }

    /// A run that is continued with its first command gets again what was chosen then.
    fn list_kept_settings(&self, stored: &RunConfig) -> anyhow::Result<Vec<String>> {
        let given = self.list_given_keys();
        quorum_preflight::plan::auto::list_kept_settings(stored, &given).map_err(anyhow::Error::msg)
    }
}

/// The names under which child processes see these cards.
pub(crate) fn name_devices(cards: &[Card]) -> Vec<String> {
    (0..cards.len()).map(|gpu| format!("cuda:{gpu}")).collect()
}
