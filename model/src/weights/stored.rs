//! Where the tensors of mapped files lie.

use super::SaveDtype;
use memmap2::Mmap;
use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;

/// Weights as they lie in mapped files; every header is checked, no value is read yet.
#[derive(Default)]
pub struct StoredWeights {
    pub(super) location: PathBuf,
    pub(super) files: Vec<(PathBuf, Mmap)>,
    pub(super) found: HashMap<String, Found>,
    /// Tables of which only some rows are used, copied out of the files. They are not in `found`.
    pub(super) gathered: HashMap<String, (SaveDtype, Vec<u8>)>,
    pub(super) notes: Vec<String>,
}

/// Where a tensor lies.
#[derive(Clone)]
pub(super) struct Found {
    pub file: usize,
    pub bytes: Range<usize>,
    pub dtype: SaveDtype,
}
