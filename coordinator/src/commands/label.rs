//! `coordinator label`: the voters' fused label for every row of a data set. Nothing is trained. The voters' runs stay beside the output until that is
//! complete, so the same command resumes.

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
use quorum_core::RunConfig;
use quorum_core::config::{ClusterSection, DataSection};
use quorum_core::text::count;
use quorum_labels::fusion::Fusion;
use quorum_labels::inputs::{Model, RunInputs};
use quorum_labels::pool::{Labelled, pooled_and_fused};
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::unusual::{of_choices, of_data};
use quorum_preflight::prepare::{configuration, file_of, unlabelled_data};
use quorum_store::record::voters;
use std::path::PathBuf;

#[derive(Debug, Clone, Args)]
pub struct LabelOptions {
    /// New .jsonl, .csv or .parquet file. If interrupted, the same command resumes from FILE.work.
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
    let config = settings(run, workers)?;
    let folder = config.data.train.rsplit_once('#').map_or("", |(folder, _)| folder);
    let read = Inputs::of(&config).files(&run.config).files(run.choices.as_ref().map(|file| &file.path));
    let output =
        TableFile::new(&options.to, &read.files(config.teacher.voters.iter().map(|v| file_of(v))).data(folder))?;
    let config = RunOptions { workers, ..run.clone() }.fetched(config, false)?;
    let panel = Panel::of(&config, run)?;
    let data = unlabelled_data(&config)?;
    of_data(Some(&data), None).iter().chain(&of_choices(&config.data)).for_each(|note| notify(note));
    let listed = config.data.clone();
    let run_inputs = RunInputs::new(config, String::new(), data, None, Model::default());
    let work = std::path::absolute(options.to.with_added_extension("work"))?;
    let lock = work_dir::claim(&work, "label", |_| false)?;
    let (run, setup) = (run.clone(), VotingSetup { work: work.clone(), within: work.clone(), trains: false, workers });
    let written = unless_stopped(move || labelled(&run_inputs, &panel, &run, &setup))
        .and_then(|(rows, fusion)| write(&output, &rows, &fusion, &listed).map(|()| (rows, fusion)));
    let begun = std::fs::read_dir(&work).is_ok_and(|mut all| all.any(|entry| entry.is_ok_and(|e| e.path().is_dir())));
    work_dir::release(lock, &work, written.is_err() && begun);
    let (rows, fusion) = written?;
    voters::lines(&fusion).iter().for_each(|line| print(line));
    let missing = rows.iter().filter(|row| row.label().is_none()).count();
    print(&format!("wrote {} to {}, {}", count(rows.len() as u64, "row"), options.to.display(), fusion.credit()));
    if missing > 0 {
        notify(&format!("{} got no label (see the column `error`)", count(missing as u64, "row")));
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
) -> anyhow::Result<(Vec<Labelling>, Fusion)> {
    let records = Vec::from_iter(run_inputs.train().records());
    let teacher_answers = panel.consult(run_inputs, &records, run, setup)?;
    let answered = Vec::from_iter(records.iter().map(|record| record.row).zip(teacher_answers));
    let Labelled { lessons: teacher_answers, fusion } = pooled_and_fused(run_inputs, &run_inputs.config, &answered)?;
    drop(answered);
    let mut teacher_answers = teacher_answers.into_iter().peekable();
    let row = |(number, row)| {
        Labelling(row, teacher_answers.next_if(|(of, _)| *of == number).map(|(_, teacher_answer)| teacher_answer))
    };
    Ok((inputs(run_inputs.train()).into_iter().map(row).collect(), fusion.context("there are no voters")?))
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
    columns.push(("source", Column::text(|row: &Labelling| row.label().map(|_| credit.clone()))));
    let why = |row: &Labelling| {
        let ballots = row.1.iter().flat_map(|teacher_answer| teacher_answer.ballots.iter().zip(&fusion.voters));
        let errors = ballots.filter_map(|(ballot, name)| Some(format!("{name}: {}", ballot.error.as_ref()?)));
        row.0.error.clone().into_iter().chain(errors).reduce(|all, error| all + "; " + &error)
    };
    columns.push(("error", Column::text(why)));
    output.write(rows, &columns)
}
