//! The `TABLE.toml` file, which specifies what to compare.
//!
//! Beside the keys of the example in the manual, it can have these.
//!
//! - `config`: A configuration file for all cells.
//! - `jobs`: How many cells run at once (default 1).
//! - `before`, in a method: Earlier stages: `{ recipe = "stic" }` trains the initial model, and
//!   `{ synthesize = ["--mode=pairs"] }` generates the data.
//! - `[tuning]`: Runs each method on `train` with each of the `candidates` and keeps the best on `validation`.
//!
//! Later sources override earlier ones: `config`, the table's `set`, the training set's `set`, the recipe, the method's
//! `set`, the tuning candidate.

use anyhow::{Context, ensure};
use quorum_core::config::methods;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// `TABLE.toml`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TableSpec {
    /// Checkpoint directory; without it the bundled model.
    #[serde(default)]
    pub model: Option<PathBuf>,
    /// Settings that all cells share: a file, and `KEY=VALUE`.
    #[serde(default)]
    pub config: Option<PathBuf>,
    #[serde(default)]
    pub set: Vec<String>,
    #[serde(default = "one")]
    pub seeds: u64,
    #[serde(default = "default_workers")]
    pub workers: u32,
    /// Cells that run at once, each with its own workers.
    #[serde(default = "one")]
    pub jobs: u64,
    /// Where runs and results go.
    #[serde(default = "default_out")]
    pub out: PathBuf,
    pub method: Vec<Method>,
    pub train: Vec<Data>,
    pub test: Vec<Data>,
    pub tuning: Option<Tuning>,
}

fn one() -> u64 {
    1
}

fn default_workers() -> u32 {
    2
}

fn default_out() -> PathBuf {
    "runs/table".into()
}

/// A way to train, which is one row of the table.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Method {
    pub name: String,
    /// Works like `--recipe`. The default is the recipe with the method's name, if there is one.
    #[serde(default)]
    pub recipe: Option<String>,
    #[serde(default)]
    pub set: Vec<String>,
    /// The stages before the method's own run, in order.
    #[serde(default)]
    pub before: Vec<EarlierStage>,
}

/// A run that makes the start model of the later stages. With `synthesize`, it makes their training data instead.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EarlierStage {
    pub recipe: Option<String>,
    #[serde(default)]
    pub set: Vec<String>,
    /// Options of `quorum synthesize`, but for `--to`.
    pub synthesize: Option<Vec<String>>,
}

/// The same budget for every method: each candidate is run once, and the best greedy accuracy on the validation data
/// decides.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Tuning {
    /// The lists of settings to try. They override the method's.
    pub candidates: Vec<Vec<String>>,
    /// Name of the `[[train]]` that they are tried on.
    pub train: String,
    pub validation: Data,
}

/// A named data set, with the settings that its layout needs.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Data {
    pub name: String,
    pub data: PathBuf,
    #[serde(default)]
    pub set: Vec<String>,
}

impl Method {
    /// Rejects a method whose name implies a recipe that it would not run.
    fn check(&self) -> anyhow::Result<()> {
        let name = &self.name;
        let stages = self.stages();
        let known: Vec<&str> = methods().map(|(name, _)| name).collect();
        let recipe = stages.last().and_then(|stage| stage.recipe.as_deref());
        let needs_recipe = self.set.is_empty() || known.contains(&name.to_lowercase().as_str());
        ensure!(
            recipe.is_some() || !needs_recipe,
            "[[method]] {name} is not a recipe: name it after one, or give it recipe = \"…\"; there are {}",
            known.join(", ")
        );
        ensure!(
            recipe != Some("genixer") || self.before.iter().any(|stage| stage.synthesize.is_some()),
            "[[method]] {name} would learn the data's own responses: give it before = [{{ synthesize = \
             [\"--mode=pairs\"] }}]"
        );
        Ok(())
    }

    /// The `before` stages, followed by the method's own run.
    pub fn stages(&self) -> Vec<EarlierStage> {
        let known = methods().map(|(name, _)| name).find(|name| *name == self.name).map(str::to_owned);
        let own = EarlierStage { recipe: self.recipe.clone().or(known), set: self.set.clone(), synthesize: None };
        self.before.iter().cloned().chain([own]).collect()
    }
}

impl EarlierStage {
    /// Its settings, the recipe first.
    pub fn settings(&self) -> Vec<String> {
        self.recipe.iter().map(|name| format!("recipe={name}")).chain(self.set.iter().cloned()).collect()
    }
}

impl TableSpec {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        Self::parse(&text).with_context(|| path.display().to_string())
    }

    /// The test sets, and after them the validation data.
    pub fn evaluation_sets(&self) -> impl Iterator<Item = &Data> {
        self.test.iter().chain(self.tuning.as_ref().map(|tuning| &tuning.validation))
    }

    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let spec: Self = toml::from_str(text)?;
        check_names("method", spec.method.iter().map(|m| &m.name).collect())?;
        check_names("train", spec.train.iter().map(|d| &d.name).collect())?;
        check_names("test", spec.evaluation_sets().map(|d| &d.name).collect())?;
        ensure!(spec.seeds > 0 && spec.workers > 0 && spec.jobs > 0, "seeds, workers and jobs must be at least 1");
        for method in &spec.method {
            method.check()?;
        }
        if let Some(Tuning { candidates, train, validation }) = &spec.tuning {
            ensure!(!candidates.is_empty(), "tuning.candidates is empty");
            ensure!(spec.train.iter().any(|t| t.name == *train), "tuning.train: no [[train]] is called {train:?}");
            ensure!(
                spec.test.iter().all(|test| test.data != validation.data),
                "tuning.validation is a [[test]], too: data used for tuning cannot be used for reporting; give it \
                 other questions"
            );
        }
        Ok(spec)
    }
}

/// Checks that `[[section]]` has entries, and that their names are distinct and fit into file names.
fn check_names(section: &str, names: Vec<&String>) -> anyhow::Result<()> {
    ensure!(!names.is_empty(), "there is no [[{section}]]");
    for name in &names {
        let is_plain = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.".contains(c));
        ensure!(is_plain, "[[{section}]] name {name:?}: it is used in file names; use letters, digits, `_` and `.`");
    }
    let distinct = BTreeSet::from_iter(&names);
    ensure!(distinct.len() == names.len(), "two [[{section}]] have the same name");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = r#"
        model = "DIR"
        set = ["run.epochs=1", "eval.samples=4"]
        tuning = { candidates = [["a=1"]], train = "geo", validation = { name = "v", data = "held" } }
        [[method]]
        name = "lmsi"
        [[method]]
        name = "wide"
        recipe = "ttrl"
        set = ["rollout.group_size=128"]
        [[train]]
        name = "geo"
        data = "geo.parquet"
        [[test]]
        name = "vista"
        data = "vista"
        set = ["data.preset=mathvista"]"#;

    #[test]
    fn a_method_is_a_recipe_and_what_is_set_on_it() {
        let spec = TableSpec::parse(WHOLE).unwrap();
        assert_eq!((spec.seeds, spec.workers, spec.out.clone()), (1, 2, PathBuf::from("runs/table")));
        assert_eq!(spec.method[0].stages()[0].settings(), ["recipe=lmsi"]);
        assert_eq!(spec.method[1].stages()[0].settings(), ["recipe=ttrl", "rollout.group_size=128"]);
    }

    #[test]
    fn mistakes_are_named() {
        for (from, to, expected) in [
            ("name = \"geo\"", "name = \"a/b\"", "it is used in file names"),
            ("name = \"wide\"", "name = \"lmsi\"", "the same name"),
            ("name = \"lmsi\"", "name = \"LMSI\"", "LMSI is not a recipe"),
            ("name = \"lmsi\"", "name = \"genixer\"", "--mode=pairs"),
            ("[[\"a=1\"]]", "[]", "candidates is empty"),
            ("train = \"geo\"", "train = \"x\"", "no [[train]] is called"),
            ("held", "vista", "cannot be used for reporting"),
            ("recipe = ", "receipt = ", "receipt"),
            ("model = \"DIR\"", "seeds = 0", "at least 1"),
        ] {
            let error = format!("{:#}", TableSpec::parse(&WHOLE.replace(from, to)).unwrap_err());
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
