//! Notes on settings of a new run that may surprise the user.

use super::decisions::Topic;
use super::fit::unevaluated;
use super::request::RunRequest;
use super::unusual;
use quorum_cluster::foreign::printable;
use quorum_core::config::{self, GroundTruth, RunConfig};
use quorum_core::reward::{RewardFunction, RewardSource};
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;

/// The recipes that also change how answers are read and images are shown.
const SHORT_ANSWER_RECIPES: [&str; 4] = ["adapt", "ensemble", "ensemble_replay", "ensemble_fields"];

/// Whether sampling is truncated, so that log-probs come from a different distribution than the samples.
pub fn is_biased(config: &RunConfig) -> bool {
    config.objective.kind.samples() && (config.rollout.top_p < 1.0 || config.rollout.top_k > 0)
}

/// The warning printed if `is_biased` is true.
pub const BIASED: &str = "rollout.top_p or rollout.top_k cuts the sampling distribution, but log-probs are those of \
                          the whole one: the policy gradient is biased";

/// All notes of a new run, in the order in which they are shown. `input_notes` and `unusual_settings` were found when
/// its model and data were opened.
pub(super) fn collect_notes(
    request: &RunRequest,
    inputs: &RunInputs,
    input_notes: Vec<String>,
    unusual_settings: Vec<String>,
) -> Vec<String> {
    let config = &inputs.config;
    let examined = LOADER.examine(request.config.as_deref(), &request.set);
    let preset = examined.recipe;
    // A probe reads a copy of the data, and is given its preset only if that fits the original.
    let misplaced = preset.filter(|_| inputs.sample_only.is_none()).and_then(|name| unusual::misplaced(name, config));
    let preset_fits = preset.is_some() && misplaced.is_none();

    let mut notes = Vec::new();
    notes.extend(preset.map(config::preset_message));
    notes.extend(misplaced);
    if let Some(recipe) = examined.method {
        notes.extend(describe_implied_settings(recipe, config));
    }
    notes.extend(examined.notes);
    notes.extend(describe_reward_functions(config));
    notes.extend(describe_use_of_labels(inputs).filter(|_| !preset_fits && inputs.sample_only.is_none()));
    notes.extend(input_notes);
    notes.extend(unevaluated(config));
    if preset_fits {
        // A preset's own settings are consistent, so only report overrides that have no effect.
        notes.extend(unusual::without_effect(config));
    } else {
        // A trial has seen how the model answers.
        let had_trial = request.decisions.iter().any(|decision| decision.topic == Topic::Prompt);
        // So has the run that exported the model, and a probe is about to.
        let is_probe = inputs.sample_only == Some(SampleOnly::Probe);
        let is_known = had_trial || is_probe || config::exported::has_settings(&config.model.path);
        notes.extend(unusual_settings.into_iter().filter(|note| !is_known || note != unusual::UNASKED_BOX));
    }
    notes
}

/// Says so if the training rows' labels go unused, or may reach functions that are meant to do without them.
fn describe_use_of_labels(inputs: &RunInputs) -> Option<String> {
    const NAMED_COLUMNS: usize = 8;

    let config = &inputs.config;
    let open = inputs.list_open_columns();
    if !open.is_empty() {
        let mut names = Vec::from_iter(open.iter().take(NAMED_COLUMNS).map(|name| printable(name, 80)));
        names.extend((open.len() > NAMED_COLUMNS).then(|| "…".to_owned()));
        return Some(format!(
            "warning: the reward functions can also read {}, which may give the label away; for a run without labels, \
             remove what does from the data",
            names.join(", ")
        ));
    }
    if config.gives_function(GroundTruth::Majority) {
        return Some("no label is used; to give the functions the labels, set rollout.ground_truth=label".into());
    }
    let has_labels = inputs.train().records().iter().any(|record| record.answer.is_some());
    let is_by_vote = config.rollout.reward == RewardSource::Majority && config.learns_from_itself();
    (has_labels && is_by_vote && config.data.schema.is_empty()).then(|| {
        "the training rows have labels, which this run does not learn from; to use them, add --reward ground_truth"
            .into()
    })
}

/// Says which functions give the rewards, and what their ground truth is.
pub(crate) fn describe_reward_functions(config: &RunConfig) -> Option<String> {
    let names = RewardFunction::list(config).into_iter().map(|function| function.name);
    let names = names.chain(RewardFunction::find_majority_weight(config).map(|_| "the majority vote".to_owned()));
    let names = names.reduce(|all, name| format!("{all}, {name}"))?;
    let truth = match config.rollout.ground_truth {
        GroundTruth::Label => "the ground truth is the row's label, where it has one",
        GroundTruth::Majority => "the ground truth is the group's majority",
        GroundTruth::None => "there is no ground truth, and columns of labels are None",
    };
    Some(format!("rewards come from {names}; {truth} (rollout.ground_truth)"))
}

/// A note on the extra settings that a recipe for short answers implies, unless they were overridden.
fn describe_implied_settings(recipe: &str, config: &RunConfig) -> Option<String> {
    if !SHORT_ANSWER_RECIPES.contains(&recipe) {
        return None;
    }
    let mut implied = Vec::new();
    if config.vote.extract.whole && config.data.suffix.is_empty() {
        implied.push("expects answers of a few words");
    }
    if !config.data.tiles {
        implied.push("looks at each image as a whole (for small print, add --set data.tiles=true)");
    }
    if implied.is_empty() {
        return None;
    }
    Some(format!("the recipe {recipe} {}", implied.join(" and ")))
}
