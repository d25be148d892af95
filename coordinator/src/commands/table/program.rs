//! Runs a table's stages as subprocesses: baseline evaluation, training and evaluation of the trained models. Each
//! result is stored with its arguments and input digests, so that a stale result is never reused under other settings.

use super::cells::{Cost, FinishedCell};
use super::inputs::Inputs;
use super::plan::{Cell, FIRST_RULES, PlannedStage, evaluation, keep_pool_rules, model_of, set, settings, suffixed};
use super::spec::{Data, TableSpec};
use crate::answers::results::{self, Answered};
use crate::answers::synthesis::Summary;
use crate::runs::json::read_json;
use crate::runs::subrun::{Subruns, run_quietly};
use anyhow::{Context, ensure};
use quorum_core::config;
use quorum_output::Output;
use quorum_store::rundir::{CONFIG, REPORT};
use std::path::{Path, PathBuf};

pub(super) struct Program<'a> {
    pub spec: &'a TableSpec,
    pub inputs: Inputs,
    pub subruns: Subruns,
    /// Only read finished results; run nothing.
    pub only_read: bool,
}

impl Program<'_> {
    /// The start model's answers to a test set; `None` with `only_read` if they are missing.
    pub fn start_model(&self, test: &Data) -> anyhow::Result<Option<Vec<Answered>>> {
        self.answers(None, test, &self.spec.out.join(format!("start-{}.jsonl", test.name)))
    }

    /// Starts or resumes a cell and evaluates its model on `tests`.
    /// Returns `None` with `only_read` if it is unfinished.
    pub fn cell(&self, cell: Cell<'_>, tests: &[&Data]) -> anyhow::Result<Option<FinishedCell>> {
        let dir = self.spec.out.join(cell.name());
        let file = |test: &Data| suffixed(&dir, &format!("-on-{}.jsonl", test.name));
        let mut done = FinishedCell::default();
        let mut so_far = self.inputs.train(cell.train);
        for part in cell.parts(self.spec) {
            so_far.extend([resolved(self.spec, &part.arguments)?, part.synthesize.clone()].concat());
            self.same(&part.result, &so_far)?;
            let trains = part.synthesize.is_empty();
            let finished = if trains { part.result.join(REPORT).exists() } else { part.result.exists() };
            if !finished {
                if self.only_read {
                    return Ok(None);
                }
                // If the run was deleted, its old export and evaluations are stale.
                self.spec.evaluated().map(file).chain([model_of(&part.result)]).try_for_each(|old| remove(&old))?;
                self.make(&part)?;
            }
            if !trains {
                done.made.push(read_json(&Summary::beside(&part.result))?);
                continue;
            }
            done.runs.push(Cost::read(&part.result)?);
            if part.result != dir && !self.only_read {
                self.exported(&part.result)?;
            }
        }
        for test in tests {
            let Some(answers) = self.answers(Some(&dir), test, &file(test))? else { return Ok(None) };
            done.answers.push(answers);
        }
        if !self.only_read {
            remove(&model_of(&dir))?;
        }
        Ok(Some(done))
    }

    fn make(&self, part: &PlannedStage) -> anyhow::Result<()> {
        match part.synthesize.is_empty() {
            true => run_quietly(&mut self.subruns.train(&settings(self.spec, &part.arguments)?)?),
            false => run_quietly(self.subruns.command()?.args(&part.arguments).args(&part.synthesize)),
        }
    }

    /// Exports a finished run and returns the model's path.
    fn exported(&self, run: &Path) -> anyhow::Result<PathBuf> {
        let model = model_of(run);
        self.subruns.export(run, &model).map(|()| model)
    }

    /// Evaluates the model of `run`, or the start model, unless `to` already holds the answers.
    fn answers(&self, run: Option<&Path>, test: &Data, to: &Path) -> anyhow::Result<Option<Vec<Answered>>> {
        let arguments = evaluation(self.spec, test);
        self.same(to, &[self.inputs.test(test), resolved(self.spec, &arguments)?].concat())?;
        if !to.exists() && !self.only_read {
            let trained = run.map(|run| self.exported(run)).transpose()?.map(|model| set("model.path", &model));
            run_quietly(self.subruns.command()?.args(&arguments).args(trained).arg("eval").arg("--to").arg(to))?;
        }
        if to.exists() { results::read(to).map(Some) } else { Ok(None) }
    }

    /// Saves a result's arguments next to it, or checks that they are unchanged if the result already exists.
    fn same(&self, result: &Path, arguments: &[String]) -> anyhow::Result<()> {
        let beside = suffixed(result, ".args");
        let text = arguments.join("\n") + "\n";
        if let Some(before) = std::fs::read_to_string(&beside).ok().filter(|_| result.exists()) {
            let changed = before.lines().zip(text.lines()).find(|(a, b)| a != b);
            ensure!(
                before == text,
                "{} was made with other settings or files{}: remove it, or name another `out`",
                result.display(),
                changed.map_or_else(String::new, |(a, b)| format!(" ({a}, now {b})")),
            );
        } else if !self.only_read {
            Output::new(&beside, &Default::default())?.write(text)?;
        }
        Ok(())
    }
}

/// The arguments without the implicit rule versions, plus the digest of the resolved configuration (including the
/// `config` file).
fn resolved(spec: &TableSpec, arguments: &[String]) -> anyhow::Result<Vec<String>> {
    let digest = config::digest(&settings(spec, arguments)?);
    let own = arguments.iter().filter(|argument| !(spec.first_rules && FIRST_RULES.contains(&argument.as_str())));
    let own = own.filter(|argument| keep_pool_rules(spec).as_ref() != Some(argument));
    Ok(own.cloned().chain([format!("configuration {digest:.16}")]).collect())
}

/// The `pool.rules` of the run in `dir`, if they were the default then, and today's would give another result.
fn find_older_pool_rules(dir: &Path) -> Option<u32> {
    let stored = config::load_resolved(&dir.join(CONFIG), &[]).ok()?;
    let arguments = std::fs::read_to_string(suffixed(dir, ".args")).ok()?;
    let mut renewed = stored.clone();
    renewed.pool.rules = config::PoolSection::default().rules;
    let differs = config::digest(&renewed) != config::digest(&stored);
    (differs && !arguments.contains("pool.rules")).then_some(stored.pool.rules)
}

/// Adopts the rule versions of existing results: the data and answer rules of the baseline evaluation, and the runs'
/// rules for the pool.
pub(super) fn with_stored_rules(mut spec: TableSpec) -> TableSpec {
    let runs = std::fs::read_dir(&spec.out).into_iter().flatten().flatten();
    spec.pool_rules = runs.filter_map(|run| find_older_pool_rules(&run.path())).max();
    let first = TableSpec { first_rules: true, ..spec.clone() };
    let begun = first.evaluated().any(|test| {
        let stored = std::fs::read_to_string(first.out.join(format!("start-{}.jsonl.args", test.name)));
        let lines = resolved(&first, &evaluation(&first, test));
        stored.is_ok_and(|stored| lines.is_ok_and(|lines| stored.trim_end().ends_with(&lines.join("\n"))))
    });
    if begun { first } else { spec }
}

/// Removes a file or directory if it exists.
fn remove(path: &Path) -> anyhow::Result<()> {
    if !path.exists() {
        return Ok(());
    }
    let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_keeps_older_pool_rules_only_where_they_matter_and_were_not_asked_for() {
        let out = tempfile::tempdir().unwrap();
        let run = out.path().join("run");
        std::fs::create_dir(&run).unwrap();
        let find = |recipe: &str, rules: &str, arguments: &str| {
            let stored =
                config::load(None, &["model.path=m", "data.train=d", recipe, rules].map(String::from)).unwrap();
            std::fs::write(run.join(CONFIG), config::to_toml(&stored).unwrap()).unwrap();
            std::fs::write(suffixed(&run, ".args"), arguments).unwrap();
            find_older_pool_rules(&run)
        };
        assert_eq!(find("recipe=adapt", "pool.rules=1", ""), Some(1));
        assert_eq!(find("recipe=adapt", "pool.rules=2", ""), Some(2));
        assert_eq!(find("recipe=adapt", "pool.rules=2", "--set=pool.rules=2"), None);
        assert_eq!(find("recipe=mm_upt_lora", "pool.rules=2", ""), None);
    }
}
