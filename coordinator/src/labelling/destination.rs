//! Where labels go. The name decides between a table, Label Studio's tasks and class folders.

use super::rows::LabelTable;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_data::Dataset;
use quorum_labels::inputs::RunInputs;
use quorum_labels::known::NONE_OF_THESE;
use quorum_output::Inputs;
use quorum_output::class_folders::ClassFolders;
use quorum_output::label_studio::LabelStudioTasks;
use quorum_output::table::TableFile;
use std::collections::BTreeMap;
use std::path::Path;

pub(crate) enum Destination {
    Table(TableFile),
    LabelStudio(LabelStudioTasks),
    Folders(ClassFolders),
}

impl Destination {
    pub fn new(path: &Path, inputs: &Inputs, links: bool) -> anyhow::Result<Self> {
        let ends_with_slash = path.as_os_str().as_encoded_bytes().ends_with(b"/");
        let Some(extension) = path.extension().filter(|_| !ends_with_slash) else {
            return ClassFolders::new(path, inputs, links).map(Self::Folders).context("--to");
        };
        ensure!(!links, "--links is for class folders; give a folder as --to, such as sorted/");
        if extension.eq_ignore_ascii_case("json") {
            return LabelStudioTasks::new(path, inputs).map(Self::LabelStudio).context("--to");
        }
        TableFile::new(path, inputs).map(Self::Table)
    }

    /// Refuses data that it cannot hold, before any model answers.
    pub fn check(&self, data: &Dataset) -> anyhow::Result<()> {
        match self {
            Self::Table(_) => Ok(()),
            Self::LabelStudio(tasks) => tasks.check(data),
            Self::Folders(folders) => folders.check(data),
        }
    }

    pub fn write(&self, inputs: &RunInputs, lines: &LabelTable) -> anyhow::Result<()> {
        match self {
            Self::Table(file) => lines.write(file)?,
            Self::LabelStudio(tasks) => {
                let instructions = tasks.write(inputs.train(), &lines.to_objects(), list_choices(inputs, lines))?;
                instructions.lines().for_each(notify);
            }
            Self::Folders(folders) => {
                let mut by_label = BTreeMap::<_, Vec<_>>::new();
                for (row, label) in lines.labels() {
                    let image = inputs.training_record(row).and_then(|record| record.images.first());
                    by_label.entry(label).or_default().extend(image);
                }
                folders.write(&by_label)?;
            }
        }
        if lines.count_unlabelled() > 0 {
            let advice = match self {
                Self::Table(_) => "see the column `error`",
                Self::LabelStudio(_) | Self::Folders(_) => "export a table to see why",
            };
            notify(&format!("{} got no label ({advice})", count(lines.count_unlabelled(), lines.noun())));
        }
        Ok(())
    }

    /// Says what has been written to `path`.
    pub fn describe(&self, inputs: &RunInputs, lines: &LabelTable, path: &Path) -> String {
        let written = match self {
            Self::Table(_) => count(lines.count(), "row"),
            Self::LabelStudio(_) => count(inputs.train().input_rows().records().len() as u64, "Label Studio task"),
            Self::Folders(_) => count(lines.labels().count() as u64, "image"),
        };
        format!("wrote {written} to {}, {}", path.display(), lines.credit)
    }
}

/// The listed answers and those that a person added. Without a list, there are none.
fn list_choices(inputs: &RunInputs, lines: &LabelTable) -> Vec<String> {
    let mut choices = Vec::from_iter(inputs.config.data.choices.iter().filter_map(|names| names.first().cloned()));
    if choices.is_empty() {
        return choices;
    }
    for label in lines.labels().map(|(_, label)| label).chain([NONE_OF_THESE]) {
        if !choices.iter().any(|choice| choice == label) {
            choices.push(label.to_owned());
        }
    }
    choices
}
