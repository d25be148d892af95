//! The addresses and launch commands of servers that Quorum places itself.

use super::card::Card;
use crate::process::python;
use quorum_core::footprint::SERVER_SHARE;
use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// In a launch command, the worker replaces this with a directory that holds the run's model.
pub const MODEL_PLACEHOLDER: &str = "{model}";
/// In a launch command, this stands for the visible GPU with the server's index.
const GPU_PLACEHOLDER: &str = "{gpu}";
/// A server binds its port much later, so the ports lie below those that the kernel hands out in the meantime.
const PORTS: Range<u64> = 20_000..32_000;
const PORT_TRIALS: u64 = 10_000;

/// The `vllm` beside Quorum's Python, or else the one on the PATH.
pub fn find_vllm() -> Option<PathBuf> {
    let python = python();
    let beside = Path::new(python.get_program()).with_file_name("vllm");
    if beside.is_absolute() && beside.is_file() { Some(beside) } else { find_on_path("vllm") }
}

/// # Errors
/// vLLM is not installed.
pub fn require_vllm() -> Result<(), String> {
    let missing = "vLLM, which samples on GPUs, is not installed; in Quorum's source directory, run: \
                   pip install '.[gpu]' (docs/clusters/gpus.md)";
    find_vllm().map(drop).ok_or_else(|| missing.to_owned())
}

pub(super) fn find_on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}

/// The command that serves the run's model on each of these cards: the user's `own`, or else plain vLLM, with the flags
/// that save memory. The worker adds those that depend on the run's settings.
///
/// # Errors
/// The user's command spreads one server over several GPUs.
pub fn format_server_command(own: Option<&str>, cards: &[Card]) -> Result<String, String> {
    let vllm = find_vllm().unwrap_or_else(|| "vllm".into());
    let plain = || format!("{} serve {MODEL_PLACEHOLDER}", quorum_core::shell::path(&vllm));
    let mut command = own.map_or_else(plain, str::to_owned);
    // Flags are written with dashes or underscores, and some take a dotted name.
    let words = command.replace('_', "-").replace('=', " ");
    let words: Vec<&str> = words.split_whitespace().collect();
    let has_any = |flags: &[&str]| words.iter().any(|word| flags.iter().any(|flag| word.starts_with(flag)));

    let is_parallel = |pair: &[&str]| matches!(pair[0], "--tensor-parallel-size" | "-tp") && pair[1] != "1";
    if words.windows(2).any(is_parallel) && !has_any(&["CUDA-VISIBLE-DEVICES"]) {
        return Err(
            "--device auto gives each server one GPU; for tensor parallelism, name the server with --engine-url, \
                    and its GPUs with CUDA_VISIBLE_DEVICES in --engine-launch"
                .to_owned(),
        );
    }
    if !words.contains(&"serve") || command.contains("sglang") || has_any(&["--config"]) {
        return Ok(command);
    }

    if !has_any(&["--gpu-memory-utilization", "--device-memory-utilization", "--kv-cache-memory"]) {
        let share = cards.iter().map(Card::server_share).fold(SERVER_SHARE, f64::min);
        command += &format!(" --gpu-memory-utilization {share}");
    }
    if !has_any(&["--limit-mm-per-prompt"]) {
        // vLLM would set memory aside for the longest video.
        command += " --limit-mm-per-prompt.video 0";
    }
    if !has_any(&["--mm-processor-cache-gb"]) {
        // Its cache of images takes up to 8 GiB of RAM, and a step seldom sends an image twice.
        command += " --mm-processor-cache-gb 0";
    }
    Ok(command)
}

/// Confines a launch command to one GPU, unless it chooses its own. `None` is the GPU with the server's index.
pub fn assign_gpu(command: &str, uuid: Option<&str>) -> String {
    let gpu = uuid.unwrap_or(GPU_PLACEHOLDER);
    if command.contains(super::VISIBLE_VARIABLE) {
        return command.replace(GPU_PLACEHOLDER, gpu);
    }
    format!("export {}={gpu}; {command}", super::VISIBLE_VARIABLE)
}

/// Replaces `{n}` in a launch command with the server's index, and `{gpu}` with that entry of the visible GPUs.
pub fn fill_in_index(command: &str, index: usize) -> String {
    let number = index.to_string();
    let visible = super::read_visible_list().unwrap_or_default();
    let gpu = visible.split(',').nth(index).filter(|entry| !entry.is_empty()).unwrap_or(&number);
    command.replace("{n}", &number).replace(GPU_PLACEHOLDER, &quorum_core::shell::word(gpu))
}

/// Loopback URLs whose ports are free now. They are random, so that two runs on one machine do not take the same.
///
/// # Errors
/// There are too few free ports.
pub fn find_free_urls(count: usize) -> Result<Vec<String>, String> {
    let random = RandomState::new();
    let mut urls = Vec::new();
    // Each port stays bound until all are chosen, so that none is chosen twice.
    let mut listeners = Vec::new();
    for trial in 0..PORT_TRIALS {
        if urls.len() == count {
            return Ok(urls);
        }
        let port = PORTS.start + random.hash_one(trial) % (PORTS.end - PORTS.start);
        let address = format!("127.0.0.1:{port}");
        if let Ok(listener) = TcpListener::bind(&address) {
            listeners.push(listener);
            urls.push(format!("http://{address}"));
        }
    }
    Err(format!("no port from {} to {} is free for a server; name one with --engine-url", PORTS.start, PORTS.end))
}
