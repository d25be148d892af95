//! `--choices LIST`, and the settings that follow from it.

use quorum_core::config::load_resolved;
use quorum_data::ChoiceList;
use quorum_preflight::prepare::RunRequest;
use quorum_store::rundir::CONFIG;
use std::path::{Path, PathBuf};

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

    /// Makes the request use the choices of the run in `dir`, if this file still gives them under that run's rules.
    /// The current rules may read the same file differently.
    pub(crate) fn reuse_stored_choices(&self, dir: &Path, request: &mut RunRequest) {
        let Ok(stored) = load_resolved(&dir.join(CONFIG), &[]) else { return };
        let list = if stored.data.speaks_choices() {
            ChoiceList::read_with_decorations(&self.path)
        } else {
            ChoiceList::read_literally(&self.path)
        };
        if let Ok(list) = list
            && list.answers == stored.data.choices
        {
            request.set.extend(format_settings(list));
        }
    }
}

fn format_settings(list: ChoiceList) -> [String; 2] {
    let answers = toml::Value::from(list.answers);
    let ids = toml::Value::from(list.ids);
    [format!("data.choices={answers}"), format!("data.choice_ids={ids}")]
}
