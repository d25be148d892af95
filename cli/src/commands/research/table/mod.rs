//! `quorum table`: methods × training data × seeds, each evaluated on every test set, as one table. Each cell is a
//! separate run, and finished ones are reused, so the same command resumes after any interruption.

mod cells;
mod chart;
mod inputs;
mod plan;
mod runner;
mod spec;
mod text;
mod tuning;

use crate::options::RunOptions;
use crate::runs::subrun::Subruns;
use crate::show::print;
use anyhow::{Context, anyhow, bail, ensure};
use cells::{FinishedCell, MethodRow, TableColumns};
use clap::Args;
use inputs::InputDigests;
use plan::Cell;
use quorum_core::parallel::parallel;
use quorum_core::text::count;
use quorum_output::{Inputs, Output, OutputKind};
use runner::CellRunner;
use spec::{Data, TableSpec};
use std::path::{Path, PathBuf};
use tuning::TuningScores;

#[derive(Debug, Clone, Args)]
pub struct TableOptions {
    /// What to compare; see docs/training/methods.md. The same command resumes.
    #[arg(value_name = "TABLE.toml")]
    pub file: Option<PathBuf>,
    /// Write the table from finished runs without starting any.
    #[arg(long)]
    pub only_read: bool,
}

pub fn run(run: &RunOptions, options: &TableOptions) -> anyhow::Result<()> {
    let file = options.file.as_ref().xor(run.config.as_ref()).context("name one file: quorum table TABLE.toml")?;
    ensure!(!has_settings(run), "a table's settings belong in {}: model, config, set", file.display());
    let spec = TableSpec::read(file)?;
    let subruns = Subruns::new(run, (run.workers == 0).then_some(spec.workers));
    let trials = tuning::list_trials(&spec);
    check_cells(&spec, &trials)?;

    let (digests, inputs) = InputDigests::read(&spec)?;
    let runner = CellRunner { spec: &spec, digests, subruns, only_read: options.only_read };
    quorum_cluster::private::create_dir(&spec.out).with_context(|| format!("cannot make {}", spec.out.display()))?;
    let outputs = TableOutputs::new(&spec.out, &inputs.files([file]).files(&spec.config))?;

    let evaluation_sets: Vec<&Data> = spec.evaluation_sets().collect();
    let mut start = Vec::new();
    for set in &evaluation_sets {
        print(&format!("the start model on {}", set.name));
        start.push(runner.evaluate_start_model(set)?);
    }
    let columns = TableColumns { start, tests: spec.test.len() };

    let mut failures = Vec::new();
    let validation_sets = &evaluation_sets[columns.tests..];
    let finished_trials = run_cells(&runner, &trials, validation_sets, &mut failures)?;
    let scores = TuningScores::from_trials(&spec, &finished_trials);

    let cells = list_cells(&spec, spec.seeds, |method| scores.best(method));
    let finished = run_cells(&runner, &cells, &evaluation_sets, &mut failures)?;
    write_table(&spec, &columns, &finished, &scores, &outputs)?;
    if !failures.is_empty() {
        bail!(
            "{} failed; the same command tries again:\n{}",
            count(failures.len() as u64, "cell"),
            failures.join("\n")
        );
    }
    Ok(())
}

/// Whether the command line has settings that belong in the table's file.
fn has_settings(run: &RunOptions) -> bool {
    run.preset.is_some()
        || run.recipe.is_some()
        || !run.set.is_empty()
        || run.model.is_some()
        || run.data.is_some()
        || run.test.is_some()
        || run.short_answers
        || run.int8
        || run.question.is_some()
        || run.choices.is_some()
}

/// Validates one cell of every row and all tuning trials, and reports their mistakes together.
fn check_cells(spec: &TableSpec, trials: &[Cell<'_>]) -> anyhow::Result<()> {
    let first_cells = list_cells(spec, 1, |_| Some(0));
    let mut mistakes = Vec::new();
    for cell in first_cells.iter().chain(trials) {
        if let Err(error) = cell.check(spec) {
            mistakes.push(format!("{}: {error:#}", cell.name()));
        }
    }
    ensure!(mistakes.is_empty(), "{}", mistakes.join("\n"));
    Ok(())
}

/// Lists the cells seed by seed, so that an interrupted table has every row.
/// Methods that are not tuned yet are omitted.
fn list_cells(spec: &TableSpec, seeds: u64, choose_candidate: impl Fn(&str) -> Option<usize>) -> Vec<Cell<'_>> {
    let mut cells = Vec::new();
    for seed in 1..=seeds {
        for train in &spec.train {
            for method in &spec.method {
                if let Some(candidate) = choose_candidate(&method.name) {
                    cells.push(Cell { method, train, seed, candidate });
                }
            }
        }
    }
    cells
}

/// Runs the cells. A failure is added to `failures` and does not stop the others.
fn run_cells<'a>(
    runner: &CellRunner<'_>,
    cells: &[Cell<'a>],
    tests: &[&Data],
    failures: &mut Vec<String>,
) -> anyhow::Result<Vec<(Cell<'a>, FinishedCell)>> {
    let run_cell = |index: usize| {
        let name = cells[index].name();
        print(&format!("{} of {}: {name}", index + 1, cells.len()));
        let result = runner.run_cell(cells[index], tests).map_err(|error| format!("{name}: {error:#}"));
        Ok(result.inspect_err(|error| print(error)))
    };
    let results = parallel(runner.spec.jobs as usize, cells.len(), |panic| anyhow!(panic), run_cell)?;

    let mut finished = Vec::new();
    for (cell, result) in cells.iter().zip(results) {
        match result {
            Ok(Some(result)) => finished.push((*cell, result)),
            // With `--only-read`, an unfinished cell is left out.
            Ok(None) => {}
            Err(failure) => failures.push(failure),
        }
    }
    Ok(finished)
}

/// One row per method and training set, plus a combined row per method if there are several sets.
fn aggregate_rows(
    spec: &TableSpec,
    columns: &TableColumns,
    finished: &[(Cell<'_>, FinishedCell)],
) -> anyhow::Result<Vec<MethodRow>> {
    let mut rows = Vec::new();
    if spec.train.len() > 1 {
        for method in &spec.method {
            // The combined row counts a seed only once it has finished on every set, so that all methods are compared
            // on the same sets.
            let count_sets = |seed| select_cells(finished, |cell| cell.method == method && cell.seed == seed).len();
            let cells =
                select_cells(finished, |cell| cell.method == method && count_sets(cell.seed) == spec.train.len());
            rows.push(columns.aggregate_row(&method.name, "all sets", &cells)?);
        }
    }
    for train in &spec.train {
        for method in &spec.method {
            let cells = select_cells(finished, |cell| cell.method == method && cell.train == train);
            rows.push(columns.aggregate_row(&method.name, &train.name, &cells)?);
        }
    }
    Ok(rows)
}

fn select_cells<'a>(
    finished: &'a [(Cell<'_>, FinishedCell)],
    is_wanted: impl Fn(&Cell<'_>) -> bool,
) -> Vec<&'a FinishedCell> {
    finished.iter().filter(|(cell, _)| is_wanted(cell)).map(|(_, result)| result).collect()
}

struct TableOutputs {
    markdown: Output,
    csv: Output,
    svg: Output,
}

impl TableOutputs {
    fn new(dir: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        let markdown = Output::new(&dir.join("table.md"), inputs, OutputKind::TableText)?;
        let csv = Output::new(&dir.join("table.csv"), inputs, OutputKind::TableFigures)?;
        let svg = Output::new(&dir.join("table.svg"), inputs, OutputKind::TableChart)?;
        Ok(Self { markdown, csv, svg })
    }
}

/// Writes the table in all its forms, and shows it.
fn write_table(
    spec: &TableSpec,
    columns: &TableColumns,
    finished: &[(Cell<'_>, FinishedCell)],
    scores: &TuningScores,
    outputs: &TableOutputs,
) -> anyhow::Result<()> {
    let names = columns.insert_mean(spec.evaluation_sets().map(|set| set.name.as_str()).collect(), |_| "all tests");
    let start = columns.aggregate_start_model()?;
    let rows = aggregate_rows(spec, columns, finished)?;

    let mut markdown = text::format_accuracy(&names, &start, &rows);
    markdown += &scores.to_markdown(spec);
    markdown += &text::format_syntheses(&rows);
    outputs.markdown.write(&markdown)?;
    outputs.csv.write(text::format_csv(&names, &start, &rows))?;
    // The chart leaves out the validation data, which is the last column.
    let charted = if spec.tuning.is_some() { &names[..names.len() - 1] } else { &names[..] };
    outputs.svg.write(chart::draw_svg(charted, &rows))?;

    print("");
    markdown.lines().for_each(print);
    print(&format!("\n{}/table.md, table.csv and table.svg are written", spec.out.display()));
    Ok(())
}
