//! `coordinator label`: the voters' fused label for every row of a data set. Nothing is trained. The voters' runs stay beside the output until that is
//! complete, so the same command resumes. Their answers are then kept as a run without steps, for `coordinator review`.

use super::answer::rows::{Row, input_columns, inputs, wide};
use super::options::RunOptions;
use super::output::Inputs;
use super::output::table::{Column, TableFile};
use super::scratch::{self, unless_stopped};
use super::voters::{Panel, VotingSetup};
use super::work_dir;
use crate::show::print;
use anyhow::{Context, ensure};
use clap::Args;
use quorum_cluster::logging::notify;
use quorum_core::config::{ClusterSection, DataSection, to_toml};
use quorum_core::text::count;
use quorum_core::{RunConfig, shell};
use quorum_labels::fusion::Fusion;
use quorum_labels::inputs::{Model, RunInputs};
use quorum_labels::known::Summary;
use quorum_labels::pool::{Labelled, pooled_and_fused, slow_note};
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::unusual::{of_choices, of_data};
use quorum_preflight::prepare::{configuration, file_of, known, labelled_run, unlabelled_data};
use quorum_store::record::voters;
use quorum_store::rundir::{LEDGER, reviewed};
use std::path::{Path, PathBuf};

/// Marks a run directory as this command's, which it may replace.
const MARK: &str = "label.lock";

#[derive(Debug, Clone, Args)]
pub struct LabelOptions {
    /// New .jsonl, .csv or .parquet file. If interrupted, the same command resumes from FILE.work. The voters' answers
    /// are kept in FILE.run, for `review`.
    #[arg(long, value_name = "FILE")]
    pub to: PathBuf,
    /// Rollout workers to start on this machine. With 0, it waits at cluster.listen for workers that you start yourself.
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub workers: u32,
}

/// A row of the input with its pseudo-label, unless it cannot be read.
struct Labelling(Row, Option<TeacherAnswer>);

impl AsRef<Row> for Labelling {
    fn as_ref(&self) -> &Row {
        &self.0
    }
}

impl Labelling {
    fn label(&self) -> Option<&str> {
        self.1.as_ref()?.answer()
    }
}

pub(super) fn label(run: &RunOptions, options: &LabelOptions) -> anyhow::Result<()> {
    let workers = options.workers;
    let (mut config, run_dir) = (settings(run, workers)?, std::path::absolute(run_of(&options.to))?);
    continue_in(&run_dir, &mut config)?;
    let folder = config.data.train.rsplit_once('#').map_or("", |(folder, _)| folder);
    let read = Inputs::of(&config).files(&run.config).files(run.choices.as_ref().map(|file| &file.path));
    let output =
        TableFile::new(&options.to, &read.files(config.teacher.voters.iter().map(|v| file_of(v))).data(folder))?;
    let config = RunOptions { workers, ..run.clone() }.fetched(config, false)?;
    let panel = Panel::of(&config, run)?;
    let data = unlabelled_data(&config)?;
    of_data(Some(&data), None).iter().chain(&of_choices(&config.data)).for_each(|note| notify(note));
    let listed = config.data.clone();
    let toml = to_toml(&config)?;
    let mut run_inputs = RunInputs::new(config, toml, data, None, Model::default());
    let (labels, notes) = known::read(&run_inputs)?;
    notes.iter().chain(&known::unused(&run_inputs)).for_each(|note| notify(note));
    run_inputs.known_labels = labels;
    let work = std::path::absolute(options.to.with_added_extension("work"))?;
    let lock = work_dir::claim(&work, "label", |_| false)?;
    let (run, setup) = (run.clone(), VotingSetup { work: work.clone(), within: work.clone(), trains: false, workers });
    let written = unless_stopped(move || labelled(&run_inputs, &panel, &run, &setup))
        .and_then(|(rows, fusion, known)| write(&output, &rows, &fusion, &listed).map(|()| (rows, fusion, known)));
    let begun = std::fs::read_dir(&work).is_ok_and(|mut all| all.any(|entry| entry.is_ok_and(|e| e.path().is_dir())));
    work_dir::release(lock, &work, written.is_err() && begun);
    let (rows, fusion, known) = written?;
    voters::lines(&fusion).into_iter().chain(known.iter().flat_map(Summary::lines)).for_each(|line| print(&line));
    let missing = rows.iter().filter(|row| row.label().is_none()).count();
    print(&format!("wrote {} to {}, {}", count(rows.len() as u64, "row"), options.to.display(), fusion.credit()));
    if missing > 0 {
        notify(&format!("{} got no label (see the column `error`)", count(missing as u64, "row")));
    }
    print(&format!("to check and correct them: coordinator review {}", shell::path(&run_of(&options.to))));
    Ok(())
}

/// The run directory beside an output.
pub(super) fn run_of(output: &Path) -> PathBuf {
    output.with_added_extension("run")
}

/// Puts the run in `dir`. If an earlier one there has been reviewed, or labels are given now, takes up its answers and decisions.
fn continue_in(dir: &Path, config: &mut RunConfig) -> anyhow::Result<()> {
    config.run.dir = dir.display().to_string();
    let (teacher, own) = (&mut config.teacher, &config.run.dir);
    let is_own = dir.join(MARK).exists();
    ensure!(
        is_own || !dir.exists() || std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none()),
        "{own} is needed for the voters' answers but holds other files; choose another --to"
    );
    if reviewed::decisions(dir)?.iter().any(|label| !label.skipped) && !teacher.known_labels.contains(own) {
        teacher.known_labels.push(own.clone());
    }
    if teacher.has_known_labels() && teacher.run.is_empty() && dir.join(LEDGER).is_file() {
        teacher.run.clone_from(own);
    }
    Ok(())
}

fn settings(run: &RunOptions, workers: u32) -> anyhow::Result<RunConfig> {
    ensure!(run.test.is_none(), "label reads --data; remove --test");
    let mut request = RunOptions { resume: None, ..run.clone() }.request();
    if request.config.is_none() && run.preset.is_none() {
        // No bundled model and data by default.
        request.set.insert(0, "data.train=".to_owned());
    }
    let mut config = configuration(&request)?;
    ensure!(config.teacher.has_voters(), "give at least one --voter, such as --voter google/siglip2-base-patch16-224");
    ensure!(!config.data.train.is_empty(), "give the questions: --data FILE, or --data FOLDER --question TEXT");
    config.data.test.clear();
    // Label every row; users can filter by the confidence column.
    config.pool.keep = 1.0;
    let (cluster, usual) = (&config.cluster, ClusterSection::default());
    if workers > 0 && (&cluster.listen, &cluster.http) == (&usual.listen, &usual.http) {
        // Use free ports, so that the command can run alongside a training run.
        config.cluster = ClusterSection { insecure: cluster.insecure, ..scratch::cluster(cluster) };
    }
    Ok(config)
}

fn labelled(
    run_inputs: &RunInputs,
    panel: &Panel,
    run: &RunOptions,
    setup: &VotingSetup,
) -> anyhow::Result<(Vec<Labelling>, Fusion, Option<Summary>)> {
    let records = Vec::from_iter(run_inputs.train().records());
    let teacher_answers = panel.consult(run_inputs, &records, run, setup)?;
    let answered = Vec::from_iter(records.iter().map(|record| record.row).zip(teacher_answers));
    slow_note(answered.len()).iter().for_each(|note| notify(note));
    let labelled = pooled_and_fused(run_inputs, &run_inputs.config, &answered)?;
    let dir = Path::new(&run_inputs.config.run.dir);
    work_dir::lock(dir, MARK).with_context(|| format!("cannot write to {}", dir.display()))?;
    labelled_run::save(run_inputs, &answered, &labelled)?;
    drop(answered);
    let Labelled { lessons: teacher_answers, fusion, known } = labelled;
    let mut teacher_answers = teacher_answers.into_iter().peekable();
    let row = |(number, row)| {
        Labelling(row, teacher_answers.next_if(|(of, _)| *of == number).map(|(_, teacher_answer)| teacher_answer))
    };
    Ok((inputs(run_inputs.train()).into_iter().map(row).collect(), fusion.context("there are no voters")?, known))
}

fn write(output: &TableFile, rows: &[Labelling], fusion: &Fusion, listed: &DataSection) -> anyhow::Result<()> {
    // Parquet needs plain column names; the number keeps them unique.
    let plain = |(v, name): (usize, &String)| {
        format!("voter{}_{}", v + 1, name.replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
    };
    let (names, credit) = (Vec::from_iter(fusion.voters.iter().enumerate().map(plain)), fusion.credit());
    let mut columns = input_columns();
    columns.push(("label", Column::text(|row: &Labelling| row.label().map(str::to_owned))));
    if !listed.choice_ids.is_empty() {
        columns.push(("label_id", Column::text(|row: &Labelling| listed.choice_id(row.label()?).cloned())));
    }
    columns.push(("confidence", Column::Real(|row| row.label().and(wide(row.1.as_ref()?.confidence())))));
    for (v, name) in names.iter().enumerate() {
        columns
            .push((name, Column::text(move |row: &Labelling| Some(row.1.as_ref()?.ballots[v].answer()?.to_owned()))));
    }
    let source = |row: &Labelling| match row.1.as_ref()?.is_by_person() {
        true => Some("a person".to_owned()),
        false => row.label().map(|_| credit.clone()),
    };
    columns.push(("source", Column::text(source)));
    let why = |row: &Labelling| {
        let ballots = row.1.iter().flat_map(|teacher_answer| teacher_answer.ballots.iter().zip(&fusion.voters));
        let errors = ballots.filter_map(|(ballot, name)| Some(format!("{name}: {}", ballot.error.as_ref()?)));
        let is_known = row.1.as_ref().and_then(|answer| answer.known.as_ref());
        let unfit =
            is_known.filter(|label| label.answer.is_none() && label.confidence > 0.0).map(|_| "no answer fits".into());
        row.0.error.clone().into_iter().chain(unfit).chain(errors).reduce(|all, error| all + "; " + &error)
    };
    columns.push(("error", Column::text(why)));
    output.write(rows, &columns)
}
