//! A text file as UTF-8 without a byte order mark. One in another encoding is converted into a temporary file, so that
//! its rows can be found again by offset.

use crate::error::DataError;
use quorum_core::encoding::{self, Encoding, UTF_8};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(in crate::dataset) struct TextFile {
    pub path: PathBuf,
    converted: Option<Arc<File>>,
    /// The bytes before its text.
    mark_bytes: u64,
    pub note: Option<String>,
}

/// A reader with a position of its own.
pub(in crate::dataset) struct At(Arc<File>, u64);

impl Read for At {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(buffer, self.1).inspect(|n| self.1 += *n as u64)
    }
}

impl TextFile {
    pub fn open(path: &Path) -> Result<Arc<Self>, DataError> {
        Self::open_as_utf8(path).map(Arc::new).map_err(|error| DataError::io(path, error))
    }

    fn open_as_utf8(path: &Path) -> io::Result<Self> {
        let mut this = Self { path: path.to_path_buf(), converted: None, mark_bytes: 0, note: None };
        let mut reader = this.reader(0)?;
        let mark = Encoding::for_bom(reader.fill_buf()?);
        let encoding = encoding::detect(reader)?;
        if encoding == UTF_8 {
            this.mark_bytes = mark.map_or(0, |(_, bytes)| bytes as u64);
            return Ok(this);
        }

        let mut converted = tempfile::tempfile()?;
        io::copy(&mut encoding::transcode(File::open(path)?, encoding), &mut converted)?;
        this.converted = Some(Arc::new(converted));
        let name = encoding.name();
        let guessed =
            || format!("the file is not UTF-8 and is read as {name}; if characters look wrong, save it as UTF-8");
        this.note = mark.is_none().then(guessed);
        Ok(this)
    }

    fn file(&self) -> io::Result<Arc<File>> {
        self.converted.clone().map_or_else(|| File::open(&self.path).map(Arc::new), Ok)
    }

    /// The length of its text in bytes.
    pub fn measure(&self) -> io::Result<u64> {
        Ok(self.file()?.metadata()?.len().saturating_sub(self.mark_bytes))
    }

    pub fn reader(&self, offset: u64) -> io::Result<BufReader<At>> {
        Ok(BufReader::with_capacity(1 << 16, At(self.file()?, self.mark_bytes + offset)))
    }

    pub fn read_range(&self, range: &Range<u64>) -> io::Result<Vec<u8>> {
        super::read_range(&*self.file()?, &(self.mark_bytes + range.start..self.mark_bytes + range.end))
    }
}
