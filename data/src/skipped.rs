//! Skipped rows and their identifying fields, for output that has a row for every input row.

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
