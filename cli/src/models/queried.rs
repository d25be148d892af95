//! The model that `eval`, `ask` and `answer` query: that of `--model`, or a checkpoint of a run with the run's
//! settings.

use super::checkpoint;
use super::export::Audience;
use super::export_options::ExportOptions;
use crate::options::RunOptions;
use crate::runs::runtime::run_interruptibly;
use anyhow::{Context, ensure};
use quorum_core::RunConfig;
use quorum_core::config::{DataSection, Precision, exported, preset};
use quorum_output::Inputs;
use quorum_preflight::prepare::{RunRequest, configuration, with_resolved_paths};
use quorum_store::rundir::{CONFIG, LEDGER, RunDir, follow_start_model};
use quorum_store::settings::LOADER;
use std::path::{Path, PathBuf};

pub(crate) struct QueriedModel {
    request: RunRequest,
    pub run_dir: Option<PathBuf>,
    /// The step of the run's checkpoint; `None` for the last good one.
    step: Option<u64>,
    audience: Audience,
    options: RunOptions,
}

impl QueriedModel {
    /// `--model` may name a run directory, too.
    pub fn new(options: &RunOptions, run_dir: Option<&Path>, step: Option<u64>) -> anyhow::Result<Self> {
        let mut options = RunOptions { resume: None, ..options.clone() };
        let run_dir = match run_dir {
            Some(dir) => Some(dir.to_owned()),
            None => options.model.take_if(|dir| dir.join(LEDGER).is_file()),
        };
        ensure!(
            run_dir.is_none() || (options.model.is_none() && options.config.is_none()),
            "RUN_DIR supplies the model and settings: remove --model and --config, or RUN_DIR"
        );
        ensure!(step.is_none() || run_dir.is_some(), "--step chooses a checkpoint of a run: give its RUN_DIR");

        if let Some(dir) = &run_dir
            && let Ok(trained) = LOADER.load_resolved(&dir.join(CONFIG), &[])
        {
            // Ignore a --schema that the run already has, so that its tiles and token limit stay as in training.
            options.schema_file.take_if(|file| file.compact == trained.data.schema);
        }
        Ok(Self {
            audience: if options.engine_url.is_empty() {
                Audience::OwnEngine
            } else {
                Audience::Server { may_round: options.may_round_weights() }
            },
            request: options.request_with_scoring("eval.scores"),
            run_dir,
            step,
            options,
        })
    }

    /// The settings. The command's own `defaults` (`key=value`) apply unless a run, a file or a preset is named.
    pub fn configuration(&self, defaults: &[&str]) -> anyhow::Result<RunConfig> {
        let config = self.load_configuration(defaults)?;
        if self.options.samples_on_servers() { self.options.adapt_to_servers(config, "eval") } else { Ok(config) }
    }

    fn load_configuration(&self, defaults: &[&str]) -> anyhow::Result<RunConfig> {
        if let Some(run_dir) = &self.run_dir {
            return load_run_config(run_dir, &self.request);
        }
        let mut request = self.request.clone();
        if request.config.is_none() && !self.has_setting("preset=") {
            request.set.splice(..0, defaults.iter().map(|&set| set.to_owned()));
        }
        Ok(configuration(&request)?)
    }

    /// The run, if the command takes its last good checkpoint.
    pub fn find_run_without_step(&self) -> Option<&Path> {
        self.run_dir.as_deref().filter(|_| self.step.is_none())
    }

    /// For a command that uses the model's answers: fails if the run has no good checkpoint and no step was named.
    pub fn refuse_ruined_run(&self) -> anyhow::Result<()> {
        let Some(run_dir) = self.find_run_without_step() else { return Ok(()) };
        let (history, _) = crate::runs::stored::read_run(run_dir)?;
        let findings = checkpoint::load_findings(run_dir, &history)?;
        checkpoint::refuse_ruined_run(run_dir, &history, &findings)?;
        if let Some(step) = findings.find_good_step() {
            super::export::warn_if_worse(&findings.conclude_step(step));
        }
        Ok(())
    }

    pub fn is_run(&self) -> bool {
        self.run_dir.is_some()
    }

    /// Whether the model is an export that brings its run's settings.
    pub fn is_export(&self) -> bool {
        self.options.model.as_ref().is_some_and(|dir| exported::has_settings(&dir.to_string_lossy()))
    }

    /// The files that a command with these settings reads.
    pub fn inputs(&self, config: &RunConfig) -> Inputs {
        let choices = self.options.choices.as_ref().map(|file| &file.path);
        let files = Inputs::from_config(config).files(&self.request.config).files(choices).files(&self.options.schema);
        match &self.run_dir {
            Some(dir) => files.run(dir),
            None => files,
        }
    }

    fn has_setting(&self, prefix: &str) -> bool {
        self.request.set.iter().any(|set| set.starts_with(prefix))
    }

    /// The model's name, and `config` with its weights as `model.path`.
    /// A checkpoint is exported into `scratch` for that.
    pub fn prepare_weights(&self, mut config: RunConfig, scratch: &Path) -> anyhow::Result<(String, RunConfig)> {
        let Some(run_dir) = &self.run_dir else { return Ok((config.model.path.clone(), config)) };
        let (history, _) = crate::runs::stored::read_run(run_dir)?;
        let (row, _) = checkpoint::choose(run_dir, &history, self.step)?;
        let export_dir = scratch.join("export");
        // An interrupted command may have left another checkpoint, or half of one.
        make_empty_dir(&export_dir).with_context(|| format!("cannot make {}", export_dir.display()))?;

        let export = ExportOptions::exact(run_dir, Some(row.steps), export_dir.join("model"));
        config.model.path = std::path::absolute(&export.to)?.display().to_string();
        let audience = self.audience;
        run_interruptibly(move || super::export::export_and_summarize(&export, audience))?;

        // Adapters are merged, and bf16 would round away what they learned.
        if config.train.lora.rank > 0 && !self.has_setting("train.precision=") {
            config.train.precision = Precision::F32;
        }
        Ok((format!("{}, step {}", run_dir.display(), row.steps), config))
    }
}

fn make_empty_dir(dir: &Path) -> std::io::Result<()> {
    if dir.exists() {
        std::fs::remove_dir_all(dir)?;
    }
    std::fs::create_dir_all(dir)
}

/// The run's configuration, with the request's overrides for test data and evaluation.
fn load_run_config(run_dir: &Path, request: &RunRequest) -> anyhow::Result<RunConfig> {
    RunDir::check(run_dir)?;
    ensure!(
        run_dir.join(CONFIG).exists() || !run_dir.join("config.json").exists(),
        "{} is a model, and no run; give it as --model, with its --question or --schema",
        run_dir.display()
    );
    // A run that trained with --int8 is measured as it is exported, unless the flag is given again.
    let mut set = vec!["model.int8=false".to_owned()];
    for setting in &request.set {
        set.extend(expand_data_preset(setting));
    }
    let mut config = with_resolved_paths(LOADER.load_resolved(&run_dir.join(CONFIG), &set)?, request);
    follow_start_model(run_dir, &mut config.model.path);
    let describes = config.rollout.reward.rule().between_views;
    ensure!(
        !describes,
        "this run asked for descriptions, not for answers: `quorum export {} --to DIR`, then give --model DIR",
        quorum_core::shell::path(run_dir)
    );
    Ok(config)
}

/// Expands `data.preset=NAME` into its keys, because a resolved configuration already sets them all.
/// Other settings pass through.
fn expand_data_preset(set: &str) -> Vec<String> {
    let Some(name) = set.strip_prefix("data.preset=") else { return vec![set.to_owned()] };
    let preset_keys = preset(name.trim());
    if preset_keys.is_empty() {
        return vec![set.to_owned()];
    }

    // Keys that the preset does not set revert to their defaults, not to the run's values.
    let defaults = DataSection::default();
    let reset_keys = [
        ("question_column", defaults.question_column),
        ("image_column", defaults.image_column),
        ("answer_column", defaults.answer_column),
        ("response_column", defaults.response_column),
        ("id_column", defaults.id_column),
        ("template", defaults.template),
        ("answer_form", "as_written".to_owned()),
        ("image_placement", "first_if_none".to_owned()),
    ];
    let reset_keys = reset_keys.map(|(key, value)| (key.to_owned(), toml::Value::from(value)));
    let keys = reset_keys.into_iter().chain(preset_keys);
    keys.map(|(key, value)| format!("data.{key}={value}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_takes_another_layout_for_its_test_data() {
        let keys = expand_data_preset("data.preset=mathvista");
        assert!(keys.contains(&r#"data.answer_form="letter""#.to_owned()), "{keys:?}");
        assert!(keys.len() > 8, "{keys:?}");
        assert!(keys.iter().any(|k| k.starts_with("data.image_placement=")), "{keys:?}");
        assert_eq!(
            expand_data_preset("data.preset=none such"),
            ["data.preset=none such"],
            "the mistake is told by its name"
        );
        assert_eq!(expand_data_preset("eval.samples=4"), ["eval.samples=4"]);

        let last_form = keys.iter().rfind(|key| key.starts_with("data.answer_form=")).unwrap();
        assert_eq!(last_form, r#"data.answer_form="letter""#, "the preset overrides the default");
    }
}
