//! Real training steps of the bundled model, on one device and on all together, against the same step on our CPU
//! kernels.

use super::check::{Check, Deadline, Finding, together};
use quorum_cluster::member::TRY_OFFLOAD;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// How a step computes.
struct Arithmetic {
    name: &'static str,
    settings: &'static [&'static str],
    /// Absolute tolerance for the loss, and relative tolerance for the gradient norm.
    tolerance: f64,
    /// Whether a torch learner moves its shards to the host and back first.
    offload: bool,
    /// What to try if the result is wrong.
    fix: &'static str,
}

const F32: Arithmetic = Arithmetic {
    name: "f32",
    settings: &[],
    tolerance: 1e-3,
    offload: false,
    fix: "unset NVIDIA_TF32_OVERRIDE, then try another device or the other learner.backend",
};
/// As a large model is trained. The fused attention kernels of a GPU take no f32.
const BF16: Arithmetic = Arithmetic {
    name: "bf16",
    settings: &["train.precision=bf16", "train.checkpointing=true"],
    tolerance: 0.05,
    offload: true,
    fix: "use train.precision=f32 without --colocate here, or try another version of PyTorch",
};
/// The worker samples on the CPU, so every learner gets the same batch.
/// The second gradient batch's loss checks the first update's direction.
const STEP: [&str; 10] = [
    "run.steps=1",
    "rollout.prompts_per_step=16",
    "view.count=1",
    "vote.band_low=0",
    "optim.gradient_batches=2",
    "optim.warmup_steps=0",
    "eval.enabled=false",
    "data.test=",
    "cluster.listen=127.0.0.1:0",
    "cluster.http=127.0.0.1:0",
];

pub(super) struct Trial<'a> {
    pub backend: &'static str,
    pub devices: &'a [String],
    /// The number of ranks that the user requested.
    pub ranks: u32,
    pub dir: &'a Path,
    pub deadline: Deadline,
}

impl Trial<'_> {
    pub fn checks(&self) -> Vec<Check> {
        let backend = self.backend;
        let [gradient, all_reduce, bf16] = ["gradient", "all-reduce", "bf16"].map(|name| format!("{backend} {name}"));
        let on_gpu = self.devices[0].starts_with("cuda");
        let ranks = match on_gpu {
            _ if self.ranks > 1 => self.ranks as usize,
            true => self.devices.len(),
            // On the CPU, multiple native ranks need MPI, which few builds have.
            false => 1 + usize::from(backend == "torch"),
        };
        let devices = self.devices.join(",");
        let runs = [("cpu", "native", "cpu", 1), ("one", backend, &devices, 1), ("all", backend, &devices, ranks)];
        let steps = together(&runs[..2 + usize::from(ranks > 1)], |run| self.step(&F32, *run));
        let against_cpu = |step: &Result<[f64; 2], String>| compare(&F32, steps[0].clone()?, step.clone()?);
        let alone = Check::new(&gradient, against_cpu(&steps[1]));
        let hint = "on GPUs, repeat with NCCL_P2P_DISABLE=1, and give a container at least 1 GB of /dev/shm";
        let all = match steps.get(2).map(against_cpu) {
            None => Check::skipped(&all_reduce, "there is one rank"),
            Some(_) if alone.failed() => Check::skipped(&all_reduce, "one rank fails already"),
            Some(found) => Check::new(
                &all_reduce,
                found.map(|s| format!("{ranks} ranks: {s}")).map_err(|e| format!("{e}; {hint}")),
            ),
        };
        let mut checks = vec![alone, all];
        if checks.iter().any(Check::failed) {
            checks.push(Check::skipped(&bf16, "f32 fails already"));
        } else if on_gpu || backend == "torch" {
            // On the CPU, more ranks would only take longer.
            let steps = together(&[runs[0], runs[1 + usize::from(on_gpu)]], |run| self.step(&BF16, *run));
            let found = steps[0].clone().and_then(|cpu| compare(&BF16, cpu, steps[1].clone()?));
            let how = if backend == "torch" { "checkpointing and an offload" } else { "checkpointing" };
            checks.push(Check::new(&bf16, found.map(|s| format!("with {how}: {s}"))));
        }
        checks
    }

    /// Trains one step and returns its loss and gradient norm.
    fn step(
        &self,
        how: &Arithmetic,
        (name, backend, devices, ranks): (&str, &str, &str, usize),
    ) -> Result<[f64; 2], String> {
        let dir = self.dir.join(format!("{}-{}-{name}", self.backend, how.name));
        let own = [
            format!("run.dir={}", dir.display()),
            format!("learner.backend={backend}"),
            format!("learner.lanes={ranks}"),
        ];
        let mut command = Command::new(std::env::current_exe().map_err(|e| e.to_string())?);
        command.args([
            "--preset=digits-grpo",
            "--workers=1",
            "--progress=plain",
            "--learner-device",
            devices,
            "--ranks",
            &ranks.to_string(),
        ]);
        let settings = STEP.iter().chain(how.settings).copied().chain(own.iter().map(String::as_str));
        command.args(settings.flat_map(|setting| ["--set", setting])).envs(how.offload.then_some((TRY_OFFLOAD, "1")));
        self.deadline.ask(command.env_remove("QUORUM_SET")).map_err(|output| {
            // Prefer the learner's own error, since its log is deleted with the scratch directory.
            let log = std::fs::read_to_string(dir.join("logs/learner-0.log")).unwrap_or_default();
            log.lines().find_map(|line| line.strip_prefix("error: ")).map_or(output, str::to_owned)
        })?;
        let step: Value = crate::runs::json::read_json(&dir.join("metrics.jsonl")).map_err(|e| format!("{e:#}"))?;
        Ok(["loss", "grad_norm"].map(|name| step[name].as_f64().unwrap_or(f64::NAN)))
    }
}

fn compare(how: &Arithmetic, [loss, norm]: [f64; 2], found: [f64; 2]) -> Finding {
    let apart = [(found[0] - loss).abs(), (found[1] / norm - 1.0).abs()];
    let message = format!("loss and gradient norm differ from the CPU's by {:.0e} and {:.0e}", apart[0], apart[1]);
    match apart.iter().all(|x| *x <= how.tolerance) {
        true => Ok(message),
        false => Err(format!("{message}, more than {}; {}", how.tolerance, how.fix)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_or_missing_gradient_fails() {
        assert!(compare(&F32, [0.1, 2.0], [0.1005, 2.001]).is_ok());
        assert!(
            [[0.102, 2.0], [0.1, 1.0], [0.1, f64::NAN]].iter().all(|found| compare(&F32, [0.1, 2.0], *found).is_err())
        );
    }
}
