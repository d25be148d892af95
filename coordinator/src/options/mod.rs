//! The flags of a run, which other sub-commands take, too.

pub(crate) mod address;
mod schema;
pub(crate) mod typed_words;

use crate::show::Style;
use anyhow::{Context, bail, ensure};
use clap::Args;
use quorum_cluster::logging::{LogSpec, notify};
use quorum_core::config::{RunConfig, SHORT_ANSWERS, load_resolved};
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::ChoiceList;
use quorum_data::template::Template;
use quorum_hub::{self as hub, Backends, HubError, Part};
use quorum_preflight::prepare::RunRequest;
use quorum_preflight::prepare::labels_file::find_run;
use quorum_server::launcher::Devices;
use quorum_store::rundir::CONFIG;
use schema::SchemaFile;
use std::path::{Path, PathBuf};

/// What a run takes.
#[derive(Debug, Clone, Args)]
pub struct RunOptions {
    /// Hugging Face checkpoint directory, or hub name [hf://]ORGANISATION/NAME[@REVISION] (model.path).
    #[arg(long, value_name = "MODEL")]
    pub model: Option<PathBuf>,
    /// Unlabelled data: a file, a directory, DIR#SPLIT or hf://ORGANISATION/NAME#SPLIT (data.train).
    #[arg(long, value_name = "PATH")]
    pub data: Option<PathBuf>,
    /// Labelled data for measuring held-out accuracy (data.test).
    #[arg(long, value_name = "PATH")]
    pub test: Option<PathBuf>,
    /// Ask this question about every image. Replaces any questions in --data and --test (data.template).
    #[arg(long, value_name = "TEXT", value_parser = question)]
    pub question: Option<String>,
    /// For models that answer in a few words: no reasoning suffix, at most 16 new tokens, and whole responses are
    /// compared as text.
    #[arg(long)]
    pub short_answers: bool,
    /// The possible answers, as apple,pear or as a file with one on each line. A CSV, JSON or YAML list and a folder of
    /// class sub-folders work too (data.choices). Implies --short-answers.
    #[arg(long, value_name = "LIST", value_parser = ChoiceFile::read)]
    pub choices: Option<ChoiceFile>,
    /// Read several fields from each image: a flat JSON Schema, as Pydantic writes it (data.schema). Each field's
    /// description is its question. Fields are voted, rewarded and graded one by one.
    #[arg(long, value_name = "FILE")]
    pub schema: Option<PathBuf>,
    /// What [`Self::read_schema`] found in that file.
    #[arg(skip)]
    pub(crate) schema_file: Option<SchemaFile>,
    /// Let another model vote on the labels: a contrastive model or VLM (hub name or folder), an OpenAI-compatible
    /// endpoint as URL#MODEL (key: QUORUM_VOTER_KEY), a file of answers, or an earlier run. Repeatable
    /// (teacher.voters). Implies --recipe ensemble unless another is named.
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
    /// Bundled model, data and settings, e.g. digits, the default when no model, data or file is given.
    /// Not tuned for other models.
    #[arg(long, value_name = "NAME")]
    pub preset: Option<String>,
    /// Training method: adapt for short answers that recur, ensemble_replay or ensemble with --voter, mm_upt (the
    /// default) or mm_upt_lora for long reasoning. For comparisons: grpo, sft, lmsi, ttrl, scrl, evol_rl, co_rewarding,
    /// scpo, srlm, stic, genixer, distillation. Overrides --config.
    #[arg(long, value_name = "NAME")]
    pub recipe: Option<String>,
    /// TOML configuration file.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a configuration key, e.g. run.steps=3. Repeatable, and overrides other options.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Rollout workers to start on this machine.
    /// With 0, training waits for a learner and workers that you start yourself.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub workers: u32,
    /// Learner processes (learner.ranks). More than one needs learner.backend=torch, or a build with the mpi or nccl
    /// feature.
    #[arg(long, value_name = "R")]
    pub ranks: Option<u32>,
    /// Timeout for a collective operation of the ranks. Default: 300, plus the time to write a checkpoint at 50 MB/s.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub group_seconds: Option<u64>,
    /// Devices for local processes, assigned in turn, e.g. cuda:0,cuda:1.
    /// With cuda:0+cuda:1, one model is split across both. Default: the CPU.
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub device: Vec<String>,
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
    /// Send weights to vLLM over NCCL from this GPU, which no server may use. Needs the nccl feature.
    #[arg(long, value_name = "cuda:N")]
    pub engine_nccl: Option<String>,
    /// Command that starts each server, e.g. 'vllm serve MODEL_DIR'.
    /// {port} is replaced by its port, and n in braces by its index. Required flags are added.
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
    /// Resume the run in --out if there is one, otherwise start it.
    #[arg(long = "continue", conflicts_with = "resume")]
    pub go_on: bool,
    /// Keep serving the dashboard after the run ends, until SIGTERM.
    #[arg(long)]
    pub stay: bool,
    /// Only generate the initial model's pseudo-labels, for another run to train on (teacher.run).
    #[arg(long, conflicts_with = "stay")]
    pub answers_only: bool,
    /// Allow non-loopback addresses without TLS and a token.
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
    /// Shell command to run in the background after each step, for up to 30 s, with the metrics as JSON lines on stdin.
    #[arg(long, value_name = "CMD")]
    pub exec_on_step: Option<String>,
}

/// The parsed `--choices` file.
#[derive(Debug, Clone)]
pub struct ChoiceFile {
    pub path: PathBuf,
    list: ChoiceList,
}

impl ChoiceFile {
    fn read(path: &str) -> Result<Self, String> {
        Ok(Self { list: ChoiceList::from_argument(path)?, path: path.into() })
    }

    fn settings(list: ChoiceList) -> [String; 2] {
        let answers = toml::Value::from(list.answers);
        let ids = toml::Value::from(list.ids);
        [format!("data.choices={answers}"), format!("data.choice_ids={ids}")]
    }

    /// Lets a request keep the list that the run in `dir` read from this file, although it is read otherwise today.
    pub(crate) fn keep_for(&self, dir: &Path, request: &mut RunRequest) {
        let Ok(then) = load_resolved(&dir.join(CONFIG), &[]).map(|config| config.data) else { return };
        let read = if then.speaks_choices() { ChoiceList::read_with_decorations } else { ChoiceList::read_literally };
        let same = read(&self.path).ok().filter(|list| list.answers == then.choices);
        request.set.extend(same.into_iter().flat_map(Self::settings));
    }
}

/// Why no tower computes in 8 bits. `own_engine` has the devices of the learner and of the workers, if they use
/// Quorum's own engine.
fn idle_int8(config: &RunConfig, trains: bool, own_engine: [Option<&[String]>; 2]) -> Option<&'static str> {
    if trains && config.train.lora.rank == 0 && !config.train.freeze.iter().any(|part| part == "vision") {
        return Some("this run trains the vision tower; freeze it with --set 'train.freeze=[\"vision\"]', or use LoRA");
    }
    let on_cpu = |devices: &&[String]| devices.is_empty() || devices.iter().any(|device| device == "cpu");
    (!own_engine.iter().flatten().any(on_cpu)).then_some("it needs Quorum's own engine on a CPU")
}

fn question(text: &str) -> Result<String, &'static str> {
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

impl RunOptions {
    /// Reads the file of `--schema`, which requests then include.
    pub(crate) fn read_schema(&mut self) -> anyhow::Result<()> {
        let read = |file: &PathBuf| SchemaFile::read(file).with_context(|| format!("--schema {}", shell::path(file)));
        self.schema_file = self.schema.as_ref().map(read).transpose()?;
        Ok(())
    }

    /// Checks that the inference server flags fit the local workers and the configuration.
    ///
    /// # Errors
    /// Describes the first mismatch.
    pub fn check_engines(&self, config: &RunConfig) -> anyhow::Result<()> {
        let workers = self.workers as usize;
        let engines = self.engine_url.len();
        ensure!(
            engines == 0 || (1..=engines).contains(&workers),
            "--engine-url names {}, and --workers is {workers}: one worker keeps a server busy, so start 1 to \
             {engines}",
            count(engines as u64, "server")
        );
        ensure!(
            engines > 0 || self.engine_launch.is_none(),
            "--engine-launch starts the servers of --engine-url, which is missing, e.g. --engine-url \
             http://127.0.0.1:8000"
        );
        if let Some(flag) = self.engine_flags().first().filter(|_| engines == 0) {
            bail!(
                "{flag} applies to the servers of --engine-url, which is missing, e.g. --engine-url \
                 http://127.0.0.1:8000"
            );
        }
        if let Some(reason) = config.unserved().filter(|_| engines > 0) {
            bail!(reason);
        }
        let launches_sglang = self.engine_launch.as_ref().is_some_and(|command| command.contains("sglang"));
        let vllm = engines > 0 && self.engine.as_ref().map_or(!launches_sglang, |kind| kind == "vllm");
        let on_gpu = self.devices().learner.iter().any(|device| device.starts_with("cuda"));
        if let Some(reason) = config.uncolocated(workers == 0 || vllm && self.engine_nccl.is_none(), on_gpu) {
            bail!(reason);
        }
        Ok(())
    }

    /// Downloads the model and data if needed, and returns the configuration with local paths.
    /// Fails if the backends do not support the model.
    pub(crate) fn fetch_inputs(&self, config: RunConfig, trains: bool) -> Result<RunConfig, HubError> {
        let devices = self.devices();
        let learner = (trains && !config.learner.uses_torch()).then_some(&devices.learner[..]);
        // Remote workers may sample through inference servers, so their backend is unknown.
        let sampler = (self.engine_url.is_empty() && (self.workers > 0 || !trains)).then_some(&devices.workers[..]);
        if config.model.int8 && config.teacher.voters.is_empty() {
            let own_engine = [learner, self.engine_url.is_empty().then_some(&devices.workers[..])];
            idle_int8(&config, trains, own_engine).inspect(|why| notify(&format!("note: --int8 has no effect: {why}")));
        }
        hub::fetched(config, Part::For(Backends::on(learner, sampler)))
    }

    /// Devices of the processes that are started here.
    pub fn devices(&self) -> Devices {
        let learner = if self.learner_device.is_empty() { &self.device } else { &self.learner_device };
        // Workers that drive servers compute nothing.
        let workers = if self.engine_url.is_empty() { self.device.clone() } else { Vec::new() };
        Devices { workers, learner: learner.clone() }
    }

    /// The device and server flags, to pass on to commands that start the processes again.
    pub fn device_flags(&self) -> Vec<String> {
        let flags = [
            ("--device", self.device.join(",")),
            ("--learner-device", self.learner_device.join(",")),
            ("--group-seconds", self.group_seconds.map(|seconds| seconds.to_string()).unwrap_or_default()),
            ("--engine-url", self.engine_url.join(",")),
            ("--engine-launch", self.engine_launch.clone().unwrap_or_default()),
        ];
        let given = flags.into_iter().filter(|(_, value)| !value.is_empty());
        given.flat_map(|(flag, value)| [flag.to_owned(), value]).chain(self.engine_flags()).collect()
    }

    /// The inference server flags that are passed unchanged to every worker.
    pub fn engine_flags(&self) -> Vec<String> {
        let dir = self.engine_dir.as_ref().map(|dir| dir.display().to_string());
        let flags = [("--engine", &self.engine), ("--engine-nccl", &self.engine_nccl), ("--engine-dir", &dir)];
        flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value.clone()?])).flatten().collect()
    }

    /// What `--short-answers` sets; nothing without the flag.
    pub(crate) fn short_answer_settings(&self) -> impl Iterator<Item = String> {
        SHORT_ANSWERS.into_iter().filter(|_| self.short_answers || self.choices.is_some()).map(str::to_owned)
    }

    /// The request, with settings of the environment variable QUORUM_SET (separated by `;`) before those of the command
    /// line.
    pub fn request(&self) -> RunRequest {
        self.request_with_scoring("teacher.scores")
    }

    /// Like `request`, but `--choices` enables `key`.
    pub(crate) fn request_with_scoring(&self, key: &str) -> RunRequest {
        let of_schema = self.schema_file.as_ref().map(|file| file.settings(!self.voter.is_empty(), true));
        self.build_request(key, of_schema.unwrap_or_default())
    }

    /// Like `request`, for a command in which only voters answer.
    pub(crate) fn request_for_voters(&self) -> RunRequest {
        let of_schema = self.schema_file.as_ref().map(|file| file.settings(true, false));
        self.build_request("teacher.scores", of_schema.unwrap_or_default())
    }

    fn build_request(&self, key: &str, of_schema: Vec<String>) -> RunRequest {
        let environment = std::env::var("QUORUM_SET").unwrap_or_default();
        let mut set: Vec<String> =
            environment.split(';').map(str::trim).filter(|s| !s.is_empty()).map(str::to_owned).collect();
        let text = |key: &str, value: &str| format!("{key}={}", toml::Value::from(value));
        // Insert these first, so that every other setting overrides them.
        let implied = self.short_answer_settings().chain(of_schema);
        set.splice(0..0, self.recipe.iter().map(|name| text("recipe", name)).chain(implied));
        set.extend(self.preset.iter().map(|name| text("preset", name)));
        for (key, path) in
            [("model.path", &self.model), ("data.train", &self.data), ("data.test", &self.test), ("run.dir", &self.out)]
        {
            set.extend(path.iter().map(|path| text(key, &path.to_string_lossy())));
        }
        set.extend(self.question.iter().map(|question| text("data.template", &Template::literal(question))));
        if let Some(choices) = &self.choices {
            set.extend(ChoiceFile::settings(choices.list.clone()).into_iter().chain([format!("{key}=true")]));
        }
        set.extend(self.int8.then(|| "model.int8=true".to_owned()));
        let reviewed = self.known_labels.iter().rev().find_map(|source| find_run(source.as_ref()));
        set.extend(reviewed.map(|run| text("teacher.run", &run.to_string_lossy())));
        let lists = [
            ("teacher.voters", &self.voter),
            ("teacher.weights", &self.voter_weight),
            ("teacher.known_labels", &self.known_labels),
        ];
        for (key, values) in lists {
            set.extend((!values.is_empty()).then(|| format!("{key}={}", toml::Value::from(values.clone()))));
        }
        set.extend(self.set.iter().cloned());
        set.extend(self.ranks.map(|ranks| format!("learner.ranks={ranks}")));
        set.extend(self.colocate.then(|| "cluster.colocate=true".to_owned()));
        if self.answers_only {
            set.extend(
                ["teacher.every=0", "teacher.rate=1", "teacher.final_rate=0", "eval.enabled=false"].map(str::to_owned),
            );
        }
        RunRequest { config: self.config.clone(), set, resume: self.resume.clone(), insecure: self.insecure }
    }
}
