//! The GPUs and their driver, as `nvidia-smi` reports them.

use super::check::{Check, Deadline};
use std::process::Command;

const FIX: &str =
    "install NVIDIA's driver 580 or newer and reboot; in a container, pass the GPUs in, as with --gpus all";

/// Also returns the devices to test, at least one: the `requested` ones, else all GPUs, else the CPU.
pub(super) fn check(requested: Vec<String>, deadline: Deadline) -> (Check, Vec<String>) {
    let query = ["--query-gpu=name,memory.total,driver_version", "--format=csv,noheader"];
    let listed = deadline.ask(Command::new("nvidia-smi").args(query));
    let gpus: Vec<&str> = listed.iter().flat_map(|text| text.trim().lines()).collect();
    let wants_gpu = requested.iter().any(|device| device.starts_with("cuda"));
    let check = match (&listed, gpus.first().and_then(|gpu| gpu.rsplit_once(", "))) {
        (_, Some((gpu, version))) => Check::new("driver", Ok(format!("version {version}, {} × {gpu}", gpus.len()))),
        (Err(output), _) if output.contains("(os error 2)") => match wants_gpu {
            true => Check::new("driver", Err(format!("nvidia-smi is not on PATH; {FIX}"))),
            false => Check::skipped("driver", "nvidia-smi is not on PATH, so the checks run on the CPU"),
        },
        (Ok(output) | Err(output), _) => {
            Check::new("driver", Err(format!("nvidia-smi lists no GPU ({}); {FIX}", output.trim())))
        }
    };
    let visible = std::env::var("CUDA_VISIBLE_DEVICES").map_or(usize::MAX, |list| list.split_terminator(',').count());
    let devices = match gpus.len().min(visible) {
        _ if !requested.is_empty() => requested,
        n if n > 0 && !check.failed() => (0..n).map(|i| format!("cuda:{i}")).collect(),
        _ => vec!["cpu".to_owned()],
    };
    (check, devices)
}
