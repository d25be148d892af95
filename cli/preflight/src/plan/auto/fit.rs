//! Finds the fastest precision, checkpointing and micro-batch size that fit, or else another run that does.

use super::super::demand::Workload;
use super::super::estimate::{Demand, PromptSize};
use super::super::text::bytes;
use super::super::training::training;
use super::super::{Model, Processes, Setting, torch};
use super::known_models::{KnownModel, list_smaller_models};
use super::{Hardware, Roles};
use quorum_coordinator::launcher::Devices;
use quorum_core::config::{self, Precision, RunConfig};
use quorum_core::footprint;
use std::collections::BTreeSet;

const PRECISION: &str = "train.precision";
const CHECKPOINTING: &str = "train.checkpointing";
const MICRO_BATCH: &str = "train.micro_batch_tokens";
/// The sizes that are tried. Only the largest is tried without checkpointing, because small ones leave a GPU idle.
const MICRO_BATCHES: [u32; 5] = [8192, 4096, 2048, 1024, 512];
/// The RAM of a vLLM server's processes.
const SERVER_RAM: u64 = 3 << 30;
/// The adapters of an alternative, and the factor by which their learning rate exceeds that of full training.
const LORA_RANK: u32 = 16;
const LORA_RATE_FACTOR: f64 = 10.0;
/// A rate from this one up is taken to suit adapters already.
const MIN_LORA_RATE: f64 = 9e-6;
/// The prompts per step of an alternative, if the images of a whole step do not fit in RAM.
const SMALL_STEP: u32 = 8;
/// The tiles that SmolVLM cuts from a usual photograph.
const PHOTOGRAPH_TILES: u64 = 13;
/// The prompt limit of an alternative with smaller images.
const SHORT_PROMPT: u64 = 1024;

/// The settings that trade speed for memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MemorySettings {
    precision: Precision,
    checkpointing: bool,
    micro_batch_tokens: u32,
}

impl MemorySettings {
    /// For a run whose memory is unknown.
    pub fn cautious(has_bf16: bool) -> Self {
        let precision = if has_bf16 { Precision::Bf16 } else { Precision::F32 };
        Self { precision, checkpointing: true, micro_batch_tokens: 4096 }
    }

    /// As written after `--set`, without the keys that are `given`.
    pub fn to_settings(self, given: &BTreeSet<String>) -> Vec<String> {
        let precision = if self.precision == Precision::Bf16 { "bf16" } else { "f32" };
        let values = [
            (PRECISION, precision.to_owned()),
            (CHECKPOINTING, self.checkpointing.to_string()),
            (MICRO_BATCH, self.micro_batch_tokens.to_string()),
        ];
        let chosen = values.into_iter().filter(|(key, _)| !given.contains(*key));
        chosen.map(|(key, value)| format!("{key}={value}")).collect()
    }

    fn from_config(config: &RunConfig) -> Self {
        let train = &config.train;
        Self {
            precision: train.precision,
            checkpointing: train.checkpointing,
            micro_batch_tokens: train.micro_batch_tokens,
        }
    }

    /// These settings, with the values of `config` for the keys that are `given`.
    fn yield_to(self, config: &RunConfig, given: &BTreeSet<String>) -> Self {
        let own = Self::from_config(config);
        let pick = |key| if given.contains(key) { own } else { self };
        Self {
            precision: pick(PRECISION).precision,
            checkpointing: pick(CHECKPOINTING).checkpointing,
            micro_batch_tokens: pick(MICRO_BATCH).micro_batch_tokens,
        }
    }
}

/// Why a run does not fit, and a run that does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    pub reason: String,
    pub alternative: Option<Alternative>,
}

/// The changes that make a run fit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alternative {
    /// The hub name of a smaller model.
    pub model: Option<&'static str>,
    /// As written after `--set`.
    pub settings: Vec<String>,
}

/// The memory that training needs, with a margin and with the servers' part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peak {
    /// On each rank's GPU.
    pub gpu_bytes: u64,
    pub ram_bytes: u64,
}

pub(super) struct Fitted {
    pub settings: MemorySettings,
    pub peak: Peak,
    pub shortfall: Option<Shortfall>,
}

/// One run on one machine.
pub(super) struct Fitter<'a> {
    pub workload: Workload<'a>,
    pub hardware: &'a Hardware,
    pub roles: Roles,
    /// Whether the user has set `data.max_pixels`.
    pub has_set_pixels: bool,
}

/// A model and a configuration to try.
#[derive(Clone, Copy)]
struct Trial<'a> {
    model: &'a Model,
    config: &'a RunConfig,
    /// Whether the model is not the one whose prompts were measured.
    is_other_model: bool,
}

/// The bytes of the images that a server holds for its responses. vLLM normalises tiles before it queues them.
fn count_waiting_pixels(model: &Model, demand: &Demand) -> u64 {
    let Some(vision) = model.shapes.vision else { return 0 };
    let prompts = (u64::from(super::LEASES_PER_SERVER) * demand.prompts_per_lease).min(demand.prompts_per_step);
    let responses = (prompts * demand.group_size).min(footprint::SERVER_RESPONSES as u64);
    let number_bytes = if vision.tile.is_some() { 2 } else { 1 };
    responses * demand.prompt.usual_patches * vision.patch * number_bytes
}

impl Fitter<'_> {
    pub fn fit(&self, model: &Model, given: &BTreeSet<String>) -> Result<Fitted, String> {
        let trial = Trial { model, config: self.workload.config, is_other_model: false };
        let mut fitted = self.search(trial, given)?;
        if let Some(shortfall) = &mut fitted.shortfall {
            shortfall.alternative = self.find_alternative(model, given);
        }
        Ok(fitted)
    }

    /// Returns the first settings that fit, or else the last.
    fn search(&self, trial: Trial, given: &BTreeSet<String>) -> Result<Fitted, String> {
        let cautious = MemorySettings::cautious(self.hardware.has_bf16 && self.roles.first_rank_gpu.is_some());
        let fastest = MemorySettings { checkpointing: false, micro_batch_tokens: MICRO_BATCHES[0], ..cautious };
        let mut fitted = self.try_settings(trial, fastest.yield_to(trial.config, given))?;
        for micro_batch_tokens in MICRO_BATCHES {
            if fitted.shortfall.is_none() {
                break;
            }
            let settings = MemorySettings { micro_batch_tokens, ..cautious };
            fitted = self.try_settings(trial, settings.yield_to(trial.config, given))?;
        }
        Ok(fitted)
    }

    fn try_settings(&self, trial: Trial, settings: MemorySettings) -> Result<Fitted, String> {
        let shapes = &trial.model.shapes;
        let demand = self.collect_demand(trial, settings)?;
        let rank = torch::on_device(shapes, &demand);
        let sleeping_server = if self.roles.colocate { footprint::server_bytes(0) } else { 0 };
        let gpu_bytes = rank.total() + sleeping_server;

        let capacity = self.hardware.gpu_bytes;
        let server_bytes = torch::least_server_bytes(shapes, &demand);
        let server_capacity = self.hardware.server_bytes;
        let ram_bytes = self.count_ram(trial.model, &demand);
        let reason = if demand.learner_elsewhere && gpu_bytes > capacity {
            Some(format!("training needs {} on each GPU, which has {}", bytes(gpu_bytes), bytes(capacity)))
        } else if self.hardware.launches_servers && server_bytes > server_capacity {
            Some(format!("a server needs {}, and gets {} of a GPU", bytes(server_bytes), bytes(server_capacity)))
        } else {
            let ram = self.hardware.ram.filter(|&ram| ram_bytes > ram);
            ram.map(|ram| format!("training needs {} of RAM, and this machine has {}", bytes(ram_bytes), bytes(ram)))
        };
        let peak = Peak { gpu_bytes, ram_bytes };
        Ok(Fitted { settings, peak, shortfall: reason.map(|reason| Shortfall { reason, alternative: None }) })
    }

    fn collect_demand(&self, trial: Trial, settings: MemorySettings) -> Result<Demand, String> {
        let model = trial.model;
        let mut config = trial.config.clone();
        config.train.precision = settings.precision;
        config.train.checkpointing = settings.checkpointing;
        config.train.micro_batch_tokens = settings.micro_batch_tokens;
        let training = training(&config.train, &model.config, &model.layout, model.stored_bf16)?;

        let devices = Devices::default();
        let setting = Setting { workers: 1, sample: 0, launched: false, devices: &devices, room: None, served: true };
        let mut demand = Workload { config: &config, ..self.workload }.to_demand(&training, setting, 1);
        demand.learner_elsewhere = self.roles.first_rank_gpu.is_some();
        if config.rollout.prompts_per_step < self.workload.config.rollout.prompts_per_step {
            // Leases will be sized for the smaller step.
            demand.prompts_per_lease = demand.prompts_per_lease.min(SMALL_STEP.into());
        }
        let limit = u64::from(config.rollout.max_prompt_tokens);
        if trial.is_other_model || config.rollout.max_prompt_tokens != self.workload.config.rollout.max_prompt_tokens {
            // The images make another number of tokens, so assume the most.
            let tokens = if limit > 0 { limit } else { demand.prompt.longest_tokens };
            let patches = tokens * model.shapes.vision.map_or(0, |vision| vision.merge);
            let tile = model.shapes.vision.and_then(|vision| vision.tile);
            demand.prompt = PromptSize {
                longest_tokens: tokens,
                usual_tokens: tokens,
                longest_patches: patches,
                usual_patches: tile.map_or(patches, |tile| patches.min(PHOTOGRAPH_TILES * tile)),
            };
        }
        Ok(demand)
    }

    fn count_ram(&self, model: &Model, demand: &Demand) -> u64 {
        let own_processes = Processes::estimate(&model.shapes, demand).total(demand.ranks, 1);
        if !self.hardware.launches_servers {
            return own_processes;
        }
        // A sleeping server keeps its weights in RAM, unless the next version replaces them all.
        let keeps_weights = self.roles.colocate && demand.frozen_bytes > 0;
        let weights = if keeps_weights { 2 * model.shapes.elements } else { 0 };
        let pixels = count_waiting_pixels(model, demand);
        own_processes + u64::from(self.roles.servers) * (SERVER_RAM + weights + pixels)
    }

    /// A lower limit on prompts, if a derived bound on the pixels would keep the rows within it.
    fn shorten_prompts(&self, model: &Model) -> Option<String> {
        let prompts = self.workload.prompts?;
        let can_scale = model.shapes.vision.is_some_and(|vision| vision.tile.is_none()) && !self.has_set_pixels;
        let text = prompts.tokens.p95.saturating_sub(prompts.image_tokens.p95);
        let helps = prompts.tokens.max > SHORT_PROMPT && text < SHORT_PROMPT / 2;
        (can_scale && helps).then(|| format!("rollout.max_prompt_tokens={SHORT_PROMPT}"))
    }

    /// Tries the smallest change first: other memory settings than the given ones, then LoRA, then smaller images, then
    /// smaller models.
    fn find_alternative(&self, model: &Model, given: &BTreeSet<String>) -> Option<Alternative> {
        let config = self.workload.config;
        let try_changes = |model: &Model, name: Option<&'static str>, mut settings: Vec<String>| {
            let changed = config::apply_settings(config, &settings).ok()?;
            let trial = Trial { model, config: &changed, is_other_model: name.is_some() };
            let fitted = self.search(trial, &BTreeSet::new()).ok().filter(|fitted| fitted.shortfall.is_none())?;
            // The keys that are not given will be chosen again.
            let unchanged = MemorySettings::from_config(config).to_settings(&BTreeSet::new());
            let is_given = |setting: &String| setting.split_once('=').is_some_and(|(key, _)| given.contains(key));
            let overrides = fitted.settings.to_settings(&BTreeSet::new()).into_iter().filter(is_given);
            settings.extend(overrides.filter(|setting| !unchanged.contains(setting)));
            Some(Alternative { model: name, settings })
        };

        let lora = list_lora_settings(config);
        let smaller_steps =
            (config.rollout.prompts_per_step > SMALL_STEP).then(|| format!("rollout.prompts_per_step={SMALL_STEP}"));
        let try_with_lora = |model: &Model, name, more: Vec<String>| {
            let mut settings = [lora.clone(), more].concat();
            try_changes(model, name, settings.clone()).or_else(|| {
                settings.push(smaller_steps.clone()?);
                try_changes(model, name, settings)
            })
        };
        let try_smaller = |known: KnownModel| {
            let is_tiled = known.model.shapes.vision.is_some_and(|vision| vision.tile.is_some());
            let bounds = ["data.min_pixels", "data.max_pixels"].into_iter();
            let refused_bounds = bounds.filter(|key| is_tiled && given.contains(*key));
            try_with_lora(&known.model, Some(known.name), refused_bounds.map(|key| format!("{key}=0")).collect())
        };
        try_changes(model, None, Vec::new())
            .or_else(|| try_with_lora(model, None, Vec::new()))
            .or_else(|| try_with_lora(model, None, vec![self.shorten_prompts(model)?]))
            .or_else(|| list_smaller_models(model).into_iter().find_map(try_smaller))
    }
}

/// The settings that turn full training into LoRA.
fn list_lora_settings(config: &RunConfig) -> Vec<String> {
    if config.train.lora.rank > 0 {
        return Vec::new();
    }
    let mut settings = vec![format!("train.lora.rank={LORA_RANK}")];
    if !config.train.freeze.is_empty() {
        settings.push("train.freeze=[]".to_owned());
    }
    if f64::from(config.optim.learning_rate) < MIN_LORA_RATE {
        settings.push(format!("optim.learning_rate={:.0e}", f64::from(config.optim.learning_rate) * LORA_RATE_FACTOR));
    }
    settings
}
