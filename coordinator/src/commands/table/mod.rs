//! `quorum table`: methods × training data × seeds, each evaluated on every test set, as one table. Each cell is a
//! separate run, and finished ones are reused, so the same command resumes after any interruption.

mod cells;
mod chart;
mod inputs;
mod plan;
mod program;
mod spec;
mod text;
mod tuning;

use crate::options::RunOptions;
use crate::runs::subrun::Subruns;
use crate::show::print;
use anyhow::{Context, anyhow, bail, ensure};
use cells::{Columns, FinishedCell, MethodRow};
use clap::Args;
use inputs::Inputs;
use plan::Cell;
use program::Program;
use quorum_core::parallel::parallel;
use quorum_core::text::count;
use quorum_output::Output;
use spec::{Data, TableSpec};
use std::path::PathBuf;
use tuning::Scores;

#[derive(Debug, Clone, Args)]
pub struct TableOptions {
    /// What to compare; see docs/choosing.md. The same command resumes.
    #[arg(value_name = "TABLE.toml")]
    pub file: Option<PathBuf>,
    /// Write the table from finished runs without starting any.
    #[arg(long)]
    pub only_read: bool,
}

pub fn run(run: &RunOptions, options: &TableOptions) -> anyhow::Result<()> {
    let file = options.file.as_ref().xor(run.config.as_ref()).context("name one file: quorum table TABLE.toml")?;
    let paths = [&run.model, &run.data, &run.test];
    let has_settings =
        run.preset.is_some() || run.recipe.is_some() || !run.set.is_empty() || paths.iter().any(|p| p.is_some());
    let has_settings = has_settings || run.short_answers || run.int8 || run.question.is_some() || run.choices.is_some();
    ensure!(!has_settings, "a table's settings belong in {}: model, config, set", file.display());
    let spec = program::with_stored_rules(TableSpec::read(file)?);
    let subruns = Subruns::new(run, (run.workers == 0).then_some(spec.workers));
    let trials = tuning::trials(&spec);
    let wrong = |cell: &Cell<'_>| Some(format!("{}: {:#}", cell.name(), cell.check(&spec).err()?));
    let wrong: Vec<String> = cells(&spec, 1, |_| Some(0)).iter().chain(&trials).filter_map(wrong).collect();
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let (inputs, read) = Inputs::read(&spec)?;
    let program = Program { spec: &spec, inputs, subruns, only_read: options.only_read };
    std::fs::create_dir_all(&spec.out).with_context(|| format!("cannot make {}", spec.out.display()))?;
    let read = read.files([file]).files(&spec.config);
    let [markdown, csv, svg] =
        ["table.md", "table.csv", "table.svg"].map(|name| Output::new(&spec.out.join(name), &read));
    let files = [markdown?, csv?, svg?];

    let sets: Vec<&Data> = spec.evaluated().collect();
    let start = sets.iter().map(|set| {
        print(&format!("the start model on {}", set.name));
        program.start_model(set)
    });
    let columns = Columns { start: start.collect::<anyhow::Result<_>>()?, tests: spec.test.len() };
    let mut failed = Vec::new();
    let scores = Scores::from_trials(&spec, &finished(&program, &trials, &sets[columns.tests..], &mut failed)?);
    let done = finished(&program, &cells(&spec, spec.seeds, |method| scores.best(method)), &sets, &mut failed)?;
    write(&spec, &columns, &done, &scores, &files)?;
    if !failed.is_empty() {
        bail!("{} failed; the same command tries again:\n{}", count(failed.len() as u64, "cell"), failed.join("\n"));
    }
    Ok(())
}

/// Lists the cells seed by seed, so that an interrupted table has every row.
/// Methods that are not tuned yet are omitted.
fn cells(spec: &TableSpec, seeds: u64, candidate: impl Fn(&str) -> Option<usize>) -> Vec<Cell<'_>> {
    let rows = || spec.train.iter().flat_map(|train| spec.method.iter().map(move |method| (method, train)));
    let all = (1..=seeds).flat_map(|seed| rows().map(move |row| (row, seed)));
    all.filter_map(|((method, train), seed)| Some(Cell { method, train, seed, candidate: candidate(&method.name)? }))
        .collect()
}

/// Runs the cells. A failure is added to `failed` and does not stop the others.
fn finished<'a>(
    program: &Program<'_>,
    cells: &[Cell<'a>],
    tests: &[&Data],
    failed: &mut Vec<String>,
) -> anyhow::Result<Vec<(Cell<'a>, FinishedCell)>> {
    let one = |at: usize| {
        let name = cells[at].name();
        print(&format!("{} of {}: {name}", at + 1, cells.len()));
        let result = program.cell(cells[at], tests).map_err(|error| format!("{name}: {error:#}"));
        Ok(result.inspect_err(|error| print(error)))
    };
    let results = parallel(program.spec.jobs as usize, cells.len(), |panic| anyhow!(panic), one)?;
    failed.extend(results.iter().filter_map(|result| result.as_ref().err().cloned()));
    Ok(cells.iter().zip(results).filter_map(|(cell, result)| Some((*cell, result.ok()??))).collect())
}

/// One row per method and training set, plus a combined row per method if there are several sets.
fn rows(spec: &TableSpec, columns: &Columns, done: &[(Cell<'_>, FinishedCell)]) -> anyhow::Result<Vec<MethodRow>> {
    let mut rows = Vec::new();
    let together = (spec.train.len() > 1).then_some(None);
    for train in together.into_iter().chain(spec.train.iter().map(Some)) {
        for method in &spec.method {
            let all = || done.iter().filter(|(cell, _)| cell.method == method);
            // The combined row counts a seed only once it has finished on every set, so that all methods are compared
            // on the same sets.
            let whole = |seed| all().filter(|(cell, _)| cell.seed == seed).count() == spec.train.len();
            let its = all().filter(|(cell, _)| train.map_or_else(|| whole(cell.seed), |t| t == cell.train));
            let its: Vec<&FinishedCell> = its.map(|(_, finished)| finished).collect();
            rows.push(columns.row(&method.name, train.map_or("all sets", |t| &t.name), &its)?);
        }
    }
    Ok(rows)
}

/// Writes the table in all its forms, and shows it.
fn write(
    spec: &TableSpec,
    columns: &Columns,
    done: &[(Cell<'_>, FinishedCell)],
    scores: &Scores,
    files: &[Output; 3],
) -> anyhow::Result<()> {
    let names = columns.with_mean(spec.evaluated().map(|set| set.name.as_str()).collect(), |_| "all tests");
    let start = columns.start_model()?;
    let rows = rows(spec, columns, done)?;
    let markdown = text::markdown(&names, &start, &rows) + &scores.markdown(spec) + &text::synthesized(&rows);
    let reported = &names[..names.len() - usize::from(spec.tuning.is_some())];
    let contents = [&markdown, &text::csv(&names, &start, &rows), &chart::svg(reported, &rows)];
    files.iter().zip(contents).try_for_each(|(file, content)| file.write(content))?;
    print("");
    markdown.lines().for_each(print);
    print(&format!("\n{}/table.md, table.csv and table.svg are written", spec.out.display()));
    Ok(())
}
