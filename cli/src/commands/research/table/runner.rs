//! Runs a table's stages as subprocesses: baseline evaluation, training and evaluation of the trained models. Each
//! result is stored with its arguments and input digests, so that a stale result is never reused under other settings.

use super::cells::{Cost, FinishedCell};
use super::inputs::InputDigests;
use super::plan::{
    Cell, PlannedStage, append_suffix, evaluation_arguments, format_path_setting, model_path, resolve_config,
};
use super::spec::{Data, TableSpec};
use crate::answers::results::{self, Answered};
use crate::answers::synthesis::Summary;
use crate::runs::json::read_json;
use crate::runs::subrun::{Subruns, run_quietly};
use anyhow::{Context, ensure};
use quorum_core::config::exported;
use quorum_store::rundir::{CONFIG, REPORT};
use quorum_store::settings::{LOADER, choose_digest};
use std::path::{Path, PathBuf};

/// Runs the cells of a table, reusing every result that is already there.
pub(super) struct CellRunner<'a> {
    pub spec: &'a TableSpec,
    pub digests: InputDigests,
    pub subruns: Subruns,
    /// Only read finished results; run nothing.
    pub only_read: bool,
}

impl CellRunner<'_> {
    /// The start model's answers to a test set; `None` with `only_read` if they are missing.
    pub fn evaluate_start_model(&self, test: &Data) -> anyhow::Result<Option<Vec<Answered>>> {
        self.evaluate(None, test, &self.spec.out.join(format!("start-{}.jsonl", test.name)))
    }

    /// Starts or resumes a cell and evaluates its model on `tests`.
    /// Returns `None` with `only_read` if it is unfinished.
    pub fn run_cell(&self, cell: Cell<'_>, tests: &[&Data]) -> anyhow::Result<Option<FinishedCell>> {
        let dir = self.spec.out.join(cell.name());
        let Some(mut finished) = self.run_stages(cell, &dir)? else { return Ok(None) };
        for test in tests {
            let Some(answers) = self.evaluate(Some(&dir), test, &answers_path(&dir, test))? else { return Ok(None) };
            finished.answers.push(answers);
        }
        if !self.only_read {
            remove_if_present(&model_path(&dir))?;
        }
        Ok(Some(finished))
    }

    /// Runs the unfinished stages of a cell whose last run is in `dir`. The result has no answers yet.
    fn run_stages(&self, cell: Cell<'_>, dir: &Path) -> anyhow::Result<Option<FinishedCell>> {
        let mut finished = FinishedCell::default();
        // A stage's result also depends on the arguments of all earlier stages.
        let mut arguments = self.digests.train(cell.train);
        for stage in cell.plan_stages(self.spec) {
            arguments.extend(describe_settings(self.spec, &stage.arguments, &stage.result)?);
            arguments.extend_from_slice(&stage.synthesize);
            self.check_or_save_arguments(&stage.result, &arguments)?;

            if !is_finished(&stage) {
                if self.only_read {
                    return Ok(None);
                }
                // If the run was deleted, its old export and evaluations are stale.
                for test in self.spec.evaluation_sets() {
                    remove_if_present(&answers_path(dir, test))?;
                }
                remove_if_present(&model_path(&stage.result))?;
                self.run_stage(&stage)?;
            }

            if stage.is_training() {
                finished.runs.push(Cost::read(&stage.result)?);
                if stage.result != dir && !self.only_read {
                    self.export_model(&stage.result)?;
                }
            } else {
                finished.syntheses.push(read_json(&Summary::beside(&stage.result))?);
            }
        }
        Ok(Some(finished))
    }

    fn run_stage(&self, stage: &PlannedStage) -> anyhow::Result<()> {
        if stage.is_training() {
            let config = resolve_config(self.spec, &stage.arguments)?;
            run_quietly(&mut self.subruns.train(&config)?)
        } else {
            run_quietly(self.subruns.command()?.args(&stage.arguments).args(&stage.synthesize))
        }
    }

    /// Exports a finished run and returns the model's path.
    fn export_model(&self, run: &Path) -> anyhow::Result<PathBuf> {
        let model = model_path(run);
        self.subruns.export(run, &model)?;
        // All cells are asked as the table's start model is, whatever prompt a stage trained with.
        let start_model = LOADER.load_resolved(&run.join(CONFIG), &[])?.model.path;
        if exported::has_settings(&start_model) {
            std::fs::copy(Path::new(&start_model).join(exported::FILE), model.join(exported::FILE))?;
        } else {
            remove_if_present(&model.join(exported::FILE))?;
        }
        Ok(model)
    }

    /// Evaluates the model of `run`, or the start model, unless `to` already holds the answers.
    fn evaluate(&self, run: Option<&Path>, test: &Data, to: &Path) -> anyhow::Result<Option<Vec<Answered>>> {
        let mut arguments = evaluation_arguments(self.spec, test);
        let mut description = self.digests.test(test);
        description.extend(describe_settings(self.spec, &arguments, to)?);
        self.check_or_save_arguments(to, &description)?;

        if !to.exists() && !self.only_read {
            if let Some(run) = run {
                arguments.push(format_path_setting("model.path", &self.export_model(run)?));
            }
            run_quietly(self.subruns.command()?.args(&arguments).arg("eval").arg("--to").arg(to))?;
        }
        if to.exists() { results::read(to).map(Some) } else { Ok(None) }
    }

    /// Saves a result's arguments next to it, or checks that they are unchanged if the result already exists.
    fn check_or_save_arguments(&self, result: &Path, arguments: &[String]) -> anyhow::Result<()> {
        let arguments_file = append_suffix(result, ".args");
        let text = arguments.join("\n") + "\n";
        if let Ok(before) = std::fs::read_to_string(&arguments_file)
            && result.exists()
        {
            let first_change = before.lines().zip(text.lines()).find(|(a, b)| a != b);
            ensure!(
                before == text,
                "{} was made with other settings or files{}: remove it, or name another `out`",
                result.display(),
                first_change.map_or_else(String::new, |(a, b)| format!(" ({a}, now {b})")),
            );
        } else if !self.only_read {
            quorum_core::durable::write(&arguments_file, text.as_bytes())
                .with_context(|| format!("cannot write {}", arguments_file.display()))?;
        }
        Ok(())
    }
}

fn is_finished(stage: &PlannedStage) -> bool {
    if stage.is_training() { stage.result.join(REPORT).exists() } else { stage.result.exists() }
}

/// Where the answers of a run's model to `test` are kept.
fn answers_path(run: &Path, test: &Data) -> PathBuf {
    append_suffix(run, &format!("-on-{}.jsonl", test.name))
}

/// The arguments, and the digest of the configuration that they and the `config` file give for `result`.
fn describe_settings(spec: &TableSpec, arguments: &[String], result: &Path) -> anyhow::Result<Vec<String>> {
    let describe = |digest: &str| format!("configuration {digest:.16}");
    let stored = std::fs::read_to_string(append_suffix(result, ".args")).unwrap_or_default();
    let digest = choose_digest(&resolve_config(spec, arguments)?, |digest| stored.contains(&describe(digest)));
    Ok([arguments, &[describe(&digest)]].concat())
}

/// Removes a file or directory if it exists.
fn remove_if_present(path: &Path) -> anyhow::Result<()> {
    if !path.exists() {
        return Ok(());
    }
    let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}
