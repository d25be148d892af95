//! Short runs of the bundled model as `--device auto` makes them: with images, and with a server and a learner that
//! take turns on one GPU.

use super::check::{Check, Deadline, Finding, quote_log};
use super::short_run;
use crate::options::RunOptions;
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The largest mean difference between the server's log-probs and the learner's, in nats. Rounding in bf16 stays far
/// below it, and the first step changes the model by much more.
const TOLERANCE: f64 = 0.1;
const RUN_SETTINGS: [&str; 9] = [
    "learner.backend=torch",
    "train.precision=bf16",
    "train.checkpointing=true",
    "run.steps=2",
    "rollout.prompts_per_step=4",
    "rollout.reward=random",
    // After so large a step, no response may have an answer. Its log-probs are compared all the same.
    "objective.skip_flat_groups=false",
    "forgetting.check=false",
    "sentinel.on_trip=note",
];

/// What a run trains, and so what its server must load.
struct TrainedPart {
    name: &'static str,
    settings: &'static [&'static str],
}

const TRAINED_PARTS: [TrainedPart; 2] = [
    TrainedPart { name: "adapters", settings: &["train.lora.rank=8", "optim.learning_rate=3e-2"] },
    TrainedPart { name: "all weights", settings: &["optim.learning_rate=3e-3"] },
];

/// Runs with the first server of `run`, and a learner on `device`.
pub(super) struct TrainingTrial<'a> {
    pub run: &'a RunOptions,
    pub device: &'a str,
    pub dir: &'a Path,
    pub deadline: Deadline,
}

impl TrainingTrial<'_> {
    pub fn run_checks(&self) -> Vec<Check> {
        TRAINED_PARTS.iter().map(|part| Check::new(&format!("training {}", part.name), self.train(part))).collect()
    }

    fn train(&self, part: &TrainedPart) -> Finding {
        let dir = self.dir.join(part.name.replace(' ', "-"));
        let mut command = self.make_command(part, &dir).map_err(|e| e.to_string())?;
        self.deadline.run(&mut command).map_err(|problem| problem + &quote_logs(&dir))?;
        let metrics = fs::read_to_string(dir.join("metrics.jsonl")).map_err(|e| e.to_string())?;
        let read_mismatch = |line: &str| serde_json::from_str::<Value>(line).ok()?["mismatch_nats_mean"].as_f64();
        judge(&Vec::from_iter(metrics.lines().filter_map(read_mismatch)))
    }

    fn make_command(&self, part: &TrainedPart, dir: &Path) -> std::io::Result<Command> {
        let mut command = short_run::make_command(dir, self.device, &[&RUN_SETTINGS, part.settings].concat())?;
        command.arg("--colocate");
        command.args(self.run.engine_url.first().map(|url| format!("--engine-url={url}")));
        command.args(self.run.engine_launch.as_ref().map(|launch| format!("--engine-launch={launch}")));
        // NCCL would need a GPU of its own.
        command.args(RunOptions { engine_nccl: None, ..self.run.clone() }.engine_flags());
        Ok(command)
    }
}

/// The ends of the logs, which are deleted with the scratch directory.
fn quote_logs(dir: &Path) -> String {
    let read = |name| fs::read_to_string(dir.join(format!("logs/{name}.log"))).unwrap_or_default();
    ["worker-0", "learner-0"].map(|name| quote_log(name, &read(name))).concat()
}

/// Takes the mismatch of each step.
fn judge(mismatches: &[f64]) -> Finding {
    let &[before, after] = mismatches else { return Err("the run did not compare log-probs in both steps".into()) };
    let found =
        format!("the server's log-probs differ from the learner's by {before:.0e} nats, and then by {after:.0e}");
    if before > TOLERANCE {
        return Err(format!("{found}: it computes another model; try another version of vLLM"));
    }
    if after > TOLERANCE {
        return Err(format!("{found}: new weights do not reach it; try another version of vLLM"));
    }
    Ok(found)
}
