//! The file of questions that a model answers.

use crate::runs::scratch::make_rendered_data_section;
use quorum_core::config::DataSection;
use quorum_data::Record;
use std::path::Path;

/// Writes `records` into the directory `work`, and returns the settings that read them as they stand.
pub(crate) fn write_questions(records: &[Record], given: &DataSection, work: &Path) -> anyhow::Result<DataSection> {
    let file = work.join("questions.parquet");
    quorum_data::writer::write_parquet(&file, records)?;
    let has_images = records.iter().any(|record| !record.images.is_empty());
    Ok(make_rendered_data_section(given, &file, has_images))
}
