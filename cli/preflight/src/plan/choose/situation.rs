//! What is known of a run before anything is sampled.

use super::super::Model;
use crate::prepare::RunRequest;
use quorum_core::config::{self, DataSection, Examined, ObjectiveKind, RolloutSection, RunConfig, exported, sources};
use quorum_core::reward::RewardSource;
use quorum_data::{Dataset, ImageCheck, OpenOptions};
use quorum_hub::{self as hub, Part};
use quorum_model::{Arithmetic, Checkpoint, ModelConfig};
use quorum_store::settings::LOADER;
use quorum_votes::views::find_option_orders;
use std::collections::BTreeSet;
use std::path::Path;

/// Quorum's own recipes for GRPO with adapters, whose rates were tuned on a small model.
const ADAPTER_RECIPES: [&str; 3] = ["mm_upt_lora", "mm_upt_views", "mm_upt_choices"];

/// How much of a run's settings Quorum chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The user has named a model and data, but no method.
    Everything,
    /// The recipe `sft`, whose data settles the prompt and needs no vote.
    Sft,
    /// The run has one of the `ADAPTER_RECIPES`.
    RateAndOptions,
    /// The user has described a method by Quorum's own keys.
    Options,
    /// The run repeats a preset, a published method or another trainer's experiment.
    Nothing,
}

impl Scope {
    pub fn find(request: &RunRequest) -> Self {
        let Examined { config, recipe, method, mistakes, is_foreign, .. } =
            LOADER.examine(request.config.as_deref(), &request.set);
        let is_complete = mistakes.is_empty() && !config.model.path.is_empty() && !config.data.train.is_empty();
        let reward = config.rollout.reward.rule();
        let has_own_method = config.objective.kind != ObjectiveKind::Grpo
            || reward.judged.is_some()
            || reward.between_views
            || config.teacher.has_known_labels()
            || !config.teacher.run.is_empty();
        match method {
            _ if !is_complete || is_foreign || recipe.is_some() => Self::Nothing,
            Some(method) if ADAPTER_RECIPES.contains(&method) => Self::RateAndOptions,
            Some("sft") if config.objective.kind == ObjectiveKind::Sft => Self::Sft,
            Some(_) => Self::Nothing,
            None if request.config.is_some() || has_own_method => Self::Options,
            None => Self::Everything,
        }
    }

    /// Whether Quorum chooses the devices, between adapters and all weights, and the size of the images.
    pub fn includes_machine(self) -> bool {
        matches!(self, Self::Everything | Self::Sft)
    }
}

/// Where the run computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    Cpu { has_own_engine: bool },
    Gpus { holds_full_training: bool },
}

/// Facts about the model and the data that need no weights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Survey {
    /// 0 if the size is unknown until the weights are downloaded.
    pub parameters: u64,
    pub has_images: bool,
    /// Whether any row has options that can be rotated, and whether most rows have.
    pub has_options: bool,
    pub is_multiple_choice: bool,
}

impl Survey {
    /// `None` if the model or the data cannot be read, which the run then reports.
    fn take(config: &RunConfig, needs_rows: bool) -> Option<Self> {
        let config = hub::fetched(config.clone(), Part::Shapes).ok()?;
        let parameters = count_parameters(Path::new(&config.model.path))?;
        if !needs_rows {
            return Some(Self { parameters, ..Self::default() });
        }
        let questions =
            DataSection { answer_column: "none".into(), response_column: "none".into(), ..config.data.clone() };
        let options = OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&questions).lazy() };
        let data = Dataset::open(config.data.train.as_ref(), &options).ok()?;
        let rows = data.records();
        let with_options = rows.iter().filter(|row| find_option_orders(row, &config.data).is_some()).count();
        Some(Self {
            parameters,
            has_images: rows.iter().any(|row| !row.images.is_empty()),
            has_options: with_options > 0,
            is_multiple_choice: 2 * with_options > rows.len(),
        })
    }
}

/// `None` if the folder holds no model, and 0 if its size is unknown without the weights.
pub fn count_parameters(model: &Path) -> Option<u64> {
    let shapes = ModelConfig::from_json(std::fs::read(model.join("config.json")).ok()?).ok()?;
    if shapes.family.arithmetic > Arithmetic::Library {
        return Some(Model::new(shapes, false).shapes.elements);
    }
    // The sizes of the other families are read from their weights.
    Some(Checkpoint::open(model).map_or(0, |checkpoint| checkpoint.layout.total() as u64))
}

#[derive(Debug, Clone)]
pub struct Situation {
    pub scope: Scope,
    /// The defaults with the user's settings.
    pub config: RunConfig,
    /// The keys that the user has set, by name or by a flag, and those that an exported model brings.
    pub given: BTreeSet<String>,
    pub place: Place,
    pub survey: Survey,
}

impl Situation {
    /// Reads the model's shapes and, if they matter, the rows. If that fails, nothing is chosen.
    pub fn examine(request: &RunRequest, config: &RunConfig, scope: Scope, place: Place) -> Self {
        let mut given = config::list_given_keys(request.config.as_deref(), &request.set);
        if exported::has_settings(&sources::expand_home(&config.model.path)) {
            // A limit that suited the model's earlier questions may cut off the answers to these.
            let kept = exported::KEYS.into_iter().filter(|key| !key.ends_with(".max_new_tokens"));
            given.extend(kept.map(str::to_owned));
        }
        let mut situation = Self { scope, config: config.clone(), given, place, survey: Survey::default() };
        let may_rotate = situation.can_rotate() && !situation.is_given("view.rotate_options");
        if scope == Scope::Nothing || (scope == Scope::Options && !may_rotate) {
            return Self { scope: Scope::Nothing, ..situation };
        }
        match Survey::take(config, may_rotate || scope.includes_machine()) {
            Some(survey) => situation.survey = survey,
            None => situation.scope = Scope::Nothing,
        }
        situation
    }

    /// Whether a trial on a few rows can find anything that the run needs.
    pub fn needs_trial(&self) -> bool {
        let is_size_open = self.survey.has_images && !self.has_own_image_size();
        self.config.data.schema.is_empty()
            && (self.scope == Scope::Everything || self.scope == Scope::Sft && is_size_open)
    }

    pub fn has_own_image_size(&self) -> bool {
        ["data.tiles", "data.max_tiles", "data.min_pixels", "data.max_pixels"].iter().any(|key| self.is_given(key))
    }

    pub fn is_given(&self, key: &str) -> bool {
        self.given.contains(key) || (key == "run.epochs" && self.given.contains("run.steps"))
    }

    /// Whether the user's template, suffix, schema or reward program has fixed the prompt.
    pub fn has_own_prompt(&self) -> bool {
        let config = &self.config;
        self.is_given("data.suffix")
            || config.learns_responses()
            || config.data.suffix != DataSection::default().suffix
            || !config.data.schema.is_empty()
            || config.vote.by_program()
            || self.has_reward_program()
    }

    /// Whether the prompt has Quorum's instruction only so that a reward program finds a box.
    pub fn asks_for_box_by_default(&self) -> bool {
        let data = &self.config.data;
        let is_default = !self.is_given("data.suffix") && data.suffix == DataSection::default().suffix;
        self.has_reward_program() && is_default && data.schema.is_empty()
    }

    /// The highest limit of tokens that the trial may choose. `None` if the limit is not the trial's to choose.
    pub fn find_highest_limit(&self) -> Option<u32> {
        let limit = self.config.rollout.max_new_tokens;
        let is_models = exported::has_settings(&sources::expand_home(&self.config.model.path));
        // A program may reward longer responses.
        let is_open = !self.is_given("rollout.max_new_tokens") && !self.has_reward_program();
        is_open.then(|| if is_models { limit.max(RolloutSection::default().max_new_tokens) } else { limit })
    }

    /// Whether the user has said where a response's answer stands.
    pub fn has_own_reading(&self) -> bool {
        self.given.iter().any(|key| key.starts_with("vote.extract"))
    }

    pub(super) fn has_reward_program(&self) -> bool {
        matches!(self.config.rollout.reward, RewardSource::Function | RewardSource::Command)
    }

    /// Whether the run learns from the training rows' labels, which may then choose its prompt too.
    pub fn trains_on_labels(&self) -> bool {
        self.config.rollout.reward.rule().needs_labels
    }

    fn can_rotate(&self) -> bool {
        self.config.learns_from_itself() && self.config.gates() && self.config.find_obstacle_to_rotation().is_none()
    }

    pub fn rotates_options(&self) -> bool {
        let is_wanted = self.config.view.rotate_options || !self.is_given("view.rotate_options");
        self.survey.has_options && self.can_rotate() && is_wanted
    }
}
