//! `quorum label`: the voters' fused label for every row of a data set. Nothing is trained. The voters' runs stay
//! beside the output until that is complete, so the same command resumes. Their answers are then kept as a run without
//! steps, for `quorum review`.

use crate::labelling::by_field::{SpilledLabels, estimate_cell_bytes};
use crate::labelling::destination::{Destination, check_workbook};
use crate::labelling::fingerprint;
use crate::labelling::repeated::EarlierOutput;
use crate::labelling::run_dir::MARKER_FILE;
use crate::labelling::update::load_revisions;
use crate::options::RunOptions;
use crate::runs::runtime::run_interruptibly;
use crate::runs::{join_lines, scratch, work_dir};
use crate::show::{Style, print, stages};
use crate::voters::setup::VotingSetup;
use crate::voters::voting::{Voters, list_stages};
use anyhow::{Context, ensure};
use clap::Args;
use quorum_cluster::logging::notify;
use quorum_core::config::{ClusterSection, to_toml};
use quorum_core::{RunConfig, shell};
use quorum_data::{DataError, Dataset};
use quorum_output::Inputs;
use quorum_preflight::prepare::labels_file::run_beside;
use quorum_preflight::prepare::unusual::{describe_choices, describe_data};
use quorum_preflight::prepare::{PrepareError, check_skipped, configuration, file_of, known, open_unlabelled, schema};
use quorum_store::ledger::Write;
use quorum_store::record::voters;
use quorum_votes::inputs::{Model, RunInputs};
use quorum_votes::pool::{Labelled, slow_note};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A contrastive model never reads the question, so the data needs none if only such models vote.
const UNREAD_QUESTION: &str = "What is this?";

#[derive(Debug, Clone, Args)]
pub struct LabelOptions {
    /// A folder of images, or any other data. The same as --data.
    #[arg(value_name = "IMAGES")]
    pub images: Option<PathBuf>,
    /// A new table (.csv, .xlsx, .jsonl or .parquet), tasks for Label Studio (.json), or a folder to sort copies of the
    /// images into. The voters' answers and your review are kept in FILE.run.
    #[arg(long, value_name = "FILE")]
    pub to: PathBuf,
    /// Put symbolic links into class folders instead of copies.
    #[arg(long)]
    pub links: bool,
    /// With --schema, add a column for each field with the value that came second. Other outputs always have one.
    #[arg(long)]
    pub runner_up: bool,
    /// Print the result and all labels as JSON.
    #[arg(long)]
    pub json: bool,
    /// Rollout workers to start on this machine. With 0, it waits for workers that you start yourself.
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub workers: u32,
}

/// A labelling whose inputs have been checked.
struct LabelJob {
    inputs: RunInputs,
    voters: Voters,
    setup: VotingSetup,
    /// The files that the output must not replace.
    protected: Inputs,
    earlier: Option<EarlierOutput>,
    /// What the run's ledger stores besides the answers.
    writes: Vec<Write>,
}

/// What a finished labelling has to say.
struct LabelReport {
    rows: u64,
    unlabelled: u64,
    /// The lines of the output, if they are to be printed.
    labels: Option<Vec<Value>>,
    /// Sentences for a person.
    summary: Vec<String>,
}

pub(crate) fn run(run: &RunOptions, options: &LabelOptions) -> anyhow::Result<()> {
    let job = LabelJob::prepare(run, options)?;
    stages::plan(list_stages(&job.inputs.config));
    let work = job.setup.work.clone();
    let lock = work_dir::claim(&work, "label", |_| false)?;
    join_lines::announce_early(&job.inputs.config, &join_lines::identify_work(&work)?, None, run)?;
    let own_options = options.clone();
    let report = run_interruptibly(move || job.run(&own_options));

    // After a failure, whatever the voters have begun is kept, so that the same command resumes.
    let keeps_work = report.is_err() && has_subdirectory(&work);
    work_dir::release(lock, &work, keeps_work);
    report?.show(options, run.progress.resolved())
}

fn has_subdirectory(dir: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(dir) else { return false };
    entries.flatten().any(|entry| entry.path().is_dir())
}

impl LabelReport {
    fn show(self, options: &LabelOptions, style: Style) -> anyhow::Result<()> {
        let run_dir = run_beside(&options.to);
        if !options.json && style != Style::Json {
            for line in &self.summary {
                print(line);
            }
            print(&format!("to check and correct them: quorum review {}", shell::path(&options.to)));
            return Ok(());
        }

        for line in &self.summary {
            notify(line);
        }
        let mut result = json!({
            "event": "labelled",
            "to": options.to.to_string_lossy(),
            "run_dir": run_dir.to_string_lossy(),
            "rows": self.rows,
            "unlabelled": self.unlabelled,
        });
        if let Some(labels) = self.labels {
            result["labels"] = labels.into();
        }
        quorum_output::print::show(&format!("{result}\n"))
    }
}

impl LabelJob {
    fn prepare(run: &RunOptions, options: &LabelOptions) -> anyhow::Result<Self> {
        let run = RunOptions { workers: options.workers, ..run.clone() };

        let work = std::path::absolute(options.to.with_added_extension("work"))?;
        let mut config = build_config(&run, options)?;
        let mut earlier = None;
        if run.go_on {
            earlier = EarlierOutput::open(&options.to, run.data.as_deref(), &config.data.schema)
                .with_context(|| format!("--to {} is left as it is", shell::path(&options.to)))?;
        }
        set_run_dir(&std::path::absolute(run_beside(&options.to))?, earlier.is_some(), &mut config)?;
        let protected = list_protected_inputs(&run, &config);
        let open_output = || Destination::new(&options.to, &protected, &config.data, options.links);
        let new_output = earlier.is_none().then(open_output).transpose()?;

        let mut config = run.fetch_inputs(config, false)?;
        let voters = Voters::open(&config, &run)?;
        if voters.use_servers() {
            config = run.adapt_to_servers(config, "teacher")?;
        } else if run.has_fixed_servers() {
            notify(
                "warning: --engine-url has no effect without --model; name a server that votes as --voter URL#MODEL, \
                 or use --device auto, which starts a server for each VLM",
            );
        } else if run.serves_any_model() {
            notify("note: only VLMs run on servers, so these voters use no GPU");
        }
        config.data.render_on_demand |= voters.has_file();
        let data = read_data(&mut config, &voters)?;
        check_skipped("data.train", &config, &data)?;
        let data_notes = describe_data(Some(&data), None);
        let choice_notes = describe_choices(&config.data);
        for note in data_notes.iter().chain(&choice_notes) {
            notify(note);
        }

        let toml = to_toml(&config)?;
        let mut inputs = RunInputs::new(config, toml, data, None, Model::default());
        match new_output {
            Some(output) => output.check(&inputs)?,
            None => check_workbook(&options.to, &inputs)?,
        }
        let attached = known::attach(&mut inputs)?;
        for note in &attached.notes {
            notify(note);
        }

        let setup = VotingSetup { parent_dir: work.clone(), work, trains: false, options: run };
        Ok(Self { inputs, voters, setup, protected, earlier, writes: attached.writes })
    }

    /// Asks the voters, and stores the run and the output. An output that has the same lines already is not written.
    fn run(self, options: &LabelOptions) -> anyhow::Result<LabelReport> {
        let inputs = &self.inputs;
        let votes = self.voters.collect_votes(inputs, &Vec::from_iter(inputs.train().records()), &self.setup)?;
        if let Some(note) = slow_note(inputs.train().len()).filter(|_| !self.voters.are_files()) {
            notify(&note);
        }
        let labels = SpilledLabels::compute(inputs, votes, &self.setup.work)?;

        let dir = Path::new(&inputs.config.run.dir);
        work_dir::lock(dir, MARKER_FILE).with_context(|| format!("cannot write to {}", dir.display()))?;
        let mut revisions = load_revisions(dir, inputs)?;
        let draft = labels.draft_run(self.writes)?;
        let table = labels.make_table(options.runner_up)?;
        table.record_in(&mut revisions);

        self.earlier.as_ref().map_or(Ok(()), EarlierOutput::check_unchanged)?;
        let outdated =
            self.earlier.as_ref().filter(|earlier| !earlier.is_up_to_date(&table, &inputs.config.data, options.links));
        let publish = || {
            if self.earlier.is_some() && outdated.is_none() {
                revisions.publish(dir, || draft.commit())?;
                return Ok(format!("{} is up to date", options.to.display()));
            }
            let output = Destination::new(&options.to, &self.protected, &inputs.config.data, options.links)?;
            output.check(inputs)?;
            revisions.publish(dir, || {
                draft.commit()?;
                fingerprint::record(&options.to, || output.write(inputs, &table))
            })?;
            Ok(output.describe(inputs, &table, &options.to))
        };
        let written = match outdated {
            Some(earlier) => earlier.on_disk.replace(inputs.train().schema(), publish, notify)?,
            None => publish()?,
        };

        let mut summary = summarize_labelling(&labels.labelled);
        summary.push(written);
        let labels = options.json.then(|| table.to_nested_objects());
        Ok(LabelReport { rows: table.count(), unlabelled: table.count_unlabelled(), labels, summary })
    }
}

/// The files and folders that the command reads, and that its output must therefore not replace.
fn list_protected_inputs(run: &RunOptions, config: &RunConfig) -> Inputs {
    let choices_file = run.choices.as_ref().map(|file| &file.path);
    let voter_files = config.teacher.voters.iter().map(|voter| file_of(voter));
    let data_folder = config.data.train.rsplit_once('#').map_or("", |(folder, _)| folder);
    Inputs::from_config(config)
        .files(&run.config)
        .files(choices_file)
        .files(&run.schema)
        .files(voter_files)
        .data(data_folder)
}

fn summarize_labelling(labelled: &Labelled) -> Vec<String> {
    let mut summary = Vec::from_iter(labelled.fusion.iter().flat_map(voters::list_warnings));
    summary.extend(labelled.notes.iter().cloned());
    if let Some(known) = &labelled.known {
        summary.extend(known.lines());
    }
    summary.extend(labelled.fusion.iter().flat_map(voters::format_table));
    summary
}

/// Reads the data, with a stand-in question if it has none and no voter would read one.
fn read_data(config: &mut RunConfig, voters: &Voters) -> Result<Dataset, PrepareError> {
    let cell_bytes = estimate_cell_bytes(config, voters.are_files());
    let data = open_unlabelled(config, cell_bytes);
    if let Err(PrepareError::Data { source, .. }) = &data
        && lacks_questions(source)
        && (voters.is_contrastive() || voters.are_files())
    {
        config.data.template = UNREAD_QUESTION.into();
        return open_unlabelled(config, cell_bytes);
    }
    data
}

fn lacks_questions(error: &DataError) -> bool {
    match error {
        DataError::NoQuestions { .. } => true,
        DataError::MissingColumn { is_question_last, .. } => *is_question_last,
        _ => false,
    }
}

/// Puts the run in `dir`, and has it take up a person's labels from any earlier run there. An output that
/// `is_continued` also keeps those of the tables that are not given again.
fn set_run_dir(dir: &Path, is_continued: bool, config: &mut RunConfig) -> anyhow::Result<()> {
    config.run.dir = dir.display().to_string();
    let is_free = !dir.exists() || std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none());
    ensure!(
        is_free || dir.join(MARKER_FILE).exists(),
        "{} is needed for the voters' answers but holds other files; choose another --to",
        dir.display()
    );

    let sources = &mut config.teacher.known_labels;
    if let Some(kept) = known::find_labels_to_keep(dir, |table| !is_continued || sources.contains(table))?
        && !sources.iter().any(|source| Path::new(source) == kept)
    {
        sources.push(kept.display().to_string());
    }
    Ok(())
}

fn build_config(run: &RunOptions, options: &LabelOptions) -> anyhow::Result<RunConfig> {
    ensure!(run.test.is_none(), "label reads --data; remove --test");
    let mut request = RunOptions { resume: None, ..run.clone() }.request_for_voters();
    if request.config.is_none() && run.preset.is_none() {
        // No bundled model and data by default.
        request.set.insert(0, "data.train=".to_owned());
    }

    let mut config = configuration(&request)?;
    ensure!(config.teacher.has_voters(), "give at least one --voter, such as --voter google/siglip2-base-patch16-224");
    ensure!(!config.data.train.is_empty(), "name the images or the data, as in `quorum label photos` or --data FILE");
    schema::check(&config)?;
    config.data.test.clear();
    config.replay = Default::default();
    // Label every row; users can filter by the confidence column.
    config.pool.keep = 1.0;

    let cluster = &config.cluster;
    let defaults = ClusterSection::default();
    let has_default_addresses = cluster.listen == defaults.listen && cluster.http == defaults.http;
    if options.workers > 0 && has_default_addresses && !cluster.uses_secrets() {
        // Use free ports, so that the command can run alongside a training run.
        config.cluster = ClusterSection { insecure: cluster.insecure, ..scratch::make_loopback_cluster(cluster) };
    }
    Ok(config)
}
