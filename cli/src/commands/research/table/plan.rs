//! The command lines that a cell consists of, and where their results go. Nothing is run here.

use super::spec::{Data, EarlierStage, Method, TableSpec};
use crate::commands::research::synthesize::SynthesizeOptions;
use clap::Args;
use quorum_core::config::{self, ConfigError, RunConfig};
use quorum_store::settings::LOADER;
use std::path::{Path, PathBuf};

/// Data settings for the output of `synthesize`, whatever the layout of its source.
const SYNTHESIZED_LAYOUT: [&str; 10] = [
    "data.preset=",
    "data.question_column=problem",
    "data.image_column=images",
    "data.answer_column=answer|none",
    "data.response_column=response|none",
    "data.id_column=id|none",
    "data.image_placement=as_written",
    "data.template='{question}'",
    "data.answer_form=as_written",
    "data.train_labels=",
];

/// Settings for every run. Test sets are evaluated afterwards, uniformly; final models are compared, so no run may stop
/// early.
const FIXED_SETTINGS: [&str; 3] = ["eval.enabled=false", "run.mirror=", "sentinel.on_trip=note"];

/// A method on training data with one seed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cell<'a> {
    pub method: &'a Method,
    pub train: &'a Data,
    /// 0 for a tuning trial.
    pub seed: u64,
    /// Index into `tuning.candidates`, if there is tuning.
    pub candidate: usize,
}

/// One stage of a cell.
pub(super) struct PlannedStage {
    /// Its run directory, or the data set that it makes.
    pub result: PathBuf,
    pub arguments: Vec<String>,
    /// The subcommand with its options; empty for a run.
    pub synthesize: Vec<String>,
}

impl PlannedStage {
    /// Whether the stage trains a model rather than synthesizing data.
    pub fn is_training(&self) -> bool {
        self.synthesize.is_empty()
    }
}

impl Cell<'_> {
    pub fn name(&self) -> String {
        let which = if self.seed == 0 { format!("trial{}", self.candidate + 1) } else { self.seed.to_string() };
        format!("{}-{}-{which}", self.method.name, self.train.name)
    }

    /// Builds the stages, each using the latest model and data from earlier ones.
    /// Precedence: shared settings < data layout < method < tuning.
    pub fn plan_stages(&self, spec: &TableSpec) -> Vec<PlannedStage> {
        let dir = spec.out.join(self.name());
        let mut latest_model: Option<PathBuf> = None;
        let mut latest_data: Option<PathBuf> = None;
        let mut planned = Vec::new();
        for (stage, number) in self.method.stages().iter().zip(1..) {
            let mut arguments = self.stage_arguments(spec, stage, latest_data.as_deref());
            if let Some(model) = &latest_model {
                arguments.push(format_path_setting("model.path", model));
            }

            let is_last = number > self.method.before.len();
            let mut result = if is_last { dir.clone() } else { append_suffix(&dir, &format!("-stage{number}")) };
            let mut synthesize = Vec::new();
            if let Some(options) = &stage.synthesize {
                result = append_suffix(&result, ".parquet");
                synthesize = vec!["synthesize".into(), format!("--to={}", result.display())];
                synthesize.extend_from_slice(options);
                latest_data = Some(result.clone());
            } else {
                arguments.push(format_path_setting("run.dir", &result));
                latest_model = Some(model_path(&result));
            }

            arguments.extend(format_settings(FIXED_SETTINGS));
            arguments.push(format!("--set=run.seed={}", self.seed));
            planned.push(PlannedStage { result, arguments, synthesize });
        }
        planned
    }

    /// A stage's settings and training data. `synthesized` is the data that an earlier stage made, if any.
    fn stage_arguments(&self, spec: &TableSpec, stage: &EarlierStage, synthesized: Option<&Path>) -> Vec<String> {
        let stage_settings = stage.settings();
        // The bundled settings that fit the method.
        let preset = config::examine(None, &stage_settings).recipe.unwrap_or("digits-grpo");

        let mut arguments = shared_arguments(spec, preset);
        arguments.extend(format_settings(&self.train.set));
        if synthesized.is_some() {
            arguments.extend(format_settings(SYNTHESIZED_LAYOUT));
        }
        arguments.extend(format_settings(stage_settings));
        if let Some(tuning) = &spec.tuning
            && let Some(candidate) = tuning.candidates.get(self.candidate)
        {
            arguments.extend(format_settings(candidate));
        }
        arguments.push(format_path_setting("data.train", synthesized.unwrap_or(&self.train.data)));
        arguments
    }

    /// Validates settings and options before any run starts.
    pub fn check(&self, spec: &TableSpec) -> anyhow::Result<()> {
        let mut has_synthetic_data = false;
        for stage in self.plan_stages(spec) {
            let config = resolve_config(spec, &stage.arguments)?;
            anyhow::ensure!(
                !(has_synthetic_data && stage.is_training() && config.rollout.reward.rule().needs_labels),
                "a stage needs labels, but it trains on synthesized questions, which data.train_labels does not cover"
            );
            if !stage.is_training() {
                has_synthetic_data = true;
                SynthesizeOptions::augment_args(clap::Command::new("synthesize"))
                    .try_get_matches_from(stage.synthesize)?;
            }
        }
        Ok(())
    }
}

/// Resolves `arguments` into a configuration.
pub(super) fn resolve_config(spec: &TableSpec, arguments: &[String]) -> Result<RunConfig, ConfigError> {
    let settings: Vec<String> =
        arguments.iter().filter_map(|argument| argument.strip_prefix("--set=")).map(str::to_owned).collect();
    LOADER.load(spec.config.as_deref(), &settings)
}

/// Arguments for evaluating on `test`. They are the same for every model: a run contributes only its weights.
pub(super) fn evaluation_arguments(spec: &TableSpec, test: &Data) -> Vec<String> {
    data_arguments(spec, test, "data.test")
}

/// Arguments for reading training data, without any method's settings.
pub(super) fn training_arguments(spec: &TableSpec, train: &Data) -> Vec<String> {
    data_arguments(spec, train, "data.train")
}

fn data_arguments(spec: &TableSpec, data: &Data, key: &str) -> Vec<String> {
    let mut arguments = shared_arguments(spec, "digits-grpo");
    arguments.extend(format_settings(&data.set));
    arguments.push(format_path_setting(key, &data.data));
    arguments
}

/// Arguments shared by all stages. If the table names neither a model nor a config file, the bundled `preset` is used.
fn shared_arguments(spec: &TableSpec, preset: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    if spec.model.is_none() && spec.config.is_none() {
        arguments.push(format!("--set=preset={preset}"));
    }
    if let Some(file) = &spec.config {
        arguments.push(format!("--config={}", file.display()));
    }
    if let Some(model) = &spec.model {
        arguments.push(format_path_setting("model.path", model));
    }
    arguments.extend(format_settings(&spec.set));
    // Another run may be using the default ports.
    arguments.extend(["cluster.listen", "cluster.http"].map(|key| format!("--set={key}=127.0.0.1:0")));
    arguments
}

/// A `--set` argument for a path, quoted as TOML so that any name works.
pub(super) fn format_path_setting(key: &str, path: &Path) -> String {
    format!("--set={key}={}", toml::Value::from(path.display().to_string()))
}

fn format_settings(settings: impl IntoIterator<Item = impl std::fmt::Display>) -> impl Iterator<Item = String> {
    settings.into_iter().map(|set| format!("--set={set}"))
}

/// Where a run is exported to.
pub(super) fn model_path(run: &Path) -> PathBuf {
    append_suffix(run, ".model")
}

/// Appends `suffix`. Names may contain a dot, so `with_extension` would truncate them.
pub(super) fn append_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut longer = path.as_os_str().to_owned();
    longer.push(suffix);
    longer.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAGED: &str = r#"
        out = "o"
        model = "start"
        train = [{ name = "a", data = "a b.csv", set = ["data.question_column=q", "data.train_labels=l", "data.template='{question}!'"] }]
        test = [{ name = "t", data = "t" }]
        [tuning]
        candidates = [[], ["optim.learning_rate=0.25"]]
        train = "a"
        validation = { name = "v", data = "v" }
        [[method]]
        name = "v1.5"
        recipe = "lmsi"
        set = ["optim.learning_rate=0.5"]
        before = [{ recipe = "stic" }, { synthesize = ["--mode=describe"] }]"#;

    fn cell(spec: &TableSpec) -> Cell<'_> {
        Cell { method: &spec.method[0], train: &spec.train[0], seed: 2, candidate: 1 }
    }

    #[test]
    fn a_stage_has_the_model_and_the_data_of_those_before_it() {
        let spec = TableSpec::parse(STAGED).unwrap();
        cell(&spec).check(&spec).unwrap();
        let given = |stage: &PlannedStage| {
            let c = resolve_config(&spec, &stage.arguments).unwrap();
            assert_eq!((c.run.seed, c.optim.learning_rate), (2, 0.25));
            [c.model.path, c.data.train, c.data.question_column, stage.result.display().to_string()]
        };
        let expected = [
            ["start", "a b.csv", "q", "o/v1.5-a-2-stage1"],
            ["o/v1.5-a-2-stage1.model", "a b.csv", "q", "o/v1.5-a-2-stage2.parquet"],
            ["o/v1.5-a-2-stage1.model", "o/v1.5-a-2-stage2.parquet", "problem", "o/v1.5-a-2"],
        ];
        assert_eq!(cell(&spec).plan_stages(&spec).iter().map(given).collect::<Vec<_>>(), expected);
        let template =
            |stage: &PlannedStage| resolve_config(&spec, &stage.arguments).unwrap().data.template[..11].to_owned();
        let templates: Vec<_> = cell(&spec).plan_stages(&spec)[..2].iter().map(template).collect();
        assert_eq!(templates, ["Describe th", "{question}!"], "the words of a recipe beat those of the data");
    }

    #[test]
    fn a_mistake_in_any_stage_is_found_beforehand() {
        for (from, to, expected) in
            [("lmsi", "grpo", "needs labels"), ("stic", "stick", "stick"), ("--mode", "--mood", "--mood")]
        {
            let spec = TableSpec::parse(&STAGED.replace(from, to)).unwrap();
            let error = format!("{:#}", cell(&spec).check(&spec).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
