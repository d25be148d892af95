//! The settings that Quorum chose for a run, with their reasons. The ledger keeps them for a resume.

use quorum_store::ledger::{History, Write};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Their key in the ledger.
const KEY: &str = "choices";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    Machine,
    Prompt,
    Images,
    Vote,
    Options,
    LearningRate,
    /// The run does not train, because the model has almost no clear answers.
    Declined,
}

/// One choice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub topic: Topic,
    /// What was chosen, and why.
    pub reason: String,
    /// As written after `--set`.
    pub settings: Vec<String>,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = match self.topic {
            Topic::Machine => "machine",
            Topic::Prompt => "prompt",
            Topic::Images => "images",
            Topic::Vote => "vote",
            Topic::Options => "options",
            Topic::LearningRate => "learning rate",
            Topic::Declined => "declined",
        };
        write!(f, "{topic}: {}", self.reason)
    }
}

/// The key of a `KEY=VALUE`.
pub fn read_key(setting: &str) -> &str {
    setting.split('=').next().unwrap_or_default().trim()
}

pub fn list_settings(decisions: &[Decision]) -> Vec<String> {
    decisions.iter().flat_map(|decision| decision.settings.clone()).collect()
}

/// Those of a stored run. It has none if the user named all of its settings.
pub fn read(history: &History) -> Vec<Decision> {
    history.meta.get(KEY).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Why the run does not train, if it has declined.
pub fn find_refusal(decisions: &[Decision]) -> Option<&Decision> {
    decisions.iter().find(|decision| decision.topic == Topic::Declined)
}

pub(super) fn record(decisions: &[Decision]) -> Option<Write> {
    (!decisions.is_empty()).then(|| Write::Meta { key: KEY, value: serde_json::json!(decisions).to_string() })
}
