//! Finds the words by which messages name the inputs of this command line.

use super::RunOptions;
use quorum_cluster::typed::{self, TypedWords};
use quorum_core::shell;
use std::path::Path;
use std::process::Command;

/// Carries the words to a child run, which gets its inputs from a configuration file.
const VARIABLE: &str = "QUORUM_TYPED_WORDS";
const MODEL_KEY: &str = "model.path";

/// Records which flags gave the inputs, so that messages name those flags instead of configuration keys.
/// `bare_data` is data that was given without a flag.
pub(crate) fn remember(options: &RunOptions, bare_data: Option<&Path>) {
    let inherited = std::env::var(VARIABLE).unwrap_or_default();
    let mut words: TypedWords = serde_json::from_str(&inherited).unwrap_or_default();
    let mut add = |key: &str, word: &str, is_given: bool| {
        let mut later_settings = options.set.iter().skip(options.flag_places.locate(word));
        let is_overridden = later_settings.any(|setting| setting.split('=').next().map(str::trim) == Some(key));
        if is_given && !is_overridden {
            words.insert(key.to_owned(), word.to_owned());
        }
    };

    add(MODEL_KEY, "--model", options.model.is_some());
    add("data.train", "--data", options.data.is_some());
    add("data.test", "--test", options.test.is_some());
    add("data.choices", "--choices", options.choices.is_some());
    add("data.schema", "--schema", options.schema.is_some());
    add("data.locale", "--locale", options.locale.is_some());
    add("data.pages", "--pages", options.pages.is_some());
    add("data.split_pages", "--split-pages", options.split_pages);
    add("teacher.voters", "--voter", !options.voter.is_empty());
    if let Some(data) = bare_data {
        let key = if options.data.as_deref() == Some(data) { "data.train" } else { "data.test" };
        add(key, &shell::path(data), true);
    }
    typed::set_words(words);
}

pub(crate) fn pass_to_child(child: &mut Command) {
    let mut words = typed::words().cloned().unwrap_or_default();
    // The child's model may be a voter or a checkpoint.
    words.remove(MODEL_KEY);
    child.env(VARIABLE, serde_json::json!(words).to_string());
}
