//! Turns the flags into `KEY=VALUE` settings. Their order matters: a later setting overrides an earlier one.

use super::RunOptions;
use quorum_core::config::{self, SHORT_ANSWERS};
use quorum_data::template::Template;
use quorum_preflight::prepare::RunRequest;
use quorum_preflight::prepare::labels_file::find_run;
use std::collections::BTreeSet;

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

        set.extend(read_environment_settings());
        self.add_model_and_data_settings(&mut set, scoring_key);
        self.add_voter_settings(&mut set);
        self.add_reward_settings(&mut set);
        if !self.report_to.is_empty() {
            let trackers = Vec::from_iter(self.report_to.iter().map(String::as_str).filter(|name| *name != "none"));
            set.push(format!("run.report_to={}", toml::Value::from(trackers)));
        }
        if !self.hosts.is_empty() {
            set.push(format!("cluster.hosts={}", toml::Value::from(self.hosts.clone())));
        }
        set.extend(self.list_typed_settings());
        if self.answers_only {
            set.extend(ANSWERS_ONLY.map(str::to_owned));
        }
        RunRequest {
            config: self.config.clone(),
            set,
            resume: self.resume.clone(),
            insecure: self.insecure,
            has_fixed_question: self.question.is_some(),
            fits_images: self.auto.is_some(),
        }
    }

    /// Those of `--set`, and of the flags that override it.
    fn list_typed_settings(&self) -> Vec<String> {
        let mut set = self.set.clone();
        if let Some(ranks) = self.ranks {
            set.push(format!("learner.ranks={ranks}"));
        }
        if self.colocate {
            set.push("cluster.colocate=true".to_owned());
        }
        set
    }

    /// The keys that the user has set by name. What a recipe or a flag such as `--choices` implies is not among them.
    pub(super) fn list_given_keys(&self) -> BTreeSet<String> {
        let set = [read_environment_settings(), self.list_typed_settings()].concat();
        config::list_given_keys(self.config.as_deref(), &set)
    }

    fn add_model_and_data_settings(&self, set: &mut Vec<String>, scoring_key: &str) {
        if let Some(preset) = &self.preset {
            set.push(format_text_setting("preset", preset));
        }
        let paths = [
            ("model.path", &self.model),
            ("data.train", &self.data),
            ("data.test", &self.test),
            ("run.dir", &self.out),
        ];
        for (key, path) in paths {
            if let Some(path) = path {
                set.push(format_text_setting(key, &path.to_string_lossy()));
            }
        }

        if let Some(question) = &self.question {
            set.push(format_text_setting("data.template", &Template::literal(question)));
        }
        if let Some(choices) = &self.choices {
            set.extend(choices.settings());
            set.push(format!("{scoring_key}=true"));
        }
        if let Some(locale) = &self.locale {
            set.push(format_text_setting("data.locale", locale));
        }
        if let Some(pages) = &self.pages {
            set.push(format_text_setting("data.pages", pages));
        }
        if self.split_pages {
            set.push("data.split_pages=true".to_owned());
        }
        if self.int8 {
            set.push("model.int8=true".to_owned());
        }
    }

    fn add_reward_settings(&self, set: &mut Vec<String>) {
        match &self.reward[..] {
            [] => {}
            [name] if !name.contains(['.', ':']) => set.push(format_text_setting("rollout.reward", name)),
            functions => {
                set.push("rollout.reward=function".to_owned());
                set.push(format!("rollout.reward_functions={}", toml::Value::from(functions.to_vec())));
            }
        }
    }

    fn add_voter_settings(&self, set: &mut Vec<String>) {
        // If known labels come from a run, its voters' answers are reused.
        let reviewed_run = self.known_labels.iter().rev().find_map(|source| find_run(source.as_ref()));
        if let Some(run) = reviewed_run {
            set.push(format_text_setting("teacher.run", &run.to_string_lossy()));
        }

        let lists = [
            ("teacher.voters", &self.voter),
            ("teacher.weights", &self.voter_weight),
            ("teacher.known_labels", &self.known_labels),
        ];
        for (key, values) in lists {
            if !values.is_empty() {
                set.push(format!("{key}={}", toml::Value::from(values.clone())));
            }
        }
    }
}

fn read_environment_settings() -> Vec<String> {
    let settings = std::env::var("QUORUM_SET").unwrap_or_default();
    settings.split(';').map(str::trim).filter(|setting| !setting.is_empty()).map(str::to_owned).collect()
}

/// Formats a setting whose value is quoted as a TOML string.
fn format_text_setting(key: &str, value: &str) -> String {
    format!("{key}={}", toml::Value::from(value))
}
