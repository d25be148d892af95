//! The flags of a run, which other sub-commands take, too.

use crate::launcher::Devices;
use crate::prepare::RunRequest;
use crate::show::Style;
use anyhow::{bail, ensure};
use clap::Args;
use quorum_cluster::logging::LogSpec;
use quorum_core::config::{RunConfig, SHORT_ANSWERS};
use quorum_core::words::count;
use quorum_data::template::Template;
use std::path::PathBuf;

/// What a run takes.
#[derive(Debug, Clone, Args)]
pub struct RunOptions {
    /// Rollout workers to start on this machine, with a learner; 0 = wait for processes that dial in.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub workers: u32,
    /// Processes that the learner consists of; short for `--set learner.ranks=R`. More than one needs a learner built with feature mpi or nccl.
    #[arg(long, value_name = "R", global = true)]
    pub ranks: Option<u32>,
    /// Devices for the processes started here, e.g. cuda:0,cuda:1 (or cuda:0+cuda:1,cuda:2+cuda:3: each joined pair holds one model); dealt out to
    /// workers and learner ranks in turn. Without it the processor.
    #[arg(long, value_name = "LIST", value_delimiter = ',', global = true)]
    pub device: Vec<String>,
    /// Devices of the learner's ranks, where it is not to share those of the workers, e.g. cuda:0 beside --device cuda:1,cuda:2.
    #[arg(long, value_name = "LIST", value_delimiter = ',', global = true)]
    pub learner_device: Vec<String>,
    /// vLLM or SGLang servers that sample for the workers started here, http://HOST:PORT, one or more for each; docs/engines.md says how to start them.
    #[arg(long, value_name = "LIST", value_delimiter = ',', global = true)]
    pub engine_url: Vec<String>,
    /// What these servers are; without it sglang if --engine-launch runs that, else vllm. A key that they ask for goes into QUORUM_ENGINE_KEY.
    #[arg(long, value_name = "KIND", value_parser = ["vllm", "sglang"], global = true)]
    pub engine: Option<String>,
    /// Send weights to vLLM by NCCL in place of files, from this GPU, which none of the servers may use. Workers need --features nccl.
    #[arg(long, value_name = "cuda:N", global = true)]
    pub engine_nccl: Option<String>,
    /// Command that starts each of these servers, e.g. 'vllm serve MODEL_DIR'. In it {port} is the server's port, and n in such braces its number from 0 on, as for CUDA_VISIBLE_DEVICES.
    /// What the server needs besides is added.
    #[arg(long, value_name = "COMMAND", global = true)]
    pub engine_launch: Option<String>,
    /// Directory in which these servers find each version of the weights, which are as large as the model; without it, that for temporary files.
    #[arg(long, value_name = "DIR", global = true)]
    pub engine_dir: Option<PathBuf>,
    /// The model that learns, a Hugging Face checkpoint directory, or [hf://]ORGANISATION/NAME[@REVISION] on the hub; short for `--set model.path=DIR`.
    #[arg(long, value_name = "DIR", global = true)]
    pub model: Option<PathBuf>,
    /// Unlabelled training questions, a file, a directory or DIR#SPLIT, or hf://ORGANISATION/NAME#SPLIT on the hub; short for `--set data.train=PATH`.
    #[arg(long, value_name = "PATH", global = true)]
    pub data: Option<PathBuf>,
    /// Labelled questions to measure held-out accuracy on; short for `--set data.test=PATH`. Without them there is no evaluation.
    #[arg(long, value_name = "PATH", global = true)]
    pub test: Option<PathBuf>,
    /// One question for every image, e.g. of a folder given as --data. It also replaces the questions in data files, those of --test included. Short for
    /// `--set data.template=TEXT`, with braces taken literally.
    #[arg(long, value_name = "TEXT", global = true, value_parser = question)]
    pub question: Option<String>,
    /// For models that answer in a few words and box nothing: no reasoning suffix, at most 16 new tokens, and the whole response is the answer, compared
    /// as text (case, punctuation, articles and English plurals do not count). Stronger than file and recipe, weaker than settings.
    #[arg(long, global = true)]
    pub short_answers: bool,
    /// Bundled run by name: digits = the bundled model and data with their settings, which is also what runs when nothing is said of model, data or file. It is for
    /// that small model alone. Weaker than file and settings.
    #[arg(long, value_name = "NAME", global = true)]
    pub preset: Option<String>,
    /// Method by name, for any model and data: mm_upt, mm_upt_lora, grpo, sft, lmsi, ttrl, scrl, evol_rl, co_rewarding, scpo, srlm, stic, genixer or distillation; docs/recipes.md says what each does.
    /// Stronger than the file, weaker than settings.
    #[arg(long, value_name = "NAME", global = true)]
    pub recipe: Option<String>,
    /// TOML file with settings.
    #[arg(long, value_name = "FILE", global = true)]
    pub config: Option<PathBuf>,
    /// One setting, e.g. run.steps=3; may be repeated; stronger than the file.
    #[arg(long, value_name = "KEY=VALUE", global = true)]
    pub set: Vec<String>,
    /// Go on with the run in this directory, or with its copy in s3://BUCKET/PREFIX (then also --run-dir).
    #[arg(long, value_name = "RUN_DIR")]
    pub resume: Option<PathBuf>,
    /// Empty directory for a run that is resumed from S3.
    #[arg(long, value_name = "DIR", requires = "resume")]
    pub run_dir: Option<PathBuf>,
    /// Go on with the run in run.dir if there is one, else start it: for supervisors that start the same command again.
    #[arg(long = "continue", conflicts_with = "resume")]
    pub go_on: bool,
    /// After the end of the run keep serving the page until SIGTERM: for supervisors that start again whatever ends.
    #[arg(long)]
    pub stay: bool,
    /// End once the start model has answered all questions of the run as its teacher, for another run to learn from (teacher.run).
    #[arg(long, conflicts_with = "stay")]
    pub answers_only: bool,
    /// Allow addresses beyond this machine without TLS and token.
    #[arg(long)]
    pub insecure: bool,
    /// How progress is shown. Auto: a bar on a terminal, lines in a pipe, JSON lines with --log json.
    #[arg(long, value_enum, default_value_t, value_name = "STYLE")]
    pub progress: Style,
    /// What is logged to stderr, e.g. info or quorum_coordinator=debug; with json in front (json,info) or alone as JSON lines. Children log to
    /// RUN_DIR/logs at `info` or this.
    #[arg(long, default_value = "warn", value_name = "[json,]FILTER")]
    pub log: LogSpec,
    /// Write what every step waited for to RUN_DIR/trace.json, for ui.perfetto.dev or chrome://tracing.
    #[arg(long)]
    pub trace: bool,
    /// Send the same to an OpenTelemetry collector (gRPC, http://HOST:4317); without it to OTEL_EXPORTER_OTLP_ENDPOINT, if that is set. Needs a build
    /// with feature otel.
    #[arg(long, value_name = "URL")]
    pub otlp: Option<String>,
    /// Shell command that is run after every step, with the step's figures as JSON lines on its standard input; see docs/terminal.md. It is given 30 s, and
    /// never holds the run up.
    #[arg(long, value_name = "CMD")]
    pub exec_on_step: Option<String>,
}

fn question(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("the question is empty") } else { Ok(text.to_owned()) }
}

/// Every `--set` of a command line, in order. The parser keeps of a flag that may stand before and behind a sub-command only what stands behind it.
pub fn settings(line: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut line = line.into_iter();
    let mut found = Vec::new();
    while let Some(word) = line.next() {
        match word.strip_prefix("--set") {
            Some("") => found.extend(line.next()),
            Some(rest) => found.extend(rest.strip_prefix('=').map(str::to_owned)),
            None => {}
        }
    }
    found
}

impl RunOptions {
    /// Whether the servers that are to sample fit the workers that are started here.
    ///
    /// # Errors
    /// Says what does not.
    pub fn check_engines(&self, config: &RunConfig) -> anyhow::Result<()> {
        let (workers, engines) = (self.workers as usize, self.engine_url.len());
        ensure!(
            engines == 0 || (1..=engines).contains(&workers),
            "--engine-url names {}, and --workers is {workers}: one worker keeps a server busy, so start 1 to {engines}",
            count(engines as u64, "server")
        );
        ensure!(
            engines > 0 || self.engine_launch.is_none(),
            "--engine-launch starts the servers of --engine-url, which is missing, e.g. --engine-url http://127.0.0.1:8000"
        );
        if let Some(flag) = self.engine_flags().first().filter(|_| engines == 0) {
            bail!(
                "{flag} is about the servers of --engine-url, which is missing, e.g. --engine-url http://127.0.0.1:8000"
            );
        }
        if let Some(reason) = config.unserved().filter(|_| engines > 0) {
            bail!(reason);
        }
        Ok(())
    }

    /// Devices of the processes that are started here.
    pub fn devices(&self) -> Devices {
        let learner = if self.learner_device.is_empty() { &self.device } else { &self.learner_device };
        Devices { workers: self.device.clone(), learner: learner.clone() }
    }

    /// The flags that say where processes compute, for commands that start them again.
    pub fn places(&self) -> Vec<String> {
        let flags = [
            ("--device", self.device.join(",")),
            ("--learner-device", self.learner_device.join(",")),
            ("--engine-url", self.engine_url.join(",")),
            ("--engine-launch", self.engine_launch.clone().unwrap_or_default()),
        ];
        let said = flags.into_iter().filter(|(_, value)| !value.is_empty());
        said.flat_map(|(flag, value)| [flag.to_owned(), value]).chain(self.engine_flags()).collect()
    }

    /// The flags about servers that every worker gets as they are.
    pub fn engine_flags(&self) -> Vec<String> {
        let dir = self.engine_dir.as_ref().map(|dir| dir.display().to_string());
        let flags = [("--engine", &self.engine), ("--engine-nccl", &self.engine_nccl), ("--engine-dir", &dir)];
        flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value.clone()?])).flatten().collect()
    }

    /// What `--short-answers` sets; nothing without the flag.
    pub(super) fn short_answer_settings(&self) -> impl Iterator<Item = String> {
        SHORT_ANSWERS.into_iter().filter(|_| self.short_answers).map(str::to_owned)
    }

    /// The request, with settings of the environment variable QUORUM_SET (separated by `;`) before those of the command line.
    pub fn request(&self) -> RunRequest {
        let environment = std::env::var("QUORUM_SET").unwrap_or_default();
        let mut set: Vec<String> =
            environment.split(';').map(str::trim).filter(|s| !s.is_empty()).map(str::to_owned).collect();
        let text = |key: &str, value: &str| format!("{key}={}", toml::Value::from(value));
        // Weaker than every setting.
        set.splice(0..0, self.recipe.iter().map(|name| text("recipe", name)).chain(self.short_answer_settings()));
        set.extend(self.preset.iter().map(|name| text("preset", name)));
        for (key, path) in [("model.path", &self.model), ("data.train", &self.data), ("data.test", &self.test)] {
            set.extend(path.iter().map(|path| text(key, &path.to_string_lossy())));
        }
        set.extend(self.question.iter().map(|question| text("data.template", &Template::literal(question))));
        set.extend(self.set.iter().cloned());
        set.extend(self.ranks.map(|ranks| format!("learner.ranks={ranks}")));
        if self.answers_only {
            set.extend(
                ["teacher.every=0", "teacher.rate=1", "teacher.final_rate=0", "eval.enabled=false"].map(str::to_owned),
            );
        }
        RunRequest { config: self.config.clone(), set, resume: self.resume.clone(), insecure: self.insecure }
    }
}
