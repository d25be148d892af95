//! The `configs` in a data set card's front matter, which list the files of each subset and split.

use globset::{GlobBuilder, GlobMatcher};
use std::path::Path;
use yaml_rust2::Yaml;

pub(super) const CARD: &str = "README.md";

#[derive(Default)]
pub(super) struct Card(pub Vec<Config>);

pub(super) struct Config {
    pub name: String,
    default: bool,
    /// Patterns, each with its split if the card names one.
    patterns: Vec<(Option<String>, String)>,
}

impl Card {
    /// A card without readable `configs` has none.
    pub fn parse(text: &str) -> Self {
        let mut lines = text.trim_start_matches('\u{feff}').trim_start().lines().map(str::trim_end);
        if lines.next() != Some("---") {
            return Self::default();
        }
        let mut front = lines.take_while(|line| *line != "---").skip_while(|line| !line.starts_with("configs:"));
        let first = front.next();
        let rest = front.take_while(|line| !line.starts_with(char::is_alphabetic));
        let yaml = first.into_iter().chain(rest).collect::<Vec<_>>().join("\n");
        let documents = quorum_core::yaml::parse(&yaml).unwrap_or_default();
        Self(documents.iter().flat_map(|document| list(&document["configs"])).filter_map(Config::parse).collect())
    }

    /// The subset of that name, or the default one.
    pub fn config(&self, name: Option<&str>) -> Option<&Config> {
        self.0
            .iter()
            .find(|c| name.map_or(c.default || c.name == "default" || self.0.len() == 1, |name| c.name == name))
    }
}

fn list(value: &Yaml) -> &[Yaml] {
    value.as_vec().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn text(value: &Yaml) -> Option<String> {
    match value {
        Yaml::String(text) | Yaml::Real(text) => Some(text.clone()),
        _ => value.as_i64().map(|number| number.to_string()),
    }
}

impl Config {
    fn parse(entry: &Yaml) -> Option<Self> {
        let dir = text(&entry["data_dir"]).map_or(String::new(), |dir| format!("{}/", dir.trim_end_matches('/')));
        let mut patterns = Vec::new();
        for files in list(&entry["data_files"]) {
            let paths = list(&files["path"]).iter().chain([files]).filter_map(text);
            patterns.extend(paths.map(|path| (text(&files["split"]), format!("{dir}{path}"))));
        }
        if patterns.is_empty() {
            patterns.push((None, format!("{dir}**")));
        }
        Some(Self { name: text(&entry["config_name"])?, default: entry["default"].as_bool() == Some(true), patterns })
    }

    pub fn splits(&self) -> Vec<String> {
        let mut names: Vec<String> = self.patterns.iter().filter_map(|(split, _)| split.clone()).collect();
        names.dedup();
        names
    }

    /// Tests whether a relative path belongs to a split, or to any.
    pub fn matcher(&self, split: Option<&str>) -> impl Fn(&Path) -> bool + use<> {
        let glob =
            |pattern: &str| GlobBuilder::new(pattern.trim_start_matches("./")).literal_separator(true).build().ok();
        let selected = self.patterns.iter().filter(|(name, _)| split.is_none() || name.as_deref() == split);
        let globs: Vec<GlobMatcher> =
            selected.filter_map(|(_, pattern)| Some(glob(pattern)?.compile_matcher())).collect();
        move |path| globs.iter().any(|glob| glob.is_match(path))
    }
}
