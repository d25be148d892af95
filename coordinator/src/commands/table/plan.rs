//! The command lines that a cell consists of, and where their results go. Nothing is run here.

use super::spec::{Data, Method, TableSpec};
use crate::commands::synthesize::SynthesizeOptions;
use clap::Args;
use quorum_core::config::{self, ConfigError, RunConfig};
use std::path::{Path, PathBuf};

/// Data settings for the output of `synthesize`, whatever the layout of its source.
const MADE: [&str; 10] = [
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
const ALWAYS: [&str; 3] = ["eval.enabled=false", "run.mirror=", "sentinel.on_trip=note"];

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

impl Cell<'_> {
    pub fn name(&self) -> String {
        let which = if self.seed == 0 { format!("trial{}", self.candidate + 1) } else { self.seed.to_string() };
        format!("{}-{}-{which}", self.method.name, self.train.name)
    }

    /// Builds the stages, each using the latest model and data from earlier ones.
    /// Precedence: shared settings < data layout < method < tuning.
    pub fn parts(&self, spec: &TableSpec) -> Vec<PlannedStage> {
        let dir = spec.out.join(self.name());
        let tuned = spec.tuning.iter().flat_map(|tuning| tuning.candidates.get(self.candidate)).flatten();
        let mut model = None::<PathBuf>;
        let mut made = None::<PathBuf>;
        let mut parts = Vec::new();
        for (stage, number) in self.method.stages().iter().zip(1..) {
            let own = stage.settings();
            // The bundled settings that fit the method.
            let mut arguments = shared(spec, config::examine(None, &own).recipe.unwrap_or("digits-grpo"));
            arguments.extend(sets(&self.train.set).chain(sets(made.iter().flat_map(|_| MADE))));
            arguments.extend(sets(own).chain(sets(tuned.clone())));
            arguments.push(set("data.train", made.as_ref().unwrap_or(&self.train.data)));
            arguments.extend(model.iter().map(|path| set("model.path", path)));
            let last = number > self.method.before.len();
            let mut result = if last { dir.clone() } else { suffixed(&dir, &format!("-stage{number}")) };
            let mut synthesize = Vec::new();
            if let Some(options) = &stage.synthesize {
                result = suffixed(&result, ".parquet");
                synthesize = [&["synthesize".into(), format!("--to={}", result.display())], &options[..]].concat();
                made = Some(result.clone());
            } else {
                arguments.push(set("run.dir", &result));
                model = Some(model_of(&result));
            }
            arguments.extend(sets(ALWAYS).chain([format!("--set=run.seed={}", self.seed)]));
            parts.push(PlannedStage { result, arguments, synthesize });
        }
        parts
    }

    /// Validates settings and options before any run starts.
    pub fn check(&self, spec: &TableSpec) -> anyhow::Result<()> {
        for part in self.parts(spec) {
            settings(spec, &part.arguments)?;
            if !part.synthesize.is_empty() {
                SynthesizeOptions::augment_args(clap::Command::new("synthesize"))
                    .try_get_matches_from(part.synthesize)?;
            }
        }
        Ok(())
    }
}

/// Resolves `arguments` into a configuration.
pub(super) fn settings(spec: &TableSpec, arguments: &[String]) -> Result<RunConfig, ConfigError> {
    let sets = arguments.iter().filter_map(|a| Some(a.strip_prefix("--set=")?.to_owned()));
    config::load(spec.config.as_deref(), &sets.collect::<Vec<_>>())
}

/// Arguments for evaluating on `test`. They are the same for every model: a run contributes only its weights.
pub(super) fn evaluation(spec: &TableSpec, test: &Data) -> Vec<String> {
    reading(spec, test, "data.test")
}

/// Arguments for reading training data, without any method's settings.
pub(super) fn training(spec: &TableSpec, train: &Data) -> Vec<String> {
    reading(spec, train, "data.train")
}

fn reading(spec: &TableSpec, data: &Data, key: &str) -> Vec<String> {
    shared(spec, "digits-grpo").into_iter().chain(sets(&data.set)).chain([set(key, &data.data)]).collect()
}

/// What [`Wanted::first_rules`] adds to the arguments.
pub(super) const FIRST_RULES: [&str; 2] = ["--set=data.rules=1", "--set=vote.rules=1"];

/// The argument that keeps a table's older `pool.rules`.
pub(super) fn keep_pool_rules(spec: &TableSpec) -> Option<String> {
    spec.pool_rules.map(|version| format!("--set=pool.rules={version}"))
}

/// Arguments shared by all stages. If the table names neither a model nor a config file, the bundled `preset` is used.
fn shared(spec: &TableSpec, preset: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    match (&spec.model, &spec.config) {
        (None, None) => arguments.push(format!("--set=preset={preset}")),
        (model, file) => {
            arguments.extend(file.iter().map(|path| format!("--config={}", path.display())));
            arguments.extend(model.iter().map(|path| set("model.path", path)));
        }
    }
    arguments.extend(FIRST_RULES.into_iter().filter(|_| spec.first_rules).map(str::to_owned));
    arguments.extend(keep_pool_rules(spec));
    arguments.extend(sets(&spec.set));
    // Another run may be using the default ports.
    arguments.extend(["cluster.listen", "cluster.http"].map(|key| format!("--set={key}=127.0.0.1:0")));
    arguments
}

/// A `--set` argument for a path, quoted as TOML so that any name works.
pub(super) fn set(key: &str, path: &Path) -> String {
    format!("--set={key}={}", toml::Value::from(path.display().to_string()))
}

fn sets(settings: impl IntoIterator<Item = impl std::fmt::Display>) -> impl Iterator<Item = String> {
    settings.into_iter().map(|set| format!("--set={set}"))
}

/// Where a run is exported to.
pub(super) fn model_of(run: &Path) -> PathBuf {
    suffixed(run, ".model")
}

/// Appends `suffix`. Names may contain a dot, so `with_extension` would truncate them.
pub(super) fn suffixed(path: &Path, suffix: &str) -> PathBuf {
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
        let given = |part: &PlannedStage| {
            let c = settings(&spec, &part.arguments).unwrap();
            assert_eq!((c.run.seed, c.optim.learning_rate), (2, 0.25));
            [c.model.path, c.data.train, c.data.question_column, part.result.display().to_string()]
        };
        let expected = [
            ["start", "a b.csv", "q", "o/v1.5-a-2-stage1"],
            ["o/v1.5-a-2-stage1.model", "a b.csv", "q", "o/v1.5-a-2-stage2.parquet"],
            ["o/v1.5-a-2-stage1.model", "o/v1.5-a-2-stage2.parquet", "problem", "o/v1.5-a-2"],
        ];
        assert_eq!(cell(&spec).parts(&spec).iter().map(given).collect::<Vec<_>>(), expected);
        let template = |part: &PlannedStage| settings(&spec, &part.arguments).unwrap().data.template[..11].to_owned();
        let templates: Vec<_> = cell(&spec).parts(&spec)[..2].iter().map(template).collect();
        assert_eq!(templates, ["Describe th", "{question}!"], "the words of a recipe beat those of the data");
    }

    #[test]
    fn a_mistake_in_any_stage_is_found_beforehand() {
        // The source data's labels do not apply to questions synthesized from it.
        for (from, to, expected) in
            [("lmsi", "grpo", "data.train_labels"), ("stic", "stick", "stick"), ("--mode", "--mood", "--mood")]
        {
            let spec = TableSpec::parse(&STAGED.replace(from, to)).unwrap();
            let error = format!("{:#}", cell(&spec).check(&spec).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
