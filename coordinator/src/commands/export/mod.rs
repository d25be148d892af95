//! `quorum export`: verifies a checkpoint against the ledger and writes it as a model directory with a model card.

mod gguf;
mod prompt;

use crate::show::card::fields::schema_files;
use crate::show::card::{Facts, card, rounding};
use crate::show::print;
use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};
use quorum_core::config::RunConfig;
use quorum_core::health::rollback::Rollbacks;
use quorum_core::text::count;
use quorum_labels::forgetting::Level;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_model::rounding::retained_in_bf16;
use quorum_model::{Checkpoint, Partition, SaveDtype, SaveOptions, StoredWeights};
use quorum_preflight::prepare::{MODEL_AS_GIVEN, hash_model};
use quorum_store::ledger::{CheckpointRow, History, recover, supervised_per_step};
use quorum_store::record::skipped::{self, Skipped};
use quorum_store::rundir::checkpoints::{ADAPTER, MODEL, SHARDS};
use quorum_store::rundir::compared::Comparisons;
use quorum_store::rundir::forgetting::find_forgetting;
use std::path::{Path, PathBuf};

/// Parameters of a model that takes seconds to write.
const SLOW_TO_WRITE: usize = 50_000_000;

/// Number format of written weights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Dtype {
    /// Half the size of f32.
    #[default]
    Bf16,
    /// Exact.
    F32,
    /// For GGUF: the size of bf16, with eight times its precision.
    F16,
    /// For GGUF: a quarter of the size of f32.
    #[value(name = "q8_0")]
    Q8_0,
}

impl Dtype {
    /// Whether a Hugging Face checkpoint can have it.
    pub(super) fn check_for_transformers(self) -> anyhow::Result<()> {
        ensure!(
            matches!(self, Self::Bf16 | Self::F32),
            "--dtype f16 and q8_0 are for `export --format gguf`; give bf16 or f32"
        );
        Ok(())
    }
}

/// The kind of files that an export has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A Hugging Face checkpoint, for transformers and vLLM.
    #[default]
    Hf,
    /// For llama.cpp and Ollama.
    Gguf,
}

impl From<Dtype> for quorum_model::SaveDtype {
    fn from(dtype: Dtype) -> Self {
        match dtype {
            Dtype::Bf16 => Self::Bf16,
            Dtype::F32 | Dtype::F16 | Dtype::Q8_0 => Self::F32,
        }
    }
}

/// `5GB`, `500MB`, `1000000`: powers of 1000, as the Python ecosystem counts them.
pub(super) fn size(text: &str) -> Result<usize, String> {
    let text = text.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let factor = match unit.trim().to_ascii_uppercase().as_str() {
        "" | "B" => 1,
        "KB" => 1_000,
        "MB" => 1_000_000,
        "GB" => 1_000_000_000,
        _ => return Err("give bytes, or a number with KB, MB or GB".into()),
    };
    let bytes = number.parse::<usize>().ok().and_then(|n| n.checked_mul(factor)).filter(|n| *n > 0);
    bytes.ok_or_else(|| "give a number above 0, e.g. 5GB".into())
}

#[derive(Debug, Clone, Args)]
pub struct ExportOptions {
    /// Run directory of `train`, or an output of `label`.
    #[arg(value_name = "RUN")]
    pub run_dir: PathBuf,
    /// New directory for the model. Labels go into class folders there, or into a table (.csv, .xlsx, .jsonl or
    /// .parquet) or tasks for Label Studio (.json).
    #[arg(long, value_name = "PATH")]
    pub to: PathBuf,
    /// Put symbolic links into class folders instead of copies.
    #[arg(long)]
    pub links: bool,
    /// Path of the labelled images, if they have moved.
    #[arg(long, value_name = "PATH")]
    pub data: Option<PathBuf>,
    /// hf is for transformers and vLLM, and gguf for llama.cpp and Ollama.
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
    /// llama.cpp's convert_hf_to_gguf.py, or its folder.
    /// Default: the one on the PATH, beside llama-server, or in ./llama.cpp or ~/llama.cpp.
    #[arg(long, value_name = "PATH")]
    pub converter: Option<PathBuf>,
    /// Number format of the weights; f16 and q8_0 are for gguf, whose default is f16.
    #[arg(long, value_enum, default_value_t, default_value_if("format", "gguf", "f16"))]
    pub dtype: Dtype,
    /// Step of the checkpoint. Default: the newest.
    #[arg(long, value_name = "N")]
    pub step: Option<u64>,
    /// Write only the LoRA adapters, in PEFT format, instead of the merged model.
    #[arg(long)]
    pub adapter: bool,
    /// Maximum size of a weights file, in bytes, KB, MB or GB.
    #[arg(long, default_value = "5GB", value_parser = size, value_name = "SIZE")]
    pub max_shard_size: usize,
}

pub(super) fn export(options: &ExportOptions) -> anyhow::Result<()> {
    if let Some(dir) = super::label::find_labelling(&options.run_dir) {
        let wants_model =
            options.adapter || options.step.is_some() || options.format != Format::Hf || options.dtype != Dtype::Bf16;
        ensure!(!wants_model, "{} has labels but no model; `quorum train` makes one", options.run_dir.display());
        return super::label::export_labels(&dir, options.data.as_deref(), &options.to, options.links);
    }
    ensure!(!options.links, "--links is for an output of `quorum label`; a model is always copied");
    if options.data.is_some() {
        quorum_cluster::logging::notify("warning: --data has no effect on the export of a model");
    }
    if options.format == Format::Gguf {
        return gguf::export(options);
    }
    options.dtype.check_for_transformers()?;
    ensure!(options.converter.is_none(), "--converter is for --format gguf; give both, or neither");
    print(&write(options, Audience::User)?);
    Ok(())
}

/// The consumer of an exported model directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// The files have the run's image, prompt and generation settings.
    User,
    /// Like `User`, but the tensors have the names that llama.cpp's converter looks for.
    Converter,
    /// The files have the base model's settings, so that `--set` can still change them.
    Server,
    /// Like `Server`, but the vision tower is left unchanged, so that its feature cache stays valid.
    OwnEngine,
}

/// Writes the model directory and returns a one-line summary.
pub(super) fn write(options: &ExportOptions, audience: Audience) -> anyhow::Result<String> {
    let Written { facts, from, .. } = written(options, audience)?;
    Ok(format!(
        "exported {} from {} to {} (weights_sha256 {}); README.md there is its model card",
        count(facts.steps, "step"),
        from.display(),
        options.to.display(),
        facts.weights_sha256
    ))
}

/// What an export holds, and the checkpoint that it is from.
struct Written {
    facts: Facts,
    config: RunConfig,
    from: PathBuf,
}

fn written(options: &ExportOptions, audience: Audience) -> anyhow::Result<Written> {
    let run = &options.run_dir;
    let as_trained = matches!(audience, Audience::User | Audience::Converter);
    let (history, config) = super::at_rest::opened(run)?;
    let (row, dir) = choose(run, &history.checkpoints(), options.step)?;
    let to = quorum_output::directory(&options.to).context("--to")?;
    let mut checkpoint = Checkpoint::open(Path::new(&config.model.path)).context("model.path of the run")?;
    // Frozen weights come from the base model, so a changed base would give a different model from the one evaluated.
    check_base(run, &history, &config.model.path, &checkpoint, "export")?;
    if checkpoint.layout.total() > SLOW_TO_WRITE && !options.adapter {
        quorum_cluster::logging::notify(&format!("writing the model of step {} …", row.steps));
    }
    let parts = Partition::of(&checkpoint.config, &checkpoint.layout, &config.train)?;
    let weights = weights(&history, &config, &row, &dir, &parts)?;
    let dtype: SaveDtype = if options.adapter { SaveDtype::F32 } else { options.dtype.into() };
    let mut facts = Facts { adapter: options.adapter, ..facts(run, &history, &row, &config, &checkpoint, dtype)? };
    if as_trained {
        // This reads every pseudo-label, and only a user reads the card.
        facts.pool_steps = config.pools().then(|| pool_steps(&history)).flatten();
        checkpoint = checkpoint.configured(&config)?.with_greedy_decoding(config.eval_tokens())?;
    }
    if options.adapter {
        let files = checkpoint.configured_files()?;
        // With a config.json, the directory would pass for a whole model.
        let processor = files.iter().filter(|(name, _)| *name != "config.json");
        let texts = processor.map(|(name, bytes)| (name.as_str(), String::from_utf8_lossy(bytes).into_owned()));
        let extra: Vec<_> = texts.chain([("README.md", card(&config, &facts))]).chain(schema_files(&config)).collect();
        let base = quorum_hub::named(&config.model.path).or_else(|| history.meta.get(MODEL_AS_GIVEN).cloned());
        let base = base.as_ref().unwrap_or(&config.model.path);
        quorum_model::save_adapter(&to, &checkpoint, &parts, &weights, base, &extra)?;
    } else {
        let (mut checkpoint, whole) = match audience {
            Audience::OwnEngine => quorum_model::adapter::merged_but_projector(checkpoint, &parts, &weights)?,
            _ => quorum_model::merged(&checkpoint, &parts, &weights).map(|whole| (checkpoint, whole))?,
        };
        facts.update_kept = (dtype == SaveDtype::Bf16).then(|| retained_in_bf16(&checkpoint, &whole)).transpose()?;
        if audience == Audience::Converter {
            checkpoint.layout = gguf::source::rename_tensors(&checkpoint).into();
        }
        let extra = [vec![("README.md", card(&config, &facts))], schema_files(&config)].concat();
        checkpoint.save_with(&to, &whole, &SaveOptions { dtype, shard_bytes: options.max_shard_size, extra })?;
    }
    if let Some(worse) = facts.worse().filter(|_| as_trained) {
        quorum_cluster::logging::notify(&format!("warning: this model was measured as worse: {}", worse.in_brief()));
    }
    if let Some(result) = facts.forgetting.as_ref().filter(|result| as_trained && result.level == Level::Warning) {
        quorum_cluster::logging::notify(&format!("other questions: {}", result.line));
    }
    if let Some(loss) = rounding(&config, &facts) {
        quorum_cluster::logging::notify(&format!("warning: {loss}"));
    }
    Ok(Written { facts, config, from: dir })
}

/// Fails if the start model (`checkpoint`, at `path`) has changed since the run began. `verb` is for the error message.
pub(super) fn check_base(
    run: &Path,
    history: &History,
    path: &str,
    checkpoint: &Checkpoint,
    verb: &str,
) -> anyhow::Result<()> {
    let files = hash_model(Path::new(path), checkpoint, &Default::default())?;
    ensure!(
        history.meta.get("model_files").is_none_or(|began| *began == files),
        "the content of model.path {path} changed since run {} began; put the old files back to {verb} it",
        run.display()
    );
    Ok(())
}

/// Loads a checkpoint's trained weights. Only their digest is checked against the ledger, so damage to other files does
/// not matter.
fn weights(
    history: &History,
    config: &RunConfig,
    row: &CheckpointRow,
    dir: &Path,
    parts: &Partition,
) -> anyhow::Result<Vec<f32>> {
    let another = "use another checkpoint with --step";
    let layout = &parts.trainable;
    let sharded = config.learner.uses_torch();
    let path = if sharded { dir.to_owned() } else { dir.join(if parts.lora.is_some() { ADAPTER } else { MODEL }) };
    let weights = match sharded {
        true => StoredWeights::of_shards(dir, SHARDS, layout).and_then(|stored| stored.load(layout)),
        false => quorum_model::load_safetensors(&path, layout),
    };
    let weights = weights.with_context(|| another)?;
    let digest = match sharded {
        true => quorum_model::weights::sharded_digest(layout, &weights, parts.precision),
        false => quorum_core::digest::policy_digest(&weights, parts.precision),
    };
    ensure!(
        digest == promised(history, row),
        "{} is damaged: it holds weights {digest}, the ledger says {}; {another}",
        path.display(),
        promised(history, row)
    );
    Ok(weights)
}

/// The digest that the ledger records for a checkpoint's weights.
pub(super) fn promised<'a>(history: &'a History, row: &CheckpointRow) -> &'a str {
    history.steps.iter().find(|s| s.version == row.steps).map(|s| s.digest.as_str()).unwrap_or_default()
}

/// Returns the checkpoint of `step`, or by default the newest one on disk.
pub(super) fn choose(
    run: &Path,
    named: &[CheckpointRow],
    step: Option<u64>,
) -> anyhow::Result<(CheckpointRow, PathBuf)> {
    let there: Vec<(&CheckpointRow, PathBuf)> =
        named.iter().map(|c| (c, run.join("checkpoints").join(&c.name))).filter(|(_, d)| d.is_dir()).collect();
    let found = match step {
        None => there.first(),
        Some(step) => there.iter().find(|(c, _)| c.steps == step),
    };
    if let Some((row, dir)) = found {
        return Ok(((*row).clone(), dir.clone()));
    }
    let have: Vec<String> = there.iter().map(|(c, _)| c.steps.to_string()).collect();
    match step {
        Some(step) => bail!("run {} has no checkpoint of step {step}; it has: {}", run.display(), have.join(", ")),
        None => bail!("run {} has no checkpoint yet", run.display()),
    }
}

/// Whether the prior correction, the neighbours and the selection each applied to any row.
fn pool_steps(history: &History) -> Option<[bool; 3]> {
    let labels = history.teacher_answers().filter_map(|row| row.read::<TeacherAnswer>().ok());
    let applied = |answer: TeacherAnswer| {
        answer.pseudo_label().map_or([false; 3], |l| [!l.uncorrected, !l.neighbours.is_empty(), true])
    };
    labels.map(applied).reduce(|a, b| std::array::from_fn(|step| a[step] || b[step]))
}

/// Collects the facts for the model card.
fn facts(
    run: &Path,
    history: &History,
    row: &CheckpointRow,
    config: &RunConfig,
    checkpoint: &Checkpoint,
    dtype: SaveDtype,
) -> anyhow::Result<Facts> {
    let recovery = recover(history, supervised_per_step(config))?;
    let evaluation = |version: u64| recovery.evaluations.get(&version);
    let metrics = |version: u64| evaluation(version).and_then(|e| e.metrics(e.answered_questions()));
    let meta = |key: &str| history.meta.get(key).cloned().unwrap_or_default();
    let gain = evaluation(0).zip(evaluation(row.steps)).and_then(|(before, after)| before.gain(after));
    // Runs from older versions record no count of skipped rows, only a list that may be truncated.
    let list = || std::fs::read_to_string(run.join(skipped::FILE)).unwrap_or_default();
    let listed = |list: String| {
        list.lines().filter_map(|l| serde_json::from_str::<Skipped>(l).ok()).filter(|a| a.step.is_none()).count()
    };
    Ok(Facts {
        steps: row.steps,
        rollbacks: Rollbacks::of(recovery.points.get(..row.steps as usize).unwrap_or_default()).all().to_vec(),
        samples: recovery.samples,
        weights_sha256: promised(history, row).to_owned(),
        start_sha256: meta("start_weights"),
        config_digest: meta("config_digest"),
        run_id: meta("run_id"),
        model_files: meta("model_files"),
        data_train: meta("data_train"),
        data_test: meta("data_test"),
        train_rows: meta("train_rows"),
        test_rows: meta("test_rows"),
        set_aside: meta("set_aside").parse().unwrap_or_else(|_| listed(list()) as u64),
        before: metrics(0),
        after: metrics(row.steps),
        gain,
        compared: Comparisons::shown(run).of_weights(promised(history, row)),
        forgetting: find_forgetting(run, promised(history, row)),
        fusion: history.fusion(),
        known_labels: history.known_summary(),
        pool_steps: None,
        adapter: false,
        served: None,
        serving_notes: Vec::new(),
        serving_warnings: Vec::new(),
        update_kept: None,
        row_system: meta("row_system"),
        images: checkpoint.config.sees(),
        dtype: dtype.torch_name().to_owned(),
        quorum_version: match meta("quorum_version") {
            version if version.is_empty() => env!("CARGO_PKG_VERSION").to_owned(),
            version => version,
        },
    })
}
