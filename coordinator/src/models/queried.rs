//! The model that `eval`, `ask` and `answer` query: that of `--model`, or a checkpoint of a run with the run's
//! settings.

use super::export::Audience;
use super::export_options::{Dtype, ExportOptions};
use crate::options::RunOptions;
use crate::runs::runtime::run_interruptibly;
use anyhow::{Context, ensure};
use quorum_core::RunConfig;
use quorum_core::config::{DataSection, Precision, load_resolved, preset};
use quorum_output::Inputs;
use quorum_preflight::prepare::{RunRequest, configuration, with_resolved_paths};
use quorum_store::rundir::{CONFIG, LEDGER, RunDir};
use std::iter::once;
use std::path::{Path, PathBuf};

pub(crate) struct QueriedModel {
    request: RunRequest,
    choices: Option<PathBuf>,
    schema: Option<PathBuf>,
    run_dir: Option<PathBuf>,
    /// The step of the run's checkpoint; `None` for the newest.
    step: Option<u64>,
    audience: Audience,
}

impl QueriedModel {
    /// `--model` may name a run directory, too.
    pub fn new(options: &RunOptions, run_dir: Option<&Path>, step: Option<u64>) -> anyhow::Result<Self> {
        let mut options = RunOptions { resume: None, ..options.clone() };
        let run_dir = run_dir.map(Path::to_owned).or_else(|| options.model.take_if(|dir| dir.join(LEDGER).is_file()));
        ensure!(
            run_dir.is_none() || (options.model.is_none() && options.config.is_none()),
            "RUN_DIR supplies the model and settings: remove --model and --config, or RUN_DIR"
        );
        ensure!(step.is_none() || run_dir.is_some(), "--step chooses a checkpoint of a run: give its RUN_DIR");
        if let Some(trained) = run_dir.as_ref().and_then(|dir| load_resolved(&dir.join(CONFIG), &[]).ok()) {
            // The run's own schema implies nothing again, so that its tiles and token limit stay as they were trained.
            options.schema_file.take_if(|file| file.compact == trained.data.schema);
        }
        Ok(Self {
            audience: if options.engine_url.is_empty() { Audience::OwnEngine } else { Audience::Server },
            request: options.request_with_scoring("eval.scores"),
            choices: options.choices.map(|file| file.path),
            schema: options.schema,
            run_dir,
            step,
        })
    }

    /// The settings. The command's own `defaults` (`key=value`) apply unless a run, a file or a preset is named.
    pub fn configuration(&self, defaults: &[&str]) -> anyhow::Result<RunConfig> {
        if let Some(run_dir) = &self.run_dir {
            let mut config = load_run_config(run_dir, &self.request)?;
            // A list that is given now is read, and put to the model, by today's rules.
            if self.choices.is_some() && !self.sets("data.rules=") {
                config.data.upgrade_rules();
            }
            return Ok(config);
        }
        let mut request = self.request.clone();
        if request.config.is_none() && !self.sets("preset=") {
            request.set.splice(..0, defaults.iter().map(|&set| set.to_owned()));
        }
        Ok(configuration(&request)?)
    }

    /// The files that a command with these settings reads.
    pub fn inputs(&self, config: &RunConfig) -> Inputs {
        let files = Inputs::from_config(config).files(&self.request.config).files(&self.choices).files(&self.schema);
        self.run_dir.iter().fold(files, |inputs, dir| inputs.run(dir))
    }

    fn sets(&self, prefix: &str) -> bool {
        self.request.set.iter().any(|set| set.starts_with(prefix))
    }

    /// The model's name, and `config` with its weights as `model.path`.
    /// A checkpoint is exported into `scratch` for that.
    pub fn prepare_weights(&self, mut config: RunConfig, scratch: &Path) -> anyhow::Result<(String, RunConfig)> {
        let Some(run_dir) = &self.run_dir else { return Ok((config.model.path.clone(), config)) };
        let (history, _) = crate::runs::stored::read_run(run_dir)?;
        let (row, _) = super::checkpoint::choose(run_dir, &history.checkpoints(), self.step)?;
        let export_dir = scratch.join("export");
        // An interrupted command may have left another checkpoint, or half of one.
        let cleared = if export_dir.exists() { std::fs::remove_dir_all(&export_dir) } else { Ok(()) };
        cleared
            .and_then(|()| std::fs::create_dir_all(&export_dir))
            .with_context(|| format!("cannot make {}", export_dir.display()))?;
        let export = ExportOptions {
            run_dir: run_dir.clone(),
            to: export_dir.join("model"),
            format: Default::default(),
            converter: None,
            dtype: Dtype::F32,
            step: Some(row.steps),
            adapter: false,
            links: false,
            data: None,
            max_shard_size: 5_000_000_000,
        };
        config.model.path = std::path::absolute(&export.to)?.display().to_string();
        let audience = self.audience;
        run_interruptibly(move || super::export::export_and_summarize(&export, audience))?;
        // Adapters are merged, and bf16 would round away what they learned.
        if config.train.lora.rank > 0 && !self.sets("train.precision=") {
            config.train.precision = Precision::F32;
        }
        Ok((format!("{}, step {}", run_dir.display(), row.steps), config))
    }
}

/// The run's configuration, with the request's overrides for test data and evaluation.
fn load_run_config(run_dir: &Path, request: &RunRequest) -> anyhow::Result<RunConfig> {
    RunDir::check(run_dir)?;
    // A run that trained with --int8 is measured as it is exported, unless the flag is given again.
    let set = Vec::from_iter(once("model.int8=false".into()).chain(request.set.iter().flat_map(|set| laid_out(set))));
    let config = with_resolved_paths(load_resolved(&run_dir.join(CONFIG), &set)?, request);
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
fn laid_out(set: &str) -> Vec<String> {
    let layout = set.strip_prefix("data.preset=").map(|name| preset(name.trim()));
    let Some(layout) = layout.filter(|keys| !keys.is_empty()) else { return vec![set.to_owned()] };
    // Keys that the preset does not set revert to their defaults, not to the run's values.
    let usual = DataSection::default();
    let before = [
        ("question_column", usual.question_column),
        ("image_column", usual.image_column),
        ("answer_column", usual.answer_column),
        ("response_column", usual.response_column),
        ("id_column", usual.id_column),
        ("template", usual.template),
    ];
    let before = before.map(|(key, value)| (key.to_owned(), toml::Value::from(value)));
    let form = [("answer_form", "as_written"), ("image_placement", "first_if_none")];
    let form = form.map(|(key, value)| (key.to_owned(), toml::Value::from(value)));
    let keys = before.into_iter().chain(form).chain(layout);
    keys.map(|(key, value)| format!("data.{key}={value}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_takes_another_layout_for_its_test_data() {
        let keys = laid_out("data.preset=mathvista");
        assert!(
            keys.contains(&r#"data.answer_form="letter""#.to_owned())
                && keys.len() > 8
                && keys.iter().any(|k| k.starts_with("data.image_placement=")),
            "{keys:?}"
        );
        assert_eq!(laid_out("data.preset=none such"), ["data.preset=none such"], "the mistake is told by its name");
        assert_eq!(laid_out("eval.samples=4"), ["eval.samples=4"]);
    }
}
