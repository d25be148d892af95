//! Which options and keys a command may ignore. Whatever it does not use, and is not listed as harmless, is an error.
//!
//! Lists are separated by spaces. An option has its dashes, and a name that ends in a dot stands for a whole section.

use crate::commands::placement::find_named_run;
use crate::commands::research::synthesize::Mode;
use crate::commands::{Cli, Command};
use quorum_cluster::gpus::AUTO;
use quorum_core::config::sources::expand_home;
use std::path::{Path, PathBuf};

/// They take the command line of `train` to preview that run, so what they do not use gets only a warning.
pub const PREVIEWS: &str = "plan probe config doctor data";

/// They say where and how fast a command computes, or what it shows meanwhile.
pub const HARMLESS_OPTIONS: &str = "--workers --device --int8 --learner-device --ranks --group-seconds --colocate \
    --engine-url --engine --engine-launch --engine-dir --engine-nccl --host --insecure --continue --stay --progress \
    --report-to --trace --otlp --exec-on-step";

/// The same among the keys.
pub const MACHINE_KEYS: &str = "cluster. cache. learner.threads";

/// They are plainly about training steps, so a command that reads other keys and trains nothing may ignore them.
pub const TRAINING_KEYS: &str = "run. objective. optim. train. replay. checkpoint. sentinel. learner. forgetting. \
    judge. eval.enabled eval.every eval.loss teacher.every teacher.rate teacher.final_rate rollout.prompts_per_step \
    rollout.max_lag rollout.partial rollout.refill rollout.train_size rollout.blind_share \
    rollout.overlong_buffer view.shift view.rotate view.scale view.contrast view.ramp_steps \
    view.crop view.fixed";

/// They are about a run's test, which these commands do not make: `answer` takes every row, and `compare` is greedy.
pub const TEST_KEYS: [(&str, &str); 2] =
    [("answer synthesize", "eval.questions"), ("compare", "eval.temperature eval.samples")];

/// What a sample-only run takes from its command's configuration (`runs/scratch.rs`).
const SAMPLING_KEYS: &str = "run.seed model. template. data. vote. train.precision view.rotate_options \
    learner.backend rollout.max_new_tokens rollout.max_prompt_tokens rollout.reward_seconds";
const VOTE_FILTERS: &str = "vote.min_votes vote.min_answered";

/// The keys of `--set` that a command reads.
pub struct KeyUse {
    pub command: &'static str,
    pub reads: &'static [&'static str],
    pub except: &'static [&'static str],
}

/// A command that takes `--set` and is not listed here reads every key, or checks the keys itself.
pub const KEY_USES: &[KeyUse] = &[
    KeyUse {
        command: "eval",
        reads: &[SAMPLING_KEYS, "eval."],
        except: &[VOTE_FILTERS, "eval.enabled eval.every eval.loss"],
    },
    KeyUse {
        command: "answer",
        reads: &[SAMPLING_KEYS, "eval.max_new_tokens eval.scores eval.temperature"],
        except: &[VOTE_FILTERS, "data.test"],
    },
    KeyUse {
        command: "ask",
        reads: &[SAMPLING_KEYS, "eval.max_new_tokens eval.scores"],
        except: &["data.train data.test data.template data.schema data.split_pages"],
    },
    KeyUse { command: "compare", reads: &[SAMPLING_KEYS, "eval.max_new_tokens eval.scores forgetting."], except: &[] },
    KeyUse {
        command: "synthesize",
        reads: &[SAMPLING_KEYS],
        except: &[VOTE_FILTERS, "vote.band_low vote.band_high data.paraphrases"],
    },
    KeyUse {
        command: "label",
        reads: &[SAMPLING_KEYS, "teacher. pool."],
        except: &["data.test pool.keep teacher.views teacher.view_strength"],
    },
    KeyUse { command: "grade", reads: &["vote."], except: &[] },
    KeyUse { command: "vote", reads: &["vote."], except: &[] },
];

/// What to give in place of an option or a key that a command does not use.
pub struct Alternative {
    pub commands: &'static str,
    pub unused: &'static str,
    /// If this is given too, it settles the matter, and the other may be ignored.
    pub instead: &'static str,
}

pub const ALTERNATIVES: &[Alternative] = &[
    Alternative { commands: "eval", unused: "--data", instead: "--test" },
    Alternative { commands: "eval", unused: "rollout.group_size teacher.samples", instead: "eval.samples" },
    Alternative { commands: "eval answer", unused: "rollout.temperature", instead: "eval.temperature" },
    Alternative { commands: "answer", unused: "eval.samples rollout.group_size", instead: "--samples" },
    Alternative { commands: "label", unused: "eval.samples rollout.group_size", instead: "teacher.samples" },
    Alternative { commands: "label", unused: "eval.temperature rollout.temperature", instead: "teacher.temperature" },
    Alternative { commands: "label", unused: "eval.max_new_tokens", instead: "teacher.max_new_tokens" },
    Alternative { commands: "compare", unused: "eval.questions", instead: "--judgements" },
    Alternative { commands: "synthesize", unused: "rollout.temperature eval.temperature", instead: "--temperature" },
    Alternative { commands: "synthesize", unused: "rollout.group_size eval.samples", instead: "--votes" },
    Alternative { commands: "synthesize", unused: "vote.band_low vote.band_high", instead: "--band" },
    Alternative { commands: "synthesize", unused: "eval.max_new_tokens", instead: "rollout.max_new_tokens" },
    Alternative { commands: "ledger", unused: "--voter-weight", instead: "teacher.weights" },
];

/// Options and keys that are an error in certain circumstances, or for a reason of their own.
pub struct Conflict {
    pub commands: &'static str,
    pub given: &'static str,
    pub applies: fn(&Cli) -> bool,
    /// Continues the sentence "`quorum COMMAND` does not use OPTION".
    pub reason: &'static str,
}

pub const CONFLICTS: &[Conflict] = &[
    Conflict {
        commands: "eval answer label synthesize export import report peers chaos",
        given: "--out",
        applies: |_| true,
        reason: "; it writes to --to",
    },
    Conflict {
        commands: "train resume extend",
        given: "--out run.dir",
        applies: names_other_directory,
        reason: " for a run that has begun, which stays in its directory; to branch off, resume a copy of it",
    },
    Conflict {
        commands: "eval answer ask compare",
        given: "--preset preset train.lora.",
        applies: has_run,
        reason: " with a run directory, which supplies the model and its settings",
    },
    Conflict {
        commands: "eval answer ask",
        given: "model.path",
        applies: has_run,
        reason: " with a run directory, which supplies the model",
    },
    Conflict {
        commands: "answer",
        given: "eval.temperature",
        applies: |cli| matches!(&cli.command, Some(Command::Answer(options)) if options.samples == 0),
        reason: " without --samples N, because its response is greedy",
    },
    Conflict {
        commands: "compare",
        given: "--test data.test",
        applies: |cli| cli.run.data.is_some(),
        reason: " together with --data; name the held-out questions once",
    },
    Conflict {
        commands: "compare",
        given: "--test",
        applies: |cli| matches!(&cli.command, Some(Command::Compare(options)) if options.pseudo_labels),
        reason: " with --pseudo-labels, which are compared on the training data",
    },
    Conflict {
        commands: "synthesize",
        given: "--sure --check",
        applies: |cli| !has_mode(cli, &[Mode::Pairs]),
        reason: " without --mode pairs",
    },
    Conflict {
        commands: "synthesize",
        given: "--band",
        applies: |cli| has_mode(cli, &[Mode::Pairs, Mode::Describe]),
        reason: " in this mode, which takes no vote on new questions",
    },
    Conflict {
        commands: "synthesize",
        given: "--band --sure --check",
        applies: |cli| matches!(&cli.command, Some(Command::Synthesize(options)) if options.votes == 0),
        reason: " with --votes 0, which keeps everything",
    },
    Conflict {
        commands: "synthesize",
        given: "--each",
        applies: |cli| has_mode(cli, &[Mode::Describe]),
        reason: " with --mode describe, which writes one description for each row",
    },
    Conflict {
        commands: "export import",
        given: "--int8",
        applies: |_| true,
        reason: "; --dtype chooses the number format of the weights",
    },
    Conflict {
        commands: "status view review",
        given: "--host",
        applies: |_| true,
        reason: "; --http names the address",
    },
    Conflict { commands: "data", given: "--resume", applies: |_| true, reason: "; give the run as --model" },
    Conflict {
        commands: "config",
        given: "--device",
        applies: |cli| cli.run.device.iter().any(|device| device.starts_with(AUTO)),
        reason: " auto; `quorum plan` shows the settings that it chooses",
    },
];

fn has_run(cli: &Cli) -> bool {
    find_named_run(cli).is_some()
}

fn has_mode(cli: &Cli, modes: &[Mode]) -> bool {
    matches!(&cli.command, Some(Command::Synthesize(options)) if modes.contains(&options.mode))
}

/// Whether `--out` or `run.dir` is another directory than that of the run to go on with.
fn names_other_directory(cli: &Cli) -> bool {
    let Some(run) = find_named_run(cli) else { return false };
    let from_key = cli.run.set.iter().rev().find_map(|setting| setting.strip_prefix("run.dir="));
    let from_key = from_key.map(|dir| PathBuf::from(expand_home(dir.trim_matches(['"', '\'']))));
    let resolve = |dir: &Path| dir.canonicalize().ok();
    from_key.or_else(|| cli.run.out.clone()).is_some_and(|dir| resolve(&dir) != resolve(&run))
}
