//! Skipped rows and their identifying fields, for output that has a row for every input row.

use crate::record::Record;

/// A row that is not used. Fields that could not be read are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Skipped {
    pub row: u64,
    pub id: Option<String>,
    /// Names of its images.
    pub images: Vec<String>,
    /// May hold `<image>` placeholders.
    pub question: Option<String>,
    pub reason: String,
}

impl Skipped {
    pub(super) fn of(record: &Record) -> Self {
        let images = record.images.iter().filter_map(|image| image.path.clone()).collect();
        Self { id: record.id.clone(), images, question: Some(record.question.clone()), ..Self::default() }
    }
}
