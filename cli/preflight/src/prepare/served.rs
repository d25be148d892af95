//! The defaults that differ when a server samples, because it cannot do all that Quorum's own engine does.

use quorum_core::config::{RunConfig, apply_settings};
use quorum_data::schema::Schema;
use std::collections::BTreeSet;

/// A default that a server changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServerDefault {
    /// As written after `--set`.
    pub setting: &'static str,
    /// `None` if the run has nothing that the change would affect.
    effect: Option<&'static str>,
}

const SAMPLED_VOTES: ServerDefault = ServerDefault {
    setting: "teacher.scores=false",
    effect: Some("a server cannot score the listed answers, so the model samples answers and they vote"),
};
/// A voter's run would ask for scores even if there are no answers to score.
const UNSCORED_VOTERS: ServerDefault = ServerDefault { effect: None, ..SAMPLED_VOTES };
const WRITTEN_ANSWERS: ServerDefault = ServerDefault {
    setting: "eval.scores=false",
    effect: Some("a server cannot score the listed answers, so the model writes its answer"),
};
const NO_PROJECTOR_ADAPTER: ServerDefault = ServerDefault {
    setting: "train.lora.projector_rank=0",
    effect: Some("a server takes no adapter on the projector, so only the language model's adapters learn"),
};

impl ServerDefault {
    /// Whether a configuration has this setting already.
    pub fn holds_for(self, config: &RunConfig) -> bool {
        apply_settings(config, &[self.setting.to_owned()]).is_ok_and(|changed| changed == *config)
    }

    pub fn to_note(self) -> Option<String> {
        self.effect.map(|effect| format!("note: {effect} ({})", self.setting))
    }
}

/// The changes that let this run sample on a server. The keys that the user has `given` are left alone.
pub fn list_server_defaults(config: &RunConfig, given: &BTreeSet<String>) -> Vec<ServerDefault> {
    let has_listed_fields = Schema::from_section(&config.data)
        .is_some_and(|schema| schema.questions.iter().any(|question| !question.choices().is_empty()));
    let has_choices = !config.data.choices.is_empty() || has_listed_fields;

    let mut changes = Vec::new();
    if config.teacher.scores && has_choices {
        changes.push(SAMPLED_VOTES);
    } else if config.teacher.scores && config.teacher.has_voters() {
        changes.push(UNSCORED_VOTERS);
    }
    changes.extend(config.eval.scores.then_some(WRITTEN_ANSWERS));
    changes.extend(config.samples_with_projector_adapter().then_some(NO_PROJECTOR_ADAPTER));
    changes.retain(|change| change.setting.split_once('=').is_some_and(|(key, _)| !given.contains(key)));
    changes
}
