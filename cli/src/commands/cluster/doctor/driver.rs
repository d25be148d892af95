//! The GPUs and their driver, as `nvidia-smi` reports them.

use super::check::{Check, Deadline, Finding};
use quorum_cluster::gpus::is_driver_too_old;
use std::process::Command;

const FIX: &str =
    "install NVIDIA's driver 580 or newer and reboot; in a container, pass the GPUs in, as with --gpus all";

/// Checks the driver, and returns at least one device to test: the `requested` ones, else all GPUs, else the CPU.
pub(super) fn check(requested: Vec<String>, deadline: Deadline) -> (Check, Vec<String>) {
    let query = ["--query-gpu=name,memory.total,driver_version", "--format=csv,noheader"];
    let listed = deadline.run(Command::new("nvidia-smi").args(query));
    let gpus: Vec<&str> = listed.iter().flat_map(|text| text.trim().lines()).collect();
    let wants_gpu = requested.iter().any(|device| device.starts_with("cuda"));
    let check = interpret_listing(&listed, &gpus, wants_gpu);
    if !requested.is_empty() {
        return (check, requested);
    }

    let visible = std::env::var("CUDA_VISIBLE_DEVICES").map_or(usize::MAX, |list| list.split_terminator(',').count());
    let usable = gpus.len().min(visible);
    if usable == 0 || check.has_failed() {
        return (check, vec!["cpu".to_owned()]);
    }
    (check, (0..usable).map(|index| format!("cuda:{index}")).collect())
}

/// `listed` is the outcome of `nvidia-smi`, and `gpus` holds its lines if it succeeded.
fn interpret_listing(listed: &Finding, gpus: &[&str], wants_gpu: bool) -> Check {
    if let Some((gpu, version)) = gpus.first().and_then(|line| line.rsplit_once(", ")) {
        let found = format!("version {version}, {} × {gpu}", gpus.len());
        if is_driver_too_old(version) {
            return Check::new("driver", Err(format!("{found}: it is too old for CUDA 13; {FIX}")));
        }
        return Check::new("driver", Ok(found));
    }
    let (Ok(output) | Err(output)) = listed;
    let is_missing = listed.is_err() && output.contains("(os error 2)");
    if !is_missing {
        Check::new("driver", Err(format!("nvidia-smi lists no GPU ({}); {FIX}", output.trim())))
    } else if wants_gpu {
        Check::new("driver", Err(format!("nvidia-smi is not on PATH; {FIX}")))
    } else {
        Check::skipped("driver", "nvidia-smi is not on PATH, so the checks run on the CPU")
    }
}
