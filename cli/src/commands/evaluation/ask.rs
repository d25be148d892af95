//! `quorum ask`: one question, answered as a data set of one row.

use crate::answers::generate::generate_answers;
use crate::commands::late_check::check_queried_model;
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::scratch::{ScratchDir, make_rendered_data_section};
use crate::runs::subrun::Subruns;
use crate::show::frame::find_template_frame;
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use quorum_cluster::logging;
use quorum_core::config::DataSection;
use quorum_data::prompt::place_images;
use quorum_data::{IMAGE_PLACEHOLDER, Limits};
use quorum_store::rundir::LEDGER;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Args)]
pub struct AskOptions {
    /// The question, in quotes. A run directory before it replaces --model, and brings the run's prompt
    /// settings.
    #[arg(value_name = "QUESTION")]
    pub words: Vec<String>,
    /// An image that the question is about; may be repeated. Images come before the question, or where it says <image>.
    #[arg(long, value_name = "FILE")]
    pub image: Vec<PathBuf>,
    /// Step of the checkpoint, `last`, or `best` for the highest held-out accuracy. Default: the last good one.
    #[arg(long, value_name = "N", value_parser = crate::models::checkpoint::parse_step)]
    pub step: Option<u64>,
}

pub(crate) fn run(run: &RunOptions, options: &AskOptions) -> anyhow::Result<()> {
    ensure!(run.data.is_none(), "ask takes one question; for --data use `quorum answer`");
    let (run_dir, question) = split_arguments(&options.words, run.question.as_deref())?;
    let queried = QueriedModel::new(run, run_dir, options.step)?;
    // By default, use no bundled model, and add no suffix that the model was not trained with.
    let defaults: &[&str] = if queried.is_export() { &["data.train="] } else { &["data.train=", "data.suffix="] };
    let mut config = queried.configuration(defaults)?;
    check_queried_model(&queried, run)?;
    ensure!(
        !config.model.path.is_empty(),
        "give a model: quorum ask --model MODEL QUESTION, or quorum ask RUN_DIR QUESTION"
    );

    let scratch = ScratchDir::new("ask");
    let frame = find_template_frame(&config.data).unwrap_or_default();
    let places_images = frame.count_images() == options.image.len() && !question.contains(IMAGE_PLACEHOLDER);
    let frame = if places_images { frame } else { frame.without_images() };
    let question = format!("{}{question}{}", frame.before, frame.after);
    config.data = write_question(&config.data, &question, &options.image, &scratch.0)?;
    let config = run.fetch_inputs(config, false)?;
    let (_, config) = queried.prepare_weights(config, &scratch.0)?;
    let subruns = Subruns::new(run, None);
    let mut rows = generate_answers(&subruns, &config, 0, &scratch.0)?;

    let row = rows.pop().unwrap_or_default();
    let response = row.response.with_context(|| format!("no answer: {}", row.error.unwrap_or_default()))?;
    if row.finish_reason.as_deref() == Some("length") {
        logging::notify("the response was truncated at the token limit; --set eval.max_new_tokens=N raises it");
    }
    quorum_output::print::show(&format!("{response}\n"))
}

/// Splits the arguments into an optional run directory and the question, which may also come from `--question`.
fn split_arguments<'a>(args: &'a [String], flag: Option<&'a str>) -> anyhow::Result<(Option<&'a Path>, &'a str)> {
    let run_dir = args.first().map(Path::new).filter(|dir| dir.join(LEDGER).is_file());
    let words = if run_dir.is_some() { &args[1..] } else { args };
    let rest: Vec<&str> = words.iter().map(String::as_str).chain(flag).collect();
    match rest[..] {
        [question] if !question.trim().is_empty() => Ok((run_dir, question)),
        [] | [_] => bail!("give a question: quorum ask --model MODEL --image FILE \"What is this?\""),
        [first, _] if run_dir.is_none() => {
            bail!(
                "`{first}` is not a run directory; give one question, in quotes, a model with --model and each image \
                 with --image"
            )
        }
        _ => bail!("give one question, in quotes, and each image with its own --image"),
    }
}

/// Writes the question and its images into `dir`, and returns the settings that read them.
fn write_question(given: &DataSection, question: &str, images: &[PathBuf], dir: &Path) -> anyhow::Result<DataSection> {
    let question =
        place_images(question, images.len(), given.image_placement).map_err(|fault| anyhow!(fault.reason))?;
    let unwritable = || format!("cannot write to {}; TMPDIR names another place", dir.display());
    fs::create_dir_all(dir).with_context(unwritable)?;

    let names: Vec<String> = (1..=images.len()).map(|n| format!("image-{n}")).collect();
    for (path, name) in images.iter().zip(&names) {
        let bytes = read_image(path, &Limits::from(given)).with_context(|| format!("--image {}", path.display()))?;
        fs::write(dir.join(name), bytes).with_context(unwritable)?;
    }

    let file = dir.join("question.jsonl");
    let row = serde_json::json!({"problem": question, "images": names});
    fs::write(&file, format!("{row}\n")).with_context(unwritable)?;
    // A schema would replace the question.
    Ok(DataSection {
        schema: String::new(),
        locale: String::new(),
        split_pages: false,
        ..make_rendered_data_section(given, &file, !images.is_empty())
    })
}

/// Reads an image file and checks that it decodes. A document is checked when its pages are drawn.
fn read_image(path: &Path, limits: &Limits) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limits.max_bytes.saturating_add(1)).read_to_end(&mut bytes)?;
    if quorum_data::pages::DocumentFormat::detect(&bytes).is_none() {
        quorum_data::decode(&bytes, limits)?;
    }
    Ok(bytes)
}
