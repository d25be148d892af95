//! What a run needs of a server, and how that completes the server's launch command.

use super::dialect::ServerKind;
use super::vllm;
use quorum_cluster::gpus::{MODEL_PLACEHOLDER, fill_in_index};
use serde_json::Value;
use std::path::PathBuf;

/// The run's settings that a server must be launched with.
#[derive(Debug, Default)]
pub struct Needs {
    /// Rank of the adapters that it will get.
    pub lora_rank: Option<u32>,
    /// `data.min_pixels` and `data.max_pixels`, 0 = as the model says.
    pub pixels: [u64; 2],
    /// The model must cut no tiles, or fewer than its checkpoint says.
    pub untiled: bool,
    /// The processor's settings for that; SmolVLM's by default.
    pub untiled_settings: Option<Value>,
    /// The frozen and the trained tensors arrive separately, so it must keep those that an update lacks.
    pub partial_updates: bool,
    /// Full weights arrive by NCCL.
    pub nccl: bool,
    /// It shares its GPUs with the learner: it must be able to sleep, and is not started before it is needed.
    pub colocated: bool,
    /// The most responses that the worker asks for at once.
    pub sequences: usize,
    /// `None` leaves the context length to the server.
    pub context: Option<ContextLength>,
    /// The directory that `{model}` stands for.
    pub model_dir: Option<PathBuf>,
    /// The seeds of the worker's servers derive from this.
    pub seed: u64,
}

/// The context length of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContextLength {
    Tokens(usize),
    /// The longest that fits into the server's memory.
    Longest,
}

impl Needs {
    /// The image processor's settings for `untiled` or `pixels`.
    pub(super) fn image_sizes(&self) -> Option<Value> {
        if self.untiled {
            return self.untiled_settings.clone().or_else(|| Some(serde_json::json!({"do_image_splitting": false})));
        }
        if self.pixels == [0; 2] {
            return None;
        }
        let limits = ["min_pixels", "max_pixels"].into_iter().zip(self.pixels);
        Some(limits.filter(|&(_, pixels)| pixels > 0).collect())
    }
}

/// Whether it runs `vllm serve`, `sglang serve` or `sglang.launch_server`, and so takes further flags.
fn is_plain(command: &str) -> bool {
    command.split_whitespace().any(|word| matches!(word, "serve" | "sglang.launch_server"))
}

/// Its words. Flags are written with dashes or underscores, with or without an equals sign.
fn list_words(command: &str) -> Vec<String> {
    command.split_whitespace().map(|word| word.split('=').next().unwrap_or(word).replace('_', "-")).collect()
}

/// Whether the command starts vLLM, and leaves these flags to Quorum.
fn leaves_open(kind: ServerKind, command: &str, flags: &[&str]) -> bool {
    let is_given = |word: &String| word == "--config" || flags.contains(&word.as_str());
    kind == ServerKind::Vllm && is_plain(command) && !list_words(command).iter().any(is_given)
}

/// vLLM would begin with the same seed each time. SGLang draws its own.
pub(super) fn takes_seed(kind: ServerKind, command: &str) -> bool {
    leaves_open(kind, command, &["--seed"])
}

/// Whether the server can listen on a Unix socket instead of the port of `url`. SGLang cannot.
pub(super) fn takes_socket(kind: ServerKind, command: &str, url: &str) -> bool {
    let is_local = ["http://127.", "http://localhost", "http://[::1]"].iter().any(|start| url.starts_with(start));
    is_local && !command.contains("{port}") && leaves_open(kind, command, &["--host", "--port", "--uds"])
}

/// The command with its placeholders filled in. A plain one gets what deploy/README.md asks for and the command leaves
/// out.
pub(super) fn complete_command(kind: ServerKind, command: &str, n: usize, url: &str, needs: &Needs) -> String {
    let has_socket = takes_socket(kind, command, url);
    let address = url.trim_start_matches("http://");
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "80"));
    let mut command = fill_in_index(command, n).replace("{port}", port);
    if let Some(dir) = &needs.model_dir {
        command = command.replace(MODEL_PLACEHOLDER, &quorum_core::shell::path(dir));
    }
    if !is_plain(&command) {
        return command;
    }

    let given = list_words(&command);
    let given = Vec::from_iter(given.iter().map(String::as_str));
    let on_cpu =
        command.contains("VLLM_TARGET_DEVICE=cpu") || std::env::var("VLLM_TARGET_DEVICE").is_ok_and(|d| d == "cpu");

    let mut flags = Vec::new();
    if !has_socket {
        flags.extend([("--host", host.trim_matches(['[', ']']).to_owned()), ("--port", port.to_owned())]);
    }
    flags.extend(kind.dialect().flags(needs));
    if kind == ServerKind::Vllm {
        flags.extend(vllm::choose_context_flag(needs, &given));
    }
    if kind == ServerKind::Vllm && !on_cpu {
        flags.extend(vllm::gpu_flags(needs, &given));
    }
    for (flag, value) in flags {
        if !given.contains(&flag) {
            command.extend([" ", flag, " ", &value]);
        }
    }
    command.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_vllm_whose_command_names_no_address_gets_a_socket() {
        const LOCAL: &str = "http://127.0.0.1:8000";
        assert!(takes_socket(ServerKind::Vllm, "vllm serve d", LOCAL));
        assert!(!takes_socket(ServerKind::Vllm, "vllm serve d", "http://other:8000"));
        assert!(!takes_socket(ServerKind::Sglang, "sglang serve d", LOCAL));
        for own in ["./mine.sh", "vllm serve d --port=1", "podman run -p {port} vllm serve d", "vllm serve --config c"]
        {
            assert!(!takes_socket(ServerKind::Vllm, own, LOCAL), "{own}");
        }
        assert!(!takes_seed(ServerKind::Vllm, "vllm serve d --seed=1"));
    }

    #[test]
    fn what_vllm_needs_is_added_unless_it_is_said() {
        let needs = Needs { lora_rank: Some(12), pixels: [0, 50176], nccl: true, ..Needs::default() };
        let full = complete_command(
            ServerKind::Vllm,
            "CUDA_VISIBLE_DEVICES={n} vllm serve dir --port=9",
            1,
            "http://127.0.0.1:8001",
            &needs,
        );
        assert_eq!(
            full,
            "CUDA_VISIBLE_DEVICES=1 vllm serve dir --port=9 --host 127.0.0.1 --enable-scale-out  --logprobs-mode \
             processed_logprobs --enable-lora  --max-lora-rank 16 --mm-processor-kwargs '{\"max_pixels\":50176}'"
        );
        assert_eq!(
            complete_command(
                ServerKind::Sglang,
                "python -m sglang.launch_server --lora_target_modules all",
                0,
                "http://a:1",
                &needs
            ),
            "python -m sglang.launch_server --lora_target_modules all --host a --port 1 --enable-lora  \
             --max-lora-rank 12 --mm-process-config '{\"image\":{\"max_pixels\":50176}}'"
        );
        let whole = complete_command(
            ServerKind::Vllm,
            "vllm serve d",
            0,
            "http://a:1",
            &Needs { nccl: true, ..Needs::default() },
        );
        assert!(whole.ends_with(r#"--weight-transfer-config '{"backend":"nccl"}'"#), "{whole}");
        let untiled = complete_command(
            ServerKind::Vllm,
            "vllm serve d",
            0,
            "http://a:1",
            &Needs { untiled: true, ..Needs::default() },
        );
        assert!(untiled.ends_with(r#"--mm-processor-kwargs '{"do_image_splitting":false}'"#), "{untiled}");
        let own = complete_command(ServerKind::Vllm, "./mine.sh {port}", 0, "http://[::1]:8001", &Needs::default());
        assert_eq!(own, "./mine.sh 8001");
        assert!(
            complete_command(ServerKind::Vllm, "vllm serve d --port {port}", 0, "http://[::1]:8001", &Needs::default())
                .contains("--port 8001 --host ::1")
        );
    }

    #[test]
    fn vllm_on_a_gpu_leaves_room_for_the_learner_and_takes_all_sequences() {
        let added = |command: &str, colocated, sequences| {
            let needs = Needs { colocated, sequences, ..Needs::default() };
            let whole = complete_command(ServerKind::Vllm, command, 0, "http://a:1", &needs);
            whole.split_once("processed_logprobs").unwrap().1.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            added("vllm serve d", true, 320),
            "--enable-sleep-mode --gpu-memory-utilization 0.8 --max-num-seqs 320"
        );
        assert_eq!([256, 9999].map(|n| added("vllm serve d", false, n)), ["", "--max-num-seqs 1024"]);
        for own in ["--gpu_memory_utilization=0.5", "--device-memory-utilization 0.5", "--kv-cache-memory-bytes 9G"] {
            assert_eq!(added(&format!("vllm serve d {own} --max-num-seqs 8"), true, 320), "--enable-sleep-mode");
        }
        assert_eq!(added("vllm serve d --config own.yaml", true, 320), "--enable-sleep-mode");
        assert_eq!(added("VLLM_TARGET_DEVICE=cpu vllm serve d", true, 320), "");
    }

    #[test]
    fn vllm_gets_the_model_and_the_context_length() {
        let complete = |command: &str, context| {
            let needs = Needs { context: Some(context), model_dir: Some("/my models/0".into()), ..Needs::default() };
            complete_command(ServerKind::Vllm, command, 0, "http://a:1", &needs)
        };
        let whole = complete("vllm serve {model}", ContextLength::Tokens(4352));
        assert!(whole.starts_with("vllm serve '/my models/0' ") && whole.ends_with("--max-model-len 4352"), "{whole}");
        assert!(complete("vllm serve d", ContextLength::Longest).ends_with("--max-model-len auto"));
        for own in ["--max_model_len=9", "--config own.yaml"] {
            assert!(!complete(&format!("vllm serve d {own}"), ContextLength::Longest).contains("auto"));
        }
    }
}
