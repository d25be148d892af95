//! Finds and runs llama.cpp's converter.

use super::part::GgufPart;
use super::source;
use anyhow::{Context, anyhow, ensure};
use quorum_cluster::logging::notify;
use quorum_cluster::process::ask;
use quorum_core::shell;
use quorum_model::Checkpoint;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SCRIPT: &str = "convert_hf_to_gguf.py";
/// Leaves out the layers for speculative decoding. The converter refuses it for models and parts that cannot have any.
const NO_DRAFT_LAYERS: &str = "--no-mtp";
/// For one file of a large model on a slow disk.
const TIMEOUT: Duration = Duration::from_secs(4 * 3600);

pub(super) struct Converter {
    script: PathBuf,
}

impl Converter {
    /// The script that was given, or else the first in the usual places.
    pub fn find(given: Option<&Path>) -> anyhow::Result<Self> {
        if let Some(given) = given {
            let script = if given.is_dir() { given.join(SCRIPT) } else { given.to_owned() };
            ensure!(
                script.is_file(),
                "--converter: there is no {}; give llama.cpp's {SCRIPT}, or its folder",
                script.display()
            );
            return Ok(Self { script });
        }
        let mut scripts = list_search_dirs().into_iter().map(|dir| dir.join(SCRIPT));
        let script = scripts.find(|script| script.is_file()).with_context(|| {
            format!(
                "--format gguf needs llama.cpp's {SCRIPT}: run `git clone --depth 1 \
                 https://github.com/ggml-org/llama.cpp` here and `pip install torch transformers sentencepiece`, or \
                 name it with --converter"
            )
        })?;
        Ok(Self { script })
    }

    /// Converts one part of `model`, which lies in `source`, to `file`.
    pub fn convert(
        &self,
        source: &Path,
        model: &Checkpoint,
        part: GgufPart,
        dtype: &str,
        file: &Path,
    ) -> anyhow::Result<()> {
        let script = shell::path(&self.script);
        notify(&format!("{script} writes {} …", part.file_name()));
        let run = |flag: Option<&str>| {
            let mut command = Command::new("python3");
            command.arg(&self.script).arg(source).args(["--outtype", dtype, "--outfile"]).arg(file).args(flag);
            ask(&mut command, TIMEOUT)
        };
        let outcome = match part {
            GgufPart::Vision => run(Some("--mmproj")),
            GgufPart::Decoder if source::drops_draft_layers(model) => match run(Some(NO_DRAFT_LAYERS)) {
                // An older converter does not know the flag. A newer one fails without the key, unless it has the flag.
                Err(why) if why.contains(NO_DRAFT_LAYERS) => {
                    source::undeclare_draft_layers(source)?;
                    run(None)
                }
                outcome => outcome,
            },
            GgufPart::Decoder => run(None),
        };
        outcome.map_err(|why| anyhow!("python3 {script} failed: {why}; {}", suggest_cure(&why)))?;
        let written = File::open(file).and_then(|written| written.sync_all());
        written.with_context(|| format!("{script} wrote no {}; use a newer llama.cpp", part.file_name()))
    }
}

/// The folders that may hold the script, in the order in which they are tried.
fn list_search_dirs() -> Vec<PathBuf> {
    let path = Vec::from_iter(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    let mut dirs = path.clone();
    for dir in &path {
        if let Ok(server) = dir.join("llama-server").canonicalize() {
            // A checkout has its server in build/bin, so the script may be up to three levels above it.
            dirs.extend(server.ancestors().skip(1).take(3).map(Path::to_owned));
        }
    }
    dirs.push(PathBuf::from("llama.cpp"));
    if let Some(home) = std::env::home_dir() {
        dirs.push(home.join("llama.cpp"));
    }
    dirs
}

fn suggest_cure(failure: &str) -> &'static str {
    if failure.contains("ModuleNotFoundError") || failure.contains("ImportError") {
        "install its packages for the python3 on the PATH: pip install torch transformers sentencepiece"
    } else {
        "it needs python3, and a llama.cpp that knows this model"
    }
}
