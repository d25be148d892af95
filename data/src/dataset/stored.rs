//! Images that are left on disk: what is known of each, and reading it again.

use super::accepted::ImageFinder;
use super::cells::Cell;
use super::documents::{Deferred, Demand};
use super::picture;
use crate::error::DataError;
use crate::record::ImageBytes;
use std::fs::File;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

/// An image inside a data file stays in memory if it has at most so many bytes: its index entry would be hardly
/// smaller.
pub(super) const MAX_INLINE_BYTES: usize = 1024;

/// Reads the parts of a row that may hold images from its file again.
pub(super) type Reread = Arc<dyn Fn() -> io::Result<Cell> + Send + Sync>;

/// The index entry of an image that is not in memory.
pub struct StoredImage {
    pub(crate) hash: blake3::Hash,
    pub(crate) size: u64,
    pub(crate) dimensions: (u32, u32),
    pub(super) file: Arc<Path>,
    /// Its row, unless the file is the image.
    pub(super) row: AssertUnwindSafe<Option<Reread>>,
    /// Set if it was rendered from a document. `file` is then in the cache.
    pub(crate) page: Option<Box<DocumentPage>>,
    /// Set if it is known only from a run's accepted rows. Its size and dimensions then mean nothing.
    pub(super) finder: AssertUnwindSafe<Option<Arc<ImageFinder>>>,
}

/// Where a rendered page comes from.
pub(crate) struct DocumentPage {
    pub document: ImageBytes,
    /// From 1.
    pub number: u32,
    /// The document's number of pages; `None` for a photograph.
    pub page_count: Option<u32>,
    /// Whether its row is about this page, and not about the document.
    pub stands_alone: bool,
    /// Set if it is rendered on demand. Its image's size, dimensions and file then mean nothing.
    pub deferred: Option<Deferred>,
    /// The form fields on it that may be rendered with another text than their value.
    pub unclear_fields: Vec<String>,
    /// The installed fonts that it was rendered with.
    pub fonts: Vec<String>,
}

impl StoredImage {
    pub(crate) fn load(&self) -> Result<Arc<[u8]>, DataError> {
        if let Some(finder) = &*self.finder {
            let lost = || DataError::Changed { path: self.file.to_path_buf(), reason: "its image is gone".to_owned() };
            return finder.find(self.hash, &self.file).ok_or_else(lost);
        }
        if let Some(file) = self.page.as_ref().and_then(|page| page.render_on_demand(Demand::OnePage)) {
            let path = file?.path;
            let bytes = std::fs::read(&path).map_err(|error| DataError::Changed { path, reason: error.to_string() });
            return bytes.map(Arc::from);
        }
        let reason = match catch_unwind(|| self.find()) {
            Ok(Ok(Some(bytes))) => return Ok(bytes.into()),
            Ok(Err(e)) => e.to_string(),
            _ => "its content differs".to_owned(),
        };
        Err(DataError::Changed { path: self.file.to_path_buf(), reason })
    }

    pub(crate) fn own_file(&self) -> Option<&Path> {
        (self.row.is_none() && self.page.is_none()).then_some(&self.file)
    }

    fn find(&self) -> io::Result<Option<Vec<u8>>> {
        if self.page.is_some() {
            let explain = |e| io::Error::other(format!("{e}; repeat the command to render the page again"));
            return std::fs::read(&self.file).map(Some).map_err(explain);
        }
        let is_it = |bytes: &[u8]| bytes.len() as u64 == self.size && blake3::hash(bytes) == self.hash;
        match &*self.row {
            Some(reread) => Ok(picture::find(&reread()?, &is_it)),
            None => Ok(Some(read_file(&self.file, self.size)?).filter(|bytes| is_it(bytes))),
        }
    }
}

/// A file's content, cut off one byte past `max`.
pub(super) fn read_file(path: &Path, max: u64) -> io::Result<Vec<u8>> {
    let metadata = path.metadata()?;
    // A pipe or device would be read for ever.
    if !metadata.is_file() {
        return Err(io::Error::other("is not a file"));
    }
    let mut bytes = Vec::with_capacity(metadata.len().min(max) as usize + 1);
    File::open(path)?.take(max.saturating_add(1)).read_to_end(&mut bytes).map(|_| bytes)
}

impl PartialEq for StoredImage {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl Eq for StoredImage {}

impl std::fmt::Debug for StoredImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} in {}", self.hash, self.file.display())
    }
}
