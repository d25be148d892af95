//! `--device auto` with a stand-in for `nvidia-smi`, and a `vllm` that only records how it was started.
//! `tests/torch/test_auto.py` has the runs that need PyTorch.

mod choice;
mod fit_table;
mod images;
mod servers;

use quorum_tests::{coordinator, repository};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const RECORDING_VLLM: &str = r#"#!/bin/sh
test -s "$2/model.safetensors" && echo "$CUDA_VISIBLE_DEVICES $*" >> "$(dirname "$0")/started"
sleep 2
echo "(EngineCore pid=7) ValueError: No available memory for the cache blocks." >&2
exit 1
"#;

/// A working directory on a machine of `tests/fixtures/gpus`.
struct Machine {
    home: tempfile::TempDir,
    gpus: &'static str,
    visible: Option<&'static str>,
}

/// What a command printed.
struct Printed {
    is_success: bool,
    stdout: String,
    stderr: String,
}

impl Machine {
    /// It has the small models `qwen` and `smolvlm`, the shapes of Qwen2.5-VL-3B as `3b`, and `questions.jsonl`.
    fn new(gpus: &'static str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path();
        let fixtures = repository().join("tests/fixtures");
        fs::copy(fixtures.join("images/img_84x56.png"), dir.join("a.png")).unwrap();
        fs::write(dir.join("vllm"), RECORDING_VLLM).unwrap();
        fs::set_permissions(dir.join("vllm"), fs::Permissions::from_mode(0o755)).unwrap();
        for (name, fixture) in [("qwen", "qwen2_5_vl"), ("smolvlm", "smolvlm")] {
            std::os::unix::fs::symlink(fixtures.join(fixture), dir.join(name)).unwrap();
        }
        fs::write(dir.join("questions.jsonl"), "{\"question\": \"What is it?\", \"image\": \"a.png\"}\n".repeat(512))
            .unwrap();

        let published: Vec<Value> =
            serde_json::from_slice(&fs::read(fixtures.join("published_configs.json")).unwrap()).unwrap();
        let three_billion = published.iter().find(|model| model["name"] == "Qwen2.5-VL-3B-Instruct").unwrap();
        fs::create_dir(dir.join("3b")).unwrap();
        fs::write(dir.join("3b/config.json"), three_billion["config"].to_string()).unwrap();
        Self { home, gpus, visible: None }
    }

    fn with_visible(self, list: &'static str) -> Self {
        Self { visible: Some(list), ..self }
    }

    fn dir(&self) -> &Path {
        self.home.path()
    }

    fn enter(&self, mut command: Command) -> Command {
        let mocks = repository().join("tests/fixtures/gpus");
        let path = format!("{}:{}:{}", self.dir().display(), mocks.display(), std::env::var("PATH").unwrap());
        command.current_dir(self.dir()).env("PATH", path).env("FAKE_GPUS", self.gpus);
        command.env("QUORUM_SET", "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0");
        match self.visible {
            Some(list) => command.env("CUDA_VISIBLE_DEVICES", list),
            None => command.env_remove("CUDA_VISIBLE_DEVICES"),
        };
        command
    }

    fn quorum(&self, line: &str) -> Command {
        self.enter(coordinator(&Vec::from_iter(line.split_whitespace())))
    }

    fn run(&self, line: &str) -> Printed {
        let output = self.quorum(line).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Printed { is_success: output.status.success(), stdout, stderr }
    }

    /// The standard error of a command that must succeed.
    fn succeed(&self, line: &str) -> String {
        let printed = self.run(line);
        assert!(printed.is_success, "{line}: {}", printed.stderr);
        printed.stderr
    }

    /// The standard error of a command that must fail.
    fn refuse(&self, line: &str) -> String {
        let printed = self.run(line);
        assert!(!printed.is_success, "{line}: {}", printed.stderr);
        printed.stderr
    }

    /// Whether or not PyTorch is installed.
    fn plan(&self, line: &str) -> Value {
        let printed = self.run(&format!("plan questions.jsonl --json {line}"));
        serde_json::from_str(&printed.stdout).unwrap_or_else(|_| panic!("{line}: {}", printed.stderr))
    }

    /// The distinct servers that were started on a model with weights, each as its GPU and its arguments.
    fn list_started(&self) -> Vec<String> {
        let text = fs::read_to_string(self.dir().join("started")).unwrap_or_default();
        let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
        lines.sort();
        lines.dedup_by(|a, b| a.split(' ').next() == b.split(' ').next());
        lines
    }
}

fn assert_contains(text: impl ToString, parts: &[&str]) {
    let text = text.to_string();
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in: {text}");
    }
}
