//! Where labels go. The name decides between a table, Label Studio's tasks and class folders.

use super::rows::LabelTable;
use super::workbook_size::WorkbookSize;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::config::DataSection;
use quorum_core::text::count;
use quorum_data::schema::Schema;
use quorum_output::Inputs;
use quorum_output::class_folders::ClassFolders;
use quorum_output::documents::DocumentTable;
use quorum_output::label_studio::LabelStudioTasks;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::NONE_OF_THESE;
use std::collections::BTreeMap;
use std::path::Path;

pub(crate) enum Destination {
    Table(DocumentTable),
    LabelStudio(LabelStudioTasks),
    Folders(ClassFolders),
}

impl Destination {
    pub fn new(path: &Path, inputs: &Inputs, data: &DataSection, links: bool) -> anyhow::Result<Self> {
        let ends_with_slash = path.as_os_str().as_encoded_bytes().ends_with(b"/");
        let extension = if ends_with_slash { None } else { path.extension() };
        let Some(extension) = extension else {
            return ClassFolders::new(path, inputs, links).map(Self::Folders).context("--to");
        };
        ensure!(!links, "--links is for class folders; give a folder as --to, such as sorted/");
        if extension.eq_ignore_ascii_case("json") {
            return LabelStudioTasks::new(path, inputs).map(Self::LabelStudio).context("--to");
        }
        DocumentTable::new(path, inputs, Schema::from_section(data)).map(Self::Table)
    }

    /// Refuses data that it cannot hold, before any model answers.
    pub fn check(&self, inputs: &RunInputs) -> anyhow::Result<()> {
        let data = inputs.train();
        match self {
            Self::Table(file) if file.is_workbook() => {
                WorkbookSize::foresee(inputs).check("write CSV, as with --to labels.csv").context("--to")
            }
            Self::Table(_) => Ok(()),
            Self::LabelStudio(tasks) => tasks.check(data),
            Self::Folders(folders) => folders.check(data),
        }
    }

    pub fn write(&self, inputs: &RunInputs, table: &LabelTable) -> anyhow::Result<()> {
        match self {
            Self::Table(file) => table.write(file)?,
            Self::LabelStudio(tasks) => {
                let instructions = tasks.write(inputs.train(), &table.to_objects(), list_choices(inputs, table))?;
                for line in instructions.lines() {
                    notify(line);
                }
            }
            Self::Folders(folders) => write_class_folders(folders, inputs, table)?,
        }

        let unlabelled = table.count_unlabelled();
        if unlabelled > 0 {
            let advice = match self {
                Self::Table(_) => "see the column `error`",
                Self::LabelStudio(_) | Self::Folders(_) => "export a table to see why",
            };
            notify(&format!("{} got no label ({advice})", count(unlabelled, table.noun())));
        }
        Ok(())
    }

    /// Says what has been written to `path`.
    pub fn describe(&self, inputs: &RunInputs, table: &LabelTable, path: &Path) -> String {
        let written = match self {
            Self::Table(_) => count(table.count(), "row"),
            Self::LabelStudio(_) => count(inputs.train().input_rows().records().len() as u64, "Label Studio task"),
            Self::Folders(_) => count(table.labels().count() as u64, "image"),
        };
        let lists = if let Self::Table(file) = self { file.describe_lists() } else { None };
        let lists = lists.map(|places| format!("; {places}")).unwrap_or_default();
        format!("wrote {written} to {}, {}{lists}", path.display(), table.credit())
    }
}

/// As [`Destination::check`], for an output that exists and may grow.
pub(crate) fn check_workbook(path: &Path, inputs: &RunInputs) -> anyhow::Result<()> {
    let is_workbook = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("xlsx"));
    let remedy = format!("write CSV, as with --known-labels {} --to labels.csv", quorum_core::shell::path(path));
    if is_workbook { WorkbookSize::foresee(inputs).check(&remedy).context("--to") } else { Ok(()) }
}

fn write_class_folders(folders: &ClassFolders, inputs: &RunInputs, table: &LabelTable) -> anyhow::Result<()> {
    let mut images_by_label = BTreeMap::<_, Vec<_>>::new();
    for (row, label) in table.labels() {
        let images = images_by_label.entry(label).or_default();
        if let Some(image) = inputs.training_record(row).and_then(|record| record.images.first()) {
            images.push(image.original());
        }
    }
    folders.write(&images_by_label)
}

/// The listed answers and those that a person added. Without a list, there are none.
fn list_choices(inputs: &RunInputs, table: &LabelTable) -> Vec<String> {
    let mut choices: Vec<_> = inputs.config.data.choices.iter().filter_map(|names| names.first().cloned()).collect();
    if choices.is_empty() {
        return choices;
    }
    for label in table.labels().map(|(_, label)| label).chain([NONE_OF_THESE]) {
        if !choices.iter().any(|choice| choice == label) {
            choices.push(label.to_owned());
        }
    }
    choices
}
