//! `quorum data show`: rows as the model will get them, read by the same functions as in a run.

use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::answer::Label;
use quorum_core::config::ObjectiveKind;
use quorum_core::text::count;
use quorum_data::dataset::fold_column_name;
use quorum_data::schema::Schema;
use quorum_data::{Dataset, Record};
use quorum_hub::{self as hub, Part};
use quorum_model::{Checkpoint, Processor};
use quorum_output::print::show;
use quorum_preflight::prepare::fit::fit_positions;
use quorum_preflight::prepare::held_out;
use quorum_preflight::prepare::lengths::{Followed, Ruler};
use quorum_preflight::prepare::pixels::{PromptSet, fit_pixels};
use quorum_preflight::prepare::prompts::fit_suffix;
use quorum_preflight::prepare::responses::fit_to_responses;
use quorum_preflight::prepare::unusual::{describe_choices, describe_data};
use quorum_preflight::prepare::{test_data, training_data};
use quorum_store::record::images;
use serde::Serialize;
use std::path::Path;

/// Maximum number of skipped rows listed, unless `--limit` is higher.
const MAX_SKIPPED_LISTED: usize = 20;

#[derive(Debug, Clone, Subcommand)]
pub enum DataCommand {
    /// Show rows as the model will get them, the columns used, and the rows skipped.
    Show(ShowOptions),
}

#[derive(Debug, Clone, Args)]
pub struct ShowOptions {
    /// Number of rows to show; 0 = all.
    #[arg(long, default_value_t = 5, value_name = "N")]
    pub limit: usize,
    /// Print one JSON object per row, and notes on stderr.
    #[arg(long)]
    pub json: bool,
}

#[derive(Serialize)]
struct ShownRow<'a> {
    /// `train` or `test`.
    set: &'a str,
    row: u64,
    id: Option<&'a str>,
    question: &'a str,
    system: Option<&'a str>,
    prompt: String,
    prompt_tokens: usize,
    /// Names, or the hash of an image that has none.
    images: Vec<String>,
    choices: &'a [String],
    labels: Vec<String>,
    response: Option<&'a str>,
}

pub(crate) fn run(run: &RunOptions, DataCommand::Show(options): &DataCommand) -> anyhow::Result<()> {
    let config = load_config(run)?;
    let mut processor = Checkpoint::open(Path::new(&config.model.path))?.configured(&config)?.processor;
    let (mut config, _) = fit_positions(config, processor.max_positions());
    let mut train = None;
    if !config.data.train.is_empty() {
        train = Some(training_data(&config)?.into_input_rows());
    }
    let mut test = None;
    let mut notes = Vec::from_iter(held_out::fit_test(&mut config));
    if !config.data.test.is_empty() && notes.is_empty() {
        test = Some(test_data(&config)?);
    }
    if let Some(train) = &mut train
        && !config.data.train_labels.is_empty()
        && !config.rewards_by_labels()
    {
        train.attach_labels(Path::new(&config.data.train_labels)).context("data.train_labels")?;
    }

    let limit = if options.limit == 0 { usize::MAX } else { options.limit };
    let schema = Schema::from_section(&config.data);
    notes.extend(train.as_ref().and_then(|train| fit_suffix(&run.request(), &mut config, train)));
    if let Some(train) = &train {
        notes.extend(fit_to_responses(&run.request(), &mut config, train, &mut test, &mut processor)?);
    }
    let prompts = PromptSet::list(&config, train.as_ref(), test.as_ref());
    let fitted = fit_pixels(&mut config, &mut processor, &prompts);
    notes.extend(fitted.note);
    let sets = [("train", &mut train, Followed::for_training(&config)), ("test", &mut test, Followed::Evaluated)];
    for (set, data, followed) in sets {
        let Some(data) = data else { continue };
        Ruler::new(&config, &processor).narrow_unless(data, followed, |_| fitted.do_all_fit);
        for record in data.records().iter().take(limit) {
            let row = ShownRow::new(set, record, data.path(), &config, &processor)?;
            let text = if options.json { serde_json::to_string(&row)? } else { row.to_text() };
            show(&(text + "\n"))?;
        }
        notes.extend(summarize(data, limit, schema.as_ref().filter(|_| set == "test")));
    }

    notes.extend(describe_data(train.as_ref(), test.as_ref()));
    notes.extend(describe_choices(&config.data));
    if options.json {
        notify(&notes.join("\n"));
    } else {
        show(&(notes.join("\n") + "\n"))?;
    }

    for data in train.iter().chain(&test) {
        ensure!(!data.is_empty(), "{}: no row can be used", data.path().display());
    }
    Ok(())
}

/// Loads the configuration with only the data sets to show, and downloads what is needed to render their prompts.
fn load_config(run: &RunOptions) -> anyhow::Result<RunConfig> {
    let model = QueriedModel::new(run, None, None)?;
    let mut config = model.configuration(&[])?;
    if model.is_run() && run.model.is_some() && run.recipe.is_none() && config.learns_responses() {
        // `train` would go on from that run by GRPO.
        config.objective.kind = ObjectiveKind::Grpo;
    }
    ensure!(!config.model.path.is_empty(), "give the model whose prompts to show: --model MODEL");
    match (&run.data, &run.test) {
        (None, Some(_)) => config.data.train.clear(),
        (_, None) if !config.data.train.is_empty() => config.data.test.clear(),
        _ => ensure!(!config.data.test.is_empty(), "give the data: --data PATH, or --test PATH"),
    }
    Ok(hub::fetched(config, Part::Shapes)?)
}

impl<'a> ShownRow<'a> {
    fn new(
        set: &'a str,
        record: &'a Record,
        root: &Path,
        config: &RunConfig,
        processor: &Processor,
    ) -> anyhow::Result<Self> {
        let system = record.system.as_deref();
        let text = quorum_data::prompt(&record.question, &config.data.suffix);
        let mut image_names = Vec::new();
        for (name, image) in images::names(record, root).into_iter().zip(&record.images) {
            let name = name.or_else(|| image.original().path.clone());
            image_names.push(name.unwrap_or_else(|| format!("embedded:{:.16}", image.hash())));
        }

        let is_learned = config.learns_responses() && record.response.is_some() && set == "train";
        let followed = if is_learned { Followed::Given } else { Followed::Evaluated };
        Ok(Self {
            set,
            row: record.row,
            id: record.id.as_deref(),
            question: &record.question,
            system,
            prompt: processor.render_turns(followed.make_turns(record, &text), record.images.len())?,
            prompt_tokens: Ruler::new(config, processor).length(record, followed)?.prompt.tokens,
            images: image_names,
            choices: &record.choices,
            labels: record.answer.as_deref().map(Label::answers).unwrap_or_default(),
            response: record.response.as_deref(),
        })
    }

    fn to_text(&self) -> String {
        let quote_lines = |text: &str| text.lines().flat_map(|line| ["  | ", line, "\n"]).collect::<String>();
        let id = self.id.map(|id| format!(", id {id}")).unwrap_or_default();
        let response = self.response.map(|text| format!("  response:\n{}", quote_lines(text))).unwrap_or_default();
        format!(
            "{} row {}{id}: {}\n{}  images: {}\n  labels: {}\n{response}",
            self.set,
            self.row,
            count(self.prompt_tokens as u64, "token"),
            quote_lines(&self.prompt),
            join_or_none(self.images.iter().cloned()),
            join_or_none(self.labels.iter().map(|label| format!("\"{label}\""))),
        )
    }
}

/// The number of rows, the use of each column, and the rows that were skipped. The data has labels for the fields of
/// `graded`.
fn summarize(data: &Dataset, limit: usize, graded: Option<&Schema>) -> Vec<String> {
    let rows = count(data.len() as u64, "usable row");
    let skipped = data.skipped();
    let mut lines = vec![format!("{}: {rows}", data.path().display())];
    if !data.columns().is_empty() {
        let is_field = |name: &str| graded.is_some_and(|schema| is_field_column(schema, name));
        let roles = data
            .columns()
            .iter()
            .map(|column| (&column.name, column.role.or(is_field(&column.name).then_some("field"))));
        let used = roles.clone().filter_map(|(name, role)| Some(format!("{name} ({})", role?)));
        let ignored = roles.filter(|(_, role)| role.is_none()).map(|(name, _)| name.clone());
        lines.push(format!("columns used: {}", join_or_none(used)));
        lines.push(format!("columns ignored: {}", join_or_none(ignored)));
    }

    let skipped_limit = limit.max(MAX_SKIPPED_LISTED);
    for row in skipped.iter().take(skipped_limit) {
        lines.push(format!("skipped {}", data.describe_row(row.row, &row.reason)));
    }
    if data.len() > limit || skipped.len() > skipped_limit {
        lines.push("--limit 0 shows all rows".to_owned());
    }
    lines
}

/// Case and spacing do not count.
fn is_field_column(schema: &Schema, column: &str) -> bool {
    let mut names = schema.fields.iter().flat_map(|field| [&field.name, field.top_key()]);
    names.any(|name| fold_column_name(name) == fold_column_name(column))
}

fn join_or_none(items: impl Iterator<Item = String>) -> String {
    items.reduce(|all, item| all + ", " + &item).unwrap_or_else(|| "none".to_owned())
}
