//! The flags of a run, which other sub-commands take, too.

pub(crate) mod address;
pub(crate) mod auto;
mod choices;
pub(crate) mod command_line;
pub(crate) mod flag_places;
mod hardware;
mod request;
mod schema;
pub(crate) mod typed_words;

use crate::show::Style;
use anyhow::Context;
use choices::ChoiceFile;
use clap::Args;
use quorum_cluster::logging::LogSpec;
use quorum_core::shell;
use schema::{SchemaFile, parse_locale};
use std::path::PathBuf;

/// What a run takes.
#[derive(Debug, Clone, Args)]
pub struct RunOptions {
    /// Hugging Face checkpoint directory, or hub name [hf://]ORGANISATION/NAME[@REVISION] (model.path). A run, one of
    /// its checkpoints or its exported adapter works too.
    #[arg(long, value_name = "MODEL")]
    pub model: Option<PathBuf>,
    /// Unlabelled data: a file, a directory, DIR#SPLIT or hf://ORGANISATION/NAME#SPLIT. Repeatable (data.train).
    #[arg(long, value_name = "PATH", overrides_with = "data")]
    pub data: Option<PathBuf>,
    /// Labelled data for measuring held-out accuracy. Repeatable, with a curve for each set (data.test).
    #[arg(long, value_name = "PATH", overrides_with = "test")]
    pub test: Option<PathBuf>,
    /// Ask this question about every image. Replaces any questions in --data and --test, unless it has {question} in
    /// it (data.template).
    #[arg(long, value_name = "TEXT", value_parser = parse_question)]
    pub question: Option<String>,
    /// For models that answer in a few words: no reasoning suffix, at most 16 new tokens, and whole responses are
    /// compared as text.
    #[arg(long)]
    pub short_answers: bool,
    /// The possible answers, as apple,pear or as a file with one on each line. A CSV, JSON or YAML list and a folder of
    /// class sub-folders work too (data.choices). Implies --short-answers.
    #[arg(long, value_name = "LIST", value_parser = ChoiceFile::read)]
    pub choices: Option<ChoiceFile>,
    /// Read several fields from each image: a JSON Schema, as Pydantic writes it (data.schema). Each field's
    /// description is its question. Fields are voted, rewarded and graded one by one.
    #[arg(long, value_name = "FILE")]
    pub schema: Option<PathBuf>,
    /// How the images, voters' files and your labels write the schema's numbers and dates, such as de-DE or en-US
    /// (data.locale). Without it, 1.234 and 03/04/2026 are read as the other cells of their column show.
    #[arg(long, value_name = "LOCALE", value_parser = parse_locale)]
    pub locale: Option<String>,
    /// The pages to read of each PDF or TIFF, such as 1 or 1-3,last (data.pages). Without it, all are read.
    #[arg(long, value_name = "LIST", value_parser = parse_pages)]
    pub pages: Option<String>,
    /// Make each page of a PDF or TIFF a row of its own (data.split_pages). Without it, a document is one row.
    #[arg(long)]
    pub split_pages: bool,
    /// What [`Self::read_schema`] found in that file.
    #[arg(skip)]
    pub(crate) schema_file: Option<SchemaFile>,
    /// Let another model vote on the labels: a contrastive model or VLM (hub name or folder), an OpenAI-compatible
    /// endpoint as URL#MODEL (key: QUORUM_VOTER_KEY), a file of answers, or an earlier run. Repeatable
    /// (teacher.voters). Implies --recipe ensemble_replay unless another is named.
    #[arg(long, value_name = "VOTER")]
    pub voter: Vec<String>,
    /// Set a voter's share of the vote, from 0 to 1, instead of estimating it.
    /// NAME is `start` for --model, or a part of a voter's name. Repeatable (teacher.weights).
    #[arg(long, value_name = "NAME=SHARE")]
    pub voter_weight: Vec<String>,
    /// A person's labels, which are kept, spread to similar images and weigh the voters: a run or an output of `label`
    /// that you corrected (its models' answers are reused), FILE or FILE#COLUMN with `id` or `image` and `answer`, a
    /// partly filled column of --data, or a folder with some images in class sub-folders. Repeatable
    /// (teacher.known_labels).
    #[arg(long, value_name = "SOURCE")]
    pub known_labels: Vec<String>,
    /// Bundled model, data and settings: digits-mm-upt for MM-UPT, the default when no model, data or file is given, or
    /// digits for self-training. Not tuned for other models.
    #[arg(long, value_name = "NAME")]
    pub preset: Option<String>,
    /// Training method. Without it, a short trial chooses the prompt, the images and the vote.
    /// mm_upt is the paper's method and mm_upt_lora its small form; mm_upt_choices is for multiple choice,
    /// mm_upt_views for reading, adapt for short answers that recur, ensemble_replay or ensemble with --voter,
    /// ensemble_fields with --voter and --schema, sft to learn your own responses. For comparisons: grpo,
    /// rejection_sampling, lmsi, ttrl, scrl, evol_rl, co_rewarding, scpo, srlm, stic, genixer, distillation. Overrides
    /// --config.
    #[arg(long, value_name = "NAME")]
    pub recipe: Option<String>,
    /// Reward responses with a Python function, written as for EasyR1, verl or TRL. Repeatable, each with a weight as
    /// FILE.py:FUNCTION=0.5 (rollout.reward_functions). `majority` may be one of them. Or name one built-in reward
    /// instead.
    #[arg(long, value_name = "FILE.py:FUNCTION")]
    pub reward: Vec<String>,
    /// Configuration file: TOML, or the YAML of EasyR1, MM-UPT, verl or TRL. Their KEY=VALUE arguments may follow as
    /// they are.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a configuration key, e.g. rollout.group_size=16 or eval.every=10. Repeatable. Of two options that set one
    /// key, the later wins.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    #[arg(skip)]
    pub(crate) flag_places: flag_places::FlagPlaces,
    /// Rollout workers to start on this machine.
    /// With 0, training waits for a learner and workers that you start yourself.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub workers: u32,
    /// Let other machines join. NAME is the name or address by which they reach this one. Quorum makes certificates and
    /// prints a join line for each role, and --workers defaults to 0. Repeatable (cluster.hosts).
    #[arg(long = "host", value_name = "NAME")]
    pub hosts: Vec<String>,
    /// Whether neither the user nor the run to resume has said which processes to start.
    #[arg(skip)]
    pub(crate) lacks_layout: bool,
    /// Learner processes (learner.ranks). More than one needs learner.backend=torch, GPUs, or a build
    /// with the mpi feature.
    #[arg(long, value_name = "R")]
    pub ranks: Option<u32>,
    /// Timeout for a collective operation of the ranks. Default: 300, plus the time to write a checkpoint at 50 MB/s.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub group_seconds: Option<u64>,
    /// With auto, use this machine's GPUs through vLLM and PyTorch, with settings that fit them. A list such as
    /// cuda:0,cuda:1 names the GPUs. Default: the CPU, or auto
    /// for `train` without --recipe or --config if vLLM is installed.
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub device: Vec<String>,
    /// `Some` with `--device auto`, which leaves `device` empty.
    #[arg(skip)]
    pub(crate) auto: Option<auto::Auto>,
    /// Whether Quorum's own engine uses the GPUs. `--set learner.backend=native` says so, and child commands get this.
    #[arg(long, hide = true, global = true)]
    pub(crate) own_engine: bool,
    /// Compute frozen vision towers in 8 bits on the CPU: about twice as fast, with slightly different answers
    /// (model.int8).
    #[arg(long)]
    pub int8: bool,
    /// Separate devices for the learner. Default: those of --device.
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub learner_device: Vec<String>,
    /// Sample and train on the same GPUs in turn: vLLM sleeps while the learner trains (cluster.colocate).
    #[arg(long)]
    pub colocate: bool,
    /// vLLM or SGLang servers to sample from, as http://HOST:PORT, at least one per worker. Put their API key in
    /// QUORUM_ENGINE_KEY.
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub engine_url: Vec<String>,
    /// Kind of server. Default: sglang if --engine-launch starts it, otherwise vllm.
    #[arg(long, value_name = "KIND", value_parser = ["vllm", "sglang"])]
    pub engine: Option<String>,
    /// Send weights to vLLM over NCCL from this GPU, which no server may use.
    #[arg(long, value_name = "cuda:N")]
    pub engine_nccl: Option<String>,
    /// Command that starts each server, e.g. 'vllm serve {model}'. {model} is replaced by the run's model, {port} by
    /// its port, {gpu} by its GPU, and n in braces by its index. Required flags are added.
    #[arg(long, value_name = "COMMAND")]
    pub engine_launch: Option<String>,
    /// Directory for passing weights to the servers. Default: the temporary directory.
    #[arg(long, value_name = "DIR")]
    pub engine_dir: Option<PathBuf>,
    /// Directory of the run (run.dir). Default: a new one in runs/.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Resume the run in this directory or at s3://BUCKET/PREFIX.
    #[arg(long, value_name = "RUN_DIR")]
    pub resume: Option<PathBuf>,
    /// Empty directory to restore a run from S3 into.
    #[arg(long = "run-dir", id = "restore_dir", value_name = "DIR")]
    pub run_dir: Option<PathBuf>,
    /// Resume the run in --out if there is one, otherwise start it. With `label`, bring --to up to date and keep its
    /// corrections.
    #[arg(long = "continue", conflicts_with = "resume")]
    pub go_on: bool,
    /// Keep serving the dashboard after the run ends, until SIGTERM.
    #[arg(long)]
    pub stay: bool,
    /// Only generate the initial model's pseudo-labels, for another run to train on (teacher.run).
    #[arg(long, conflicts_with = "stay")]
    pub answers_only: bool,
    /// Allow non-loopback addresses without TLS and a token, and a judge without HTTPS.
    #[arg(long)]
    pub insecure: bool,
    /// Progress format. With auto: a bar on a terminal, lines in a pipe, JSON with --log json.
    #[arg(long, value_enum, default_value_t, value_name = "STYLE")]
    pub progress: Style,
    /// Log filter for stderr, e.g. info, quorum_coordinator=debug or json,info.
    #[arg(long, default_value = "warn", value_name = "[json,]FILTER")]
    pub log: LogSpec,
    /// Write a timeline of every step to RUN_DIR/trace.json, for Perfetto.
    #[arg(long)]
    pub trace: bool,
    /// Send traces to an OpenTelemetry collector (gRPC). Default: OTEL_EXPORTER_OTLP_ENDPOINT. Needs the otel feature.
    #[arg(long, value_name = "URL")]
    pub otlp: Option<String>,
    /// Log metrics and settings to these trackers, through their Python clients: wandb, mlflow (run.report_to).
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub report_to: Vec<String>,
    /// Shell command to run in the background after each step, for up to 30 s, with the metrics as JSON lines on stdin.
    #[arg(long, value_name = "CMD")]
    pub exec_on_step: Option<String>,
}

fn parse_question(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("the question is empty") } else { Ok(text.to_owned()) }
}

/// Every `--set` value on a command line, in order.
/// If a flag appears both before and after a sub-command, clap keeps only the later values.
pub fn settings(line: impl IntoIterator<Item = String>) -> Vec<String> {
    values_of("--set", line)
}

/// Every value of a repeatable `flag` on a command line, in order.
pub fn values_of(flag: &str, line: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut line = line.into_iter();
    let mut found = Vec::new();
    while let Some(word) = line.next() {
        match word.strip_prefix(flag) {
            Some("") => found.extend(line.next()),
            Some(rest) => found.extend(rest.strip_prefix('=').map(str::to_owned)),
            None => {}
        }
    }
    found
}

fn parse_pages(list: &str) -> Result<String, String> {
    quorum_data::pages::PageSelection::parse(list).map(|_| list.to_owned())
}

impl RunOptions {
    /// Reads the file of `--schema`, which requests then include.
    pub(crate) fn read_schema(&mut self) -> anyhow::Result<()> {
        self.schema_file = match &self.schema {
            Some(file) => Some(
                SchemaFile::read(file, self.locale.as_deref())
                    .with_context(|| format!("--schema {}", shell::path(file)))?,
            ),
            None => None,
        };
        Ok(())
    }
}
