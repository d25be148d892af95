//! Whether a command's learner and sampler can run a model.
//! This needs only config.json, so it is known before weights are downloaded.

use super::name::SCHEME;
use quorum_model::{Arithmetic, ModelConfig};
use std::path::Path;

/// The error for a contrastive model that is given in place of a VLM.
pub const ONLY_VOTES: &str =
    "this is a contrastive model, which writes no answers; give it as --voter to `quorum label` or `quorum train`";

/// Which files of a model to download.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Whole,
    /// All but the weights: enough for a plan.
    Shapes,
    /// Everything, if these backends can run the model. Otherwise the model is refused, even a local one.
    For(Backends),
}

/// What the learner and the sampler each require of a model family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backends {
    learner: Arithmetic,
    sampler: Arithmetic,
}

impl Backends {
    /// Takes whether each uses Quorum's own engine.
    pub fn new(learner_is_own: bool, sampler_is_own: bool) -> Self {
        let needed = |is_own: bool| if is_own { Arithmetic::Cpu } else { Arithmetic::Library };
        Self { learner: needed(learner_is_own), sampler: needed(sampler_is_own) }
    }

    /// Why the backends cannot run the model in `dir`, which the user calls `name`, with a command that would work.
    pub fn refusal(self, dir: &Path, name: &str) -> Option<String> {
        let family = ModelConfig::from_json(std::fs::read(dir.join("config.json")).ok()?).ok()?.family;
        if family.is_contrastive() {
            return Some(ONLY_VOTES.into());
        }
        let [torch, server] = [self.learner, self.sampler].map(|needed| needed > family.arithmetic);
        if !torch && !server {
            return None;
        }
        let mut words = vec!["quorum".to_owned()];
        let mut given = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
        let has_auto = std::env::args_os().any(|word| word == "auto" || word == "--device=auto");
        while let Some(word) = given.next() {
            match word.strip_prefix("--workers").or_else(|| word.strip_prefix("--device")).filter(|_| server) {
                Some("") => drop(given.next()),
                Some(_) => {}
                None => words.push(quoted(&word)),
            }
        }
        if server && !has_auto {
            words.push("--device auto".to_owned());
        } else {
            // There is no GPU, or the user has servers already.
            words.extend(torch.then(|| "--set learner.backend=torch".to_owned()));
            let launch = quoted(&format!("vllm serve {}", quoted(name.trim_start_matches(SCHEME))));
            let flags = format!("--workers 1 --engine-url http://127.0.0.1:8000 --engine-launch {launch}");
            words.extend(server.then_some(flags));
        }
        let kind = family.model_type;
        let command = words.join(" ");
        Some(format!(
            "Quorum's own engine does not compute {kind} models; with PyTorch and vLLM installed \
             (docs/clusters/gpus.md), run:\n  {command}"
        ))
    }
}

/// Quotes one shell word. Unlike `shell::word`, it leaves a leading dash alone, since the words include flags.
fn quoted(word: &str) -> String {
    let plain = !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "-_./:=,@+".contains(c));
    if plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
