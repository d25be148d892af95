//! What a GGUF file of any architecture holds, by name.

use super::header::GgufFile;
use crate::error::ModelError;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The names of a file's tensors, and the metadata that describes its structure.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The data of each lies wholly inside the file.
    pub tensors: BTreeSet<String>,
    /// Metadata that is a string, by key.
    pub texts: BTreeMap<String, String>,
    /// Metadata that is a whole number of at least 0, by key.
    pub numbers: BTreeMap<String, usize>,
    /// Metadata that is a list of true and false, by key.
    pub flags: BTreeMap<String, Vec<bool>>,
}

impl Contents {
    /// Reads the header of one file, and none of its weights.
    ///
    /// # Errors
    /// The file cannot be read, is no GGUF file, or is cut short or damaged.
    pub fn read(file: &Path) -> Result<Self, ModelError> {
        let bytes = super::map(file)?;
        let gguf = GgufFile::parse(&bytes).map_err(|problem| ModelError::gguf(file, problem))?;
        let tensors = gguf.tensors.keys().map(|&name| name.to_owned()).collect();
        let mut contents = Self { tensors, ..Self::default() };
        for key in gguf.metadata.keys() {
            if let Ok(Some(text)) = gguf.metadata.text(key) {
                contents.texts.insert(key.to_owned(), text.to_owned());
            } else if let Ok(Some(number)) = gguf.metadata.integer(key, usize::MAX) {
                contents.numbers.insert(key.to_owned(), number);
            } else if let Ok(Some(flags)) = gguf.metadata.booleans(key) {
                contents.flags.insert(key.to_owned(), flags);
            }
        }
        Ok(contents)
    }
}
