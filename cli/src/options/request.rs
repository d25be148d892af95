//! Turns the flags into `KEY=VALUE` settings. Their order matters: a later setting overrides an earlier one.

use super::RunOptions;
use super::flag_places::FlagSetting;
use quorum_core::config::{self, SHORT_ANSWERS};
use quorum_core::reward::RewardFunction;
use quorum_data::template::Template;
use quorum_preflight::prepare::RunRequest;
use quorum_preflight::prepare::labels_file::find_run;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// What `--answers-only` sets.
const ANSWERS_ONLY: [&str; 4] = ["teacher.every=0", "teacher.rate=1", "teacher.final_rate=0", "eval.enabled=false"];

impl RunOptions {
    /// What `--short-answers` sets; nothing without that flag or `--choices`.
    pub(crate) fn short_answer_settings(&self) -> impl Iterator<Item = String> {
        let settings: &[&str] = if self.short_answers || self.choices.is_some() { &SHORT_ANSWERS } else { &[] };
        settings.iter().copied().map(str::to_owned)
    }

    /// The same workers and output, for a stored run that has the settings already.
    pub(crate) fn without_settings(&self) -> Self {
        Self {
            model: None,
            data: None,
            test: None,
            short_answers: false,
            schema_file: None,
            preset: None,
            recipe: None,
            config: None,
            reward: Vec::new(),
            report_to: Vec::new(),
            voter: Vec::new(),
            voter_weight: Vec::new(),
            known_labels: Vec::new(),
            set: Vec::new(),
            ..self.clone()
        }
    }

    /// The request, with settings of the environment variable QUORUM_SET (separated by `;`) before those of the command
    /// line.
    pub fn request(&self) -> RunRequest {
        self.request_with_scoring("teacher.scores")
    }

    /// Whether the command line itself has any setting.
    pub(crate) fn gives_settings(&self) -> bool {
        self.config.is_some() || self.request().set != read_environment_settings()
    }

    /// Like `request`, but `--choices` enables `scoring_key`.
    pub(crate) fn request_with_scoring(&self, scoring_key: &str) -> RunRequest {
        let schema_settings = self.schema_file.as_ref().map(|file| file.settings(!self.voter.is_empty(), true));
        self.build_request(scoring_key, schema_settings.unwrap_or_default())
    }

    /// Like `request`, for a command in which only voters answer.
    pub(crate) fn request_for_voters(&self) -> RunRequest {
        let schema_settings = self.schema_file.as_ref().map(|file| file.settings(true, false));
        self.build_request("teacher.scores", schema_settings.unwrap_or_default())
    }

    fn build_request(&self, scoring_key: &str, schema_settings: Vec<String>) -> RunRequest {
        // The recipe and the implied settings come first, so that every other setting overrides them.
        let mut set = Vec::new();
        if let Some(recipe) = &self.recipe {
            set.push(format_text_setting("recipe", recipe));
        }
        set.extend(self.short_answer_settings());
        set.extend(schema_settings);
        if self.reward.len() > 1 && self.reward.iter().any(|spec| RewardFunction::read_majority_weight(spec).is_some())
        {
            // The run learns from its vote, so its functions get no label either.
            set.push("rollout.ground_truth=majority".to_owned());
        }
        set.extend(read_environment_settings());
        if self.choices.is_some() {
            set.push(format!("{scoring_key}=true"));
        }
        // If known labels come from a run, its voters' answers are reused.
        if let Some(run) = self.known_labels.iter().rev().find_map(|source| find_run(source.as_ref())) {
            set.push(format_text_setting("teacher.run", &run.to_string_lossy()));
        }

        let of_flags = [self.list_input_settings(), self.list_method_settings(), self.list_hardware_settings()];
        let overruled_recipes = &self.set[..self.flag_places.locate("--recipe").min(self.set.len())];
        let mut typed = self.flag_places.merge(of_flags.into_iter().flatten().collect(), &self.set);
        typed.retain(|setting| !setting.starts_with("recipe=") || !overruled_recipes.contains(setting));
        set.extend(typed);
        if self.answers_only {
            set.extend(ANSWERS_ONLY.map(str::to_owned));
        }
        RunRequest {
            config: self.config.clone(),
            set,
            resume: self.resume.clone(),
            insecure: self.insecure,
            has_fixed_question: self.question.as_deref().is_some_and(|text| !wraps_question(text)),
            decisions: Vec::new(),
        }
    }

    /// The keys that the user has set by name. What a recipe or a flag such as `--choices` implies is not among them.
    pub(super) fn list_given_keys(&self) -> BTreeSet<String> {
        let typed = self.flag_places.merge(self.list_hardware_settings(), &self.set);
        config::list_given_keys(self.config.as_deref(), &[read_environment_settings(), typed].concat())
    }

    fn list_input_settings(&self) -> Vec<FlagSetting> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.to_string_lossy().into_owned());
        let template = self
            .question
            .as_ref()
            .map(|text| if wraps_question(text) { text.clone() } else { Template::literal(text) });
        let texts = [
            ("--preset", "preset", self.preset.clone()),
            ("--model", "model.path", path(&self.model)),
            ("--data", "data.train", path(&self.data)),
            ("--test", "data.test", path(&self.test)),
            ("--out", "run.dir", path(&self.out)),
            ("--question", "data.template", template),
            ("--locale", "data.locale", self.locale.clone()),
            ("--pages", "data.pages", self.pages.clone()),
        ];
        let mut set = Vec::new();
        for (flag, key, text) in texts {
            set.extend(text.map(|text| FlagSetting { flag, setting: format_text_setting(key, &text) }));
        }
        let choices = self.choices.iter().flat_map(|choices| choices.settings());
        set.extend(choices.map(|setting| FlagSetting { flag: "--choices", setting }));
        set.extend(self.split_pages.then(|| make_setting("--split-pages", "data.split_pages", true)));
        set.extend(self.int8.then(|| make_setting("--int8", "model.int8", true)));
        set
    }

    fn list_method_settings(&self) -> Vec<FlagSetting> {
        let mut set = Vec::new();
        match &self.reward[..] {
            [] => {}
            [name] if !name.contains(['.', ':']) => set.push(make_setting("--reward", "rollout.reward", name.as_str())),
            functions => {
                set.push(make_setting("--reward", "rollout.reward", "function"));
                set.push(make_setting("--reward", "rollout.reward_functions", functions.to_vec()));
            }
        }
        let lists = [
            ("--voter", "teacher.voters", &self.voter),
            ("--voter-weight", "teacher.weights", &self.voter_weight),
            ("--known-labels", "teacher.known_labels", &self.known_labels),
            ("--host", "cluster.hosts", &self.hosts),
        ];
        for (flag, key, values) in lists {
            set.extend((!values.is_empty()).then(|| make_setting(flag, key, values.clone())));
        }
        if !self.report_to.is_empty() {
            let trackers = Vec::from_iter(self.report_to.iter().map(String::as_str).filter(|name| *name != "none"));
            set.push(make_setting("--report-to", "run.report_to", trackers));
        }
        set
    }

    fn list_hardware_settings(&self) -> Vec<FlagSetting> {
        let ranks = self.ranks.map(|ranks| make_setting("--ranks", "learner.ranks", ranks));
        ranks.into_iter().chain(self.colocate.then(|| make_setting("--colocate", "cluster.colocate", true))).collect()
    }
}

/// Whether the text of `--question` is a template around the data's own question.
fn wraps_question(text: &str) -> bool {
    text.contains("{question}")
}

fn make_setting(flag: &'static str, key: &str, value: impl Into<toml::Value>) -> FlagSetting {
    FlagSetting { flag, setting: format!("{key}={}", value.into()) }
}

fn read_environment_settings() -> Vec<String> {
    let settings = std::env::var("QUORUM_SET").unwrap_or_default();
    settings.split(';').map(str::trim).filter(|setting| !setting.is_empty()).map(str::to_owned).collect()
}

/// Formats a setting whose value is quoted as a TOML string.
fn format_text_setting(key: &str, value: &str) -> String {
    format!("{key}={}", toml::Value::from(value))
}
