//! Places a training run's ranks and servers, and says what was chosen.

use super::super::RunOptions;
use super::super::command_line::{format_own_command, is_model_key};
use super::cards::{Urgency, list_ordinals};
use super::{BUNDLED_REASON, NO_GPU_REASON, has_bundled_model};
use anyhow::{bail, ensure};
use quorum_cluster::gpus::{self, Card};
use quorum_core::config::{self, RunConfig};
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::plan::auto::{self, AutoRun, Choice, Hardware, LearnerPlace, Peak, Shortfall};
use quorum_preflight::plan::machine;

const GIB: f64 = (1u64 << 30) as f64;

/// The settings that devices and servers imply for a training run.
#[derive(Debug, Default)]
pub(crate) struct TrainingSetup {
    /// As written after `--set`.
    pub settings: Vec<String>,
    pub notes: Vec<String>,
    /// The memory of each GPU, if `--device auto` chose any.
    pub gpu_bytes: Option<u64>,
    /// Why the run does not fit, with a command that does.
    pub refusal: Option<String>,
    /// Whether the run's memory was estimated, and the GPUs have that much.
    pub is_known_to_fit: bool,
}

impl RunOptions {
    /// Fills in the flags of `--device auto`, and returns the settings that follow from them or from `--engine-url`.
    /// `stored` is the configuration that a resumed run has already.
    pub(crate) fn place_training(
        &mut self,
        config: &RunConfig,
        stored: Option<&RunConfig>,
    ) -> anyhow::Result<TrainingSetup> {
        if self.auto.is_none() {
            let devices = self.devices();
            let gpu = devices.for_learner(config.learner.ranks).iter().find(|device| device.starts_with("cuda"));
            if let Some(gpu) = gpu.filter(|_| self.workers > 0 && !self.own_engine && !config.learner.uses_torch()) {
                bail!("to train on {gpu}, give --device auto, or name the backend with --set learner.backend=torch");
            }
            return Ok(self.adapt_training_to_named_servers(config, stored));
        }
        if self.samples_on_own_cards() && !stored.is_some_and(|stored| stored.learner.uses_torch()) {
            return self.place_own_engine(config, stored);
        }
        if stored.is_some_and(|stored| !stored.learner.uses_torch()) {
            self.stay_on_cpu(
                "this run began on Quorum's own engine, and a run cannot change its backend; for that engine on a GPU, \
                 add --set learner.backend=native",
            );
            return Ok(self.adapt_training_to_named_servers(config, stored));
        }
        if self.workers == 0 {
            return self.place_on_members(config, stored);
        }
        if stored.is_none() && has_bundled_model(config) {
            self.stay_on_cpu(BUNDLED_REASON);
            return Ok(self.adapt_training_to_named_servers(config, stored));
        }

        let cards = self.choose_cards(if stored.is_some() { Urgency::AfterRun } else { Urgency::AtOnce })?;
        if cards.is_empty() {
            ensure!(
                !stored.is_some_and(|stored| stored.cluster.colocate),
                "this run trains on GPUs, and nvidia-smi lists none here; resume it on a machine that has one"
            );
            self.stay_on_cpu(NO_GPU_REASON);
            return Ok(self.adapt_training_to_named_servers(config, stored));
        }
        self.place_on_cards(config, stored, &cards, Some(machine().ram))
    }

    /// As [`Self::place_training`], on these cards. `ram` is `None` for a hypothetical machine.
    pub(crate) fn place_on_cards(
        &mut self,
        config: &RunConfig,
        stored: Option<&RunConfig>,
        cards: &[Card],
        ram: Option<u64>,
    ) -> anyhow::Result<TrainingSetup> {
        if self.samples_on_own_cards() {
            return self.place_own_engine_on(config, stored, cards);
        }
        let mut setup = self.adapt_training_to_servers(config, stored);
        let config = config::apply_settings(config, &setup.settings)?;
        let hardware = self.describe_hardware(cards, ram);
        let given = self.list_given_keys();
        let choice = auto::choose(AutoRun { config: &config, given: &given, stored }, &hardware);
        let choice = choice.map_err(anyhow::Error::msg)?;

        let roles = choice.roles;
        if let Some(first) = roles.first_rank_gpu {
            self.learner_device = (first..first + roles.ranks).map(|gpu| format!("cuda:{gpu}")).collect();
        }
        if self.engine_url.is_empty() {
            self.add_servers(&cards[..roles.servers as usize])?;
        }
        setup.notes.insert(0, describe_choice(&choice, cards));
        setup.notes.extend(choice.notes);
        setup.settings.extend(choice.settings);
        setup.gpu_bytes = Some(hardware.gpu_bytes);
        if config.cluster.check_memory {
            setup.refusal = choice.shortfall.map(|shortfall| describe_shortfall(&shortfall, cards));
        }
        setup.is_known_to_fit = setup.refusal.is_none();
        Ok(setup)
    }

    /// Checks that the servers of `--device auto` can be started.
    pub(crate) fn check_vllm(&self) -> anyhow::Result<()> {
        let launches_vllm = self.auto.as_ref().is_some_and(|auto| auto.typed.engine_launch.is_none());
        if launches_vllm
            && self.engine_launch.is_some()
            && let Err(missing) = gpus::require_vllm()
        {
            bail!(missing);
        }
        Ok(())
    }

    fn place_on_members(&self, config: &RunConfig, stored: Option<&RunConfig>) -> anyhow::Result<TrainingSetup> {
        let mut setup = self.adapt_training_to_servers(config, stored);
        let given = self.list_given_keys();
        let settings = auto::choose_for_members(AutoRun { config, given: &given, stored });
        let settings = settings.map_err(anyhow::Error::msg)?;
        setup.notes.insert(
            0,
            format!(
                "--device auto: the learner and the workers that join bring the GPUs: give the learner --backend torch \
                 --device cuda, and each worker --device auto (to use this machine's GPUs, add --workers 1 here); {}",
                settings.join(" ")
            ),
        );
        setup.settings.extend(settings);
        Ok(setup)
    }

    fn adapt_training_to_named_servers(&self, config: &RunConfig, stored: Option<&RunConfig>) -> TrainingSetup {
        if self.engine_url.is_empty() {
            TrainingSetup::default()
        } else {
            self.adapt_training_to_servers(config, stored)
        }
    }

    fn adapt_training_to_servers(&self, config: &RunConfig, stored: Option<&RunConfig>) -> TrainingSetup {
        let mut setup = TrainingSetup::default();
        for change in self.list_server_defaults(config) {
            // A resumed run keeps its settings.
            if stored.is_some_and(|stored| !change.holds_for(stored)) {
                continue;
            }
            setup.settings.push(change.setting.to_owned());
            setup.notes.extend(change.to_note());
        }
        setup
    }

    fn describe_hardware(&self, cards: &[Card], ram: Option<u64>) -> Hardware {
        let learner = match list_ordinals(&self.learner_device).len() {
            _ if self.learner_device.is_empty() => LearnerPlace::Anywhere,
            0 => LearnerPlace::Cpu,
            named => LearnerPlace::LastGpus(named as u32),
        };
        let can_sleep = !self.names_sglang() && self.engine_nccl.is_none();
        Hardware {
            gpus: cards.len() as u32,
            gpu_bytes: cards.iter().map(|card| card.free).min().unwrap_or(0),
            server_bytes: cards.iter().map(Card::server_bytes).min().unwrap_or(0),
            has_bf16: cards.iter().all(Card::has_bf16),
            ram,
            can_share: can_sleep && !cards.iter().any(|card| card.is_exclusive),
            learner,
            named_servers: (!self.engine_url.is_empty()).then_some(self.engine_url.len() as u32),
            launches_servers: self.engine_url.is_empty() || self.engine_launch.is_some(),
        }
    }
}

fn describe_choice(choice: &Choice, cards: &[Card]) -> String {
    let roles = choice.roles;
    let ranks = count(roles.ranks.into(), "FSDP2 rank");
    let servers = count(roles.servers.into(), "server");
    let cards = gpus::describe_cards(cards);
    let placement = match roles.first_rank_gpu {
        None => format!("{ranks} on the CPU, and {servers} on {cards}"),
        Some(_) if roles.colocate => format!("{ranks} and {servers} take turns on {cards}"),
        Some(_) => format!("{ranks} and {servers} work side by side on {cards}"),
    };
    let peak = choice.peak.map(|Peak { gpu_bytes, ram_bytes }| {
        let [gpu, ram] = [gpu_bytes, ram_bytes].map(|bytes| bytes as f64 / GIB);
        format!("; with a margin, training needs {gpu:.1} GiB of each GPU and {ram:.0} GiB of RAM")
    });
    format!("--device auto: {placement}{}; {}", peak.unwrap_or_default(), choice.settings.join(" "))
}

fn describe_shortfall(shortfall: &Shortfall, cards: &[Card]) -> String {
    let problem = format!("this run does not fit on {}: {}", gpus::describe_cards(cards), shortfall.reason);
    let Some(alternative) = &shortfall.alternative else {
        return format!(
            "{problem}. Lower rollout.max_prompt_tokens or rollout.max_new_tokens, or start it anyway with --set \
             cluster.check_memory=false"
        );
    };

    let replaces = |key: &str| alternative.settings.iter().any(|setting| setting.split('=').next() == Some(key));
    let mut command = format_own_command(|flag, key| {
        let names_model = flag == "--model" || key.is_some_and(is_model_key);
        (names_model && alternative.model.is_some()) || key.is_some_and(replaces)
    });
    if let Some(model) = alternative.model {
        command += &format!(" --model {model}");
    }
    for setting in &alternative.settings {
        command += &format!(" --set {}", shell::word(setting));
    }
    let shorter =
        if alternative.model.is_some() { " Shorter responses, as with --short-answers, need less." } else { "" };
    format!("{problem}.{shorter} To start it anyway, add --set cluster.check_memory=false. This run fits:\n  {command}")
}
