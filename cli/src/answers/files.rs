//! The files around a model's answers: the questions that it reads, and the names of cached answers.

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

/// Hashes `text` to 16 hexadecimal digits. Run directories and result files store them, so they must not change.
pub(crate) fn digest_text(text: &str) -> String {
    format!("{:.16}", blake3::hash(text.as_bytes()).to_hex())
}

/// [`digest_text`] of the compact JSON of `parts`.
pub(crate) fn digest_json(parts: &serde_json::Value) -> String {
    digest_text(&parts.to_string())
}
