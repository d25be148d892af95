//! `--choices LIST`, and the settings that follow from it.

use quorum_data::ChoiceList;
use std::path::PathBuf;

/// The parsed `--choices` file.
#[derive(Debug, Clone)]
pub struct ChoiceFile {
    pub path: PathBuf,
    list: ChoiceList,
}

impl ChoiceFile {
    pub(super) fn read(path: &str) -> Result<Self, String> {
        Ok(Self { list: ChoiceList::from_argument(path)?, path: path.into() })
    }

    pub(super) fn settings(&self) -> [String; 2] {
        format_settings(self.list.clone())
    }
}

fn format_settings(list: ChoiceList) -> [String; 2] {
    let answers = toml::Value::from(list.answers);
    let ids = toml::Value::from(list.ids);
    [format!("data.choices={answers}"), format!("data.choice_ids={ids}")]
}
