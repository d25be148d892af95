//! Flags and sub-commands.

use super::answer::AnswerOptions;
use super::ask::AskOptions;
use super::asking::StatusOptions;
use super::certs::CertsOptions;
use super::chaos::ChaosOptions;
use super::eval::EvalOptions;
use super::extend::ExtendOptions;
use super::ledger::LedgerOptions;
use super::options::RunOptions;
use super::peers::PeersOptions;
use super::plan::PlanOptions;
use super::probe::ProbeOptions;
use super::synthesize::SynthesizeOptions;
use super::table::TableOptions;
use crate::questions::sample_only::SampleOnly;
use clap::{Args, Parser, Subcommand, ValueEnum};
use std::path::PathBuf;

/// Improves a vision-language model on unlabelled images: it learns from the majority of its own answers.
///
/// Without a sub-command it runs: fixes prompts, leases them to rollout workers, feeds the learner, evaluates, reports.
#[derive(Debug, Parser)]
#[command(name = "coordinator", version, args_conflicts_with_subcommands = false)]
pub struct Cli {
    #[command(flatten)]
    pub run: RunOptions,
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// Number format of written weights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Dtype {
    /// Half the size; what most of the Python ecosystem expects.
    #[default]
    Bf16,
    /// Bit for bit the weights held or read.
    F32,
}

impl From<Dtype> for quorum_model::SaveDtype {
    fn from(dtype: Dtype) -> Self {
        match dtype {
            Dtype::Bf16 => Self::Bf16,
            Dtype::F32 => Self::F32,
        }
    }
}

/// `5GB`, `500MB`, `1000000`: powers of 1000, as the Python ecosystem counts them.
fn size(text: &str) -> Result<usize, String> {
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
    /// Directory of the run.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    /// New directory for the model.
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,
    #[arg(long, value_enum, default_value_t)]
    pub dtype: Dtype,
    /// Steps of the checkpoint; without it the newest.
    #[arg(long, value_name = "N")]
    pub step: Option<u64>,
    /// Write the adapters alone, in the format of the PEFT package, instead of the whole model with the adapters merged into it.
    #[arg(long)]
    pub adapter: bool,
    /// Largest weights file: bytes, or with KB, MB, GB. A larger model is split and gets an index.
    #[arg(long, default_value = "5GB", value_parser = size, value_name = "SIZE")]
    pub max_shard_size: usize,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show what a run would need (memory, tokens, batches, disk) and everything that is wrong with it; starts nothing.
    Plan(PlanOptions),
    /// Sample the model on some training questions and say what label-free training will do to them, before anything is trained. Status 3 if it is
    /// hopeless.
    Probe(ProbeOptions),
    /// Ask a model, or a checkpoint of a run, one question and print its answer.
    #[command(
        override_usage = "coordinator ask --model MODEL [--image FILE]... QUESTION\n       coordinator ask RUN_DIR [--image FILE]... QUESTION"
    )]
    Ask(AskOptions),
    /// Write a model's answer to every row of --data as JSONL, CSV or Parquet; the same command resumes.
    Answer(AnswerOptions),
    /// The child process of commands that sample without training.
    #[command(hide = true)]
    SampleOnly { kind: SampleOnly },
    /// Say how well a model, or a checkpoint of a run, answers labelled questions: greedy, sampled, by vote, with intervals.
    Eval(EvalOptions),
    /// Have the model write questions about data it has, and keep those on whose answer it agrees with itself: a new data set for --data.
    Synthesize(SynthesizeOptions),
    /// Have two models teach each other: in each generation (teacher.every) both answer, and each learns from the other's votes; goes on where it stopped.
    Peers(PeersOptions),
    /// Compare methods over training data, seeds and test sets in one table; goes on where it stopped.
    Table(TableOptions),
    /// Say what a run paid for which answers, and why, while it runs or afterwards.
    Ledger(LedgerOptions),
    /// Decide which answers are the same, as votes and evaluation do: prints each JSON line with the verdict added. Read as by --set
    /// vote.notation=wide|common, vote.extract.phrase=true, vote.extract.last_number=true.
    #[command(group(clap::ArgGroup::new("lines").required(true).args(["pairs", "responses"])))]
    Grade {
        /// JSON lines with answers `a` and `b`, to which "equivalent" is added; `-` = standard input.
        #[arg(long, value_name = "FILE.jsonl")]
        pairs: Option<PathBuf>,
        /// JSON lines with a model's whole response `text` and the right `answer`, to which "extracted" and "equivalent" are added; `-` = standard
        /// input.
        #[arg(long, value_name = "FILE.jsonl")]
        responses: Option<PathBuf>,
    },
    /// Vote over groups of responses, as a run does with what was sampled for a prompt: prints each JSON line with "extracted" (the answers) and
    /// "vote" (clusters, majority, outcome) added. Votes as by --set vote.notation, vote.extract.*, vote.min_votes, vote.tie, vote.band_low, vote.band_high.
    Vote {
        /// JSON lines with `responses`, a list of a model's whole responses to one prompt; `-` = standard input.
        #[arg(long, value_name = "FILE.jsonl")]
        groups: PathBuf,
    },
    /// Write a checkpoint of a run as a Hugging Face model directory.
    Export(ExportOptions),
    /// Give a run more steps: it goes on in its own directory, and says from now on that it was extended.
    Extend(ExtendOptions),
    /// Take back the steps behind a run's newest checkpoint, where replaying them gives other bits, as it may on a GPU: they are done anew when it goes on.
    Rewind {
        /// Directory of the run; it must be at rest.
        #[arg(value_name = "RUN_DIR")]
        run_dir: PathBuf,
        /// Go back to the checkpoint before the newest, which is damaged or gone.
        #[arg(long)]
        older: bool,
    },
    /// Turn a GGUF file of a text model into a Hugging Face model directory.
    Import {
        /// The .gguf file.
        #[arg(value_name = "FILE.gguf")]
        file: PathBuf,
        /// New directory for the model.
        #[arg(long, value_name = "DIR")]
        to: PathBuf,
        #[arg(long, value_enum, default_value_t)]
        dtype: Dtype,
    },
    /// Show how a running coordinator's run goes: a screen of text on a terminal, JSON in a pipe; --watch keeps showing it.
    Status(StatusOptions),
    /// Do a run twice, the second time with its processes killed and stopped at random, and compare: both must end with the same bits. Status 4 if they do not.
    Chaos(ChaosOptions),
    /// Make an authority, certificates and a token for a cluster of more than one machine, and print the flags that use them.
    Certs(CertsOptions),
    /// Serve the page of a run that is over or at rest, from its run directory; of several, their curves are drawn over each other.
    View {
        #[arg(value_name = "RUN_DIR", required = true)]
        run_dirs: Vec<PathBuf>,
        /// Loopback address of the page.
        #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:7071")]
        http: String,
        /// Where the training data is now, if it was moved since the run.
        #[arg(long, value_name = "PATH")]
        data: Option<PathBuf>,
    },
    /// Write one HTML file that holds a run: verdict, curves, accuracy, sample groups with images, configuration, digests.
    Report {
        #[arg(value_name = "RUN_DIR")]
        run_dir: PathBuf,
        /// File to write; without it RUN_DIR/report.html.
        #[arg(long, value_name = "FILE")]
        to: Option<PathBuf>,
        /// Where the training data is now, if it was moved since the run.
        #[arg(long, value_name = "PATH")]
        data: Option<PathBuf>,
    },
    /// Print the configuration as a run would use it, every key with its meaning.
    Config {
        /// Explain one key or section instead: meaning, default, allowed values, names elsewhere. Names of other systems are understood, too.
        #[arg(long, value_name = "KEY")]
        explain: Option<String>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
        let cli = Cli::parse_from(["coordinator", "--workers", "2", "--set", "run.steps=3", "--set", "run.seed=7"]);
        assert_eq!((cli.run.workers, cli.run.set.len()), (2, 2));
        let cli = Cli::parse_from(["coordinator", "--workers", "2", "--ranks", "4", "--device", "cuda:0,cuda:1"]);
        assert_eq!(cli.run.request().set.last().map(String::as_str), Some("learner.ranks=4"));
        assert_eq!(cli.run.device, ["cuda:0", "cuda:1"]);
        assert_eq!(cli.run.devices().learner, cli.run.device);
        let cli = Cli::parse_from(["coordinator", "--device", "cuda:1,cuda:2", "--learner-device", "cuda:0"]);
        assert_eq!((cli.run.devices().workers.len(), &*cli.run.devices().learner), (2, &["cuda:0".to_owned()][..]));
        let cli = Cli::parse_from(["coordinator", "config", "--set", "run.steps=3"]);
        assert!(matches!(cli.command, Some(Command::Config { explain: None })));
        assert_eq!(cli.run.set, ["run.steps=3"]);
        assert_eq!(["5GB", "12 kb", "7"].map(|s| size(s).unwrap()), [5_000_000_000, 12_000, 7]);
        assert!(["", "GB", "0", "1.5GB", "3TB"].iter().all(|s| size(s).is_err()));
        let line = ["coordinator", "--set", "a=1", "eval", "--set=b=2", "--json", "--set", "c=3"].map(str::to_owned);
        assert_eq!(super::super::settings(line), ["a=1", "b=2", "c=3"], "before and behind a sub-command");
        let cli = Cli::parse_from(["coordinator", "plan", "--workers", "2", "--json"]);
        assert!(matches!(cli.command, Some(Command::Plan(PlanOptions { workers: Some(2), json: true, .. }))));
        let cli = Cli::parse_from(["coordinator", "ledger", "RUN", "rescore", "--set", "vote.band_low=0.6"]);
        assert!(matches!(cli.command, Some(Command::Ledger(_))) && cli.run.set == ["vote.band_low=0.6"]);
        let cli = Cli::parse_from(["coordinator", "ledger", "RUN", "show", "3", "12", "--data", "d"]);
        assert!(cli.run.data.is_some_and(|d| d.ends_with("d")));
        let cli = Cli::parse_from(["coordinator", "probe", "--model", "m", "--data", "d", "--prompts", "8"]);
        assert!(
            matches!(cli.command, Some(Command::Probe(ProbeOptions { prompts: 8, .. }))) && cli.run.model.is_some()
        );
    }
}
