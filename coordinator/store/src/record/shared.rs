//! What leaves the machine in a report or for a tracker. Paths lose their folders, which name people and projects.

use quorum_core::config::{RunConfig, sources, to_table};
use serde_json::Value;
use std::path::Path;

/// Characters that may stand before a path in a text. With the closing ones, they also end it.
const BEFORE_PATH: &str = "'\"`([=,";
const AFTER_PATH: &str = ")];";
/// Fields that hold the data's and the model's own words, in which a slash need not begin a path.
const VERBATIM: [&str; 6] = ["question", "text", "response", "answer", "label", "majority"];

/// The repository's name for a folder of the hub's cache, and otherwise the last component.
pub fn shorten_path(path: &str) -> String {
    let last_component = || Some(Path::new(path).file_name()?.to_string_lossy().into_owned());
    quorum_hub::named(path).or_else(last_component).unwrap_or_else(|| path.to_owned())
}

/// The settings without keys and folders.
pub fn share_settings(config: &RunConfig) -> toml::Table {
    let mut shown = config.published();
    for voter in &mut shown.teacher.voters {
        *voter = quorum_core::fusion::voter::name(voter);
    }
    for places in list_paths(&mut shown) {
        sources::edit(places, |place| *place = shorten_path(place));
    }
    let mut table = to_table(&shown).unwrap_or_default();
    table.iter_mut().for_each(|(_, section)| shorten_setting(section));
    table
}

/// The settings that name a run's inputs and its directory.
fn list_paths(config: &mut RunConfig) -> Vec<&mut String> {
    let data = &mut config.data;
    let mut paths = vec![
        &mut config.run.dir,
        &mut config.model.path,
        &mut data.train,
        &mut data.train_labels,
        &mut data.test,
        &mut data.image_root,
        &mut config.teacher.run,
        &mut config.forgetting.questions,
    ];
    paths.extend(&mut config.rollout.reward_functions);
    paths.extend(&mut config.teacher.voters);
    paths.extend(&mut config.teacher.known_labels);
    paths.extend(&mut config.replay.sources);
    paths
}

/// Covers every other setting, so that a new one cannot leak a path. A prompt such as `/no_think` has no folder.
fn shorten_setting(value: &mut toml::Value) {
    match value {
        toml::Value::String(text) if has_folder(text) && !text.contains('\n') => *text = shorten_path(text),
        toml::Value::String(text) => *text = shorten_paths_in(text),
        toml::Value::Array(items) => items.iter_mut().for_each(shorten_setting),
        toml::Value::Table(table) => table.iter_mut().for_each(|(_, item)| shorten_setting(item)),
        _ => {}
    }
}

/// Whether the text is an absolute path with at least one folder.
fn has_folder(text: &str) -> bool {
    text.starts_with('/') && text.trim_matches('/').contains('/')
}

/// Shortens each word that is an absolute path.
fn shorten_paths_in(text: &str) -> String {
    let is_separator = |c: char| c.is_whitespace() || BEFORE_PATH.contains(c) || AFTER_PATH.contains(c);
    let mut shortened = String::new();
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        shortened += &if has_folder(word) { shorten_path(word) } else { word.to_owned() };
        shortened += &piece[word.len()..];
    }
    shortened
}

/// Shortens the paths in what a run says of itself, such as its notes and its advice.
pub struct PathShortener {
    /// The run's own absolute paths, longest first. Unlike others, they are also found if they contain spaces.
    known: Vec<String>,
}

impl PathShortener {
    /// `run_dir` is where the run is now.
    pub fn new(config: &RunConfig, run_dir: &str) -> Self {
        let mut known = vec![run_dir.to_owned()];
        for places in list_paths(&mut config.clone()) {
            known.extend(sources::split(places));
        }
        known.retain(|path| has_folder(path));
        known.sort_by_key(|path| std::cmp::Reverse(path.len()));
        Self { known }
    }

    /// Shortens the paths in all strings of a document.
    pub fn shorten(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = shorten_paths_in(&self.shorten_known(text)),
            Value::Array(items) => items.iter_mut().for_each(|item| self.shorten(item)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    match field {
                        Value::String(text) if VERBATIM.contains(&name.as_str()) => *text = self.shorten_known(text),
                        field => self.shorten(field),
                    }
                }
            }
            _ => {}
        }
    }

    fn shorten_known(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for path in &self.known {
            text = text.replace(path.trim_end_matches('/'), &shorten_path(path));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_setting_keeps_a_folder_and_prompts_stay() {
        let mut config = RunConfig::default();
        config.model.path = "/home/jane doe/hub/models--org--tiny/snapshots/abc".into();
        config.data.train = r#"["/home/jane doe/a.jsonl","jane/b.jsonl"]"#.into();
        config.data.suffix = "/no_think".into();
        config.cluster.token_file = "/home/jane doe/certs/token".into();
        config.teacher.voters = vec!["/home/jane doe/votes.jsonl".into()];
        let settings = share_settings(&config);
        assert!(!settings.to_string().contains("jane") && !settings.to_string().contains("doe/"), "{settings}");
        assert_eq!(settings["model"]["path"].as_str(), Some("org/tiny"));
        assert_eq!(settings["data"]["train"].as_str(), Some(r#"["a.jsonl","b.jsonl"]"#));
        assert_eq!(settings["data"]["suffix"].as_str(), Some("/no_think"));
    }

    #[test]
    fn notes_lose_their_folders_and_questions_stay() {
        let mut document = json!({
            "advice": ["`quorum export '/home/jane doe/run' --step 3`", "not found (/mnt/x/a.png: gone) 1/2"],
            "question": "What does /usr/bin/env do at https://a.example/b/c?",
        });
        PathShortener::new(&RunConfig::default(), "/home/jane doe/run").shorten(&mut document);
        assert_eq!(document["advice"], json!(["`quorum export 'run' --step 3`", "not found (a.png: gone) 1/2"]));
        assert_eq!(document["question"], "What does /usr/bin/env do at https://a.example/b/c?");
    }
}
