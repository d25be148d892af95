//! A text file as UTF-8. One in UTF-16 or Windows-1252 is converted into a temporary file, so that its rows can be
//! found again by offset.

use crate::error::DataError;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) const BOM: &[u8] = b"\xef\xbb\xbf";

pub(in crate::dataset) struct TextFile {
    pub path: PathBuf,
    converted: Option<Arc<File>>,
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
        let io = |e| DataError::io(path, e);
        let mut this = Self { path: path.to_path_buf(), converted: None, note: None };
        let mut reader = this.reader(0).map_err(io)?;
        let start = reader.fill_buf().map_err(io)?;
        let encoding = match find_utf16(start) {
            Some(encoding) => encoding,
            None if start.starts_with(BOM) => UTF_8,
            None => detect(reader).map_err(io)?.ok_or_else(|| DataError::Format {
                path: path.to_path_buf(),
                format: "text",
                reason: "its encoding is not UTF-8, UTF-16 or Windows-1252; save it as UTF-8".into(),
            })?,
        };
        if encoding != UTF_8 {
            this.converted = Some(Arc::new(convert(path, encoding).map_err(io)?));
        }
        let guessed = "the file is not UTF-8 and is read as Windows-1252; if characters look wrong, save it as UTF-8";
        this.note = (encoding == WINDOWS_1252).then(|| guessed.to_owned());
        Ok(Arc::new(this))
    }

    pub fn file(&self) -> io::Result<Arc<File>> {
        self.converted.clone().map_or_else(|| File::open(&self.path).map(Arc::new), Ok)
    }

    pub fn reader(&self, offset: u64) -> io::Result<BufReader<At>> {
        Ok(BufReader::with_capacity(1 << 16, At(self.file()?, offset)))
    }
}

/// UTF-16 begins with a byte order mark, or with an ASCII character, of which one byte is zero.
pub(super) fn find_utf16(start: &[u8]) -> Option<&'static Encoding> {
    match start {
        [0xff, 0xfe, ..] | [_, 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] | [0, _, ..] => Some(UTF_16BE),
        _ => None,
    }
}

fn convert(path: &Path, encoding: &'static Encoding) -> io::Result<File> {
    let mut from = DecodeReaderBytesBuilder::new().encoding(Some(encoding)).strip_bom(true).build(File::open(path)?);
    let mut to = tempfile::tempfile()?;
    io::copy(&mut from, &mut to).map(|_| to)
}

/// Whether the parts of a text that are not UTF-8 are too long to be Windows-1252.
pub(super) fn has_unknown_encoding(text: &[u8]) -> bool {
    let invalid = Vec::from_iter(text.split(u8::is_ascii).filter(|run| str::from_utf8(run).is_err()));
    matches!(detect(&invalid.join(&b'\n')[..]), Ok(None))
}

/// Judges by the runs of non-ASCII bytes. In Western text they are short; in other legacy encodings they are whole
/// words.
fn detect(mut reader: impl BufRead) -> io::Result<Option<&'static Encoding>> {
    let mut valid = 0;
    let mut short = 0;
    let mut long = 0;
    let mut line = Vec::new();
    while reader.by_ref().take(1 << 20).read_until(b'\n', &mut line)? > 0 {
        if !line.is_ascii() {
            for run in line.split(u8::is_ascii) {
                match str::from_utf8(run) {
                    Ok(_) => valid += run.len(),
                    Err(_) if run.len() < 4 => short += run.len(),
                    Err(_) => long += run.len(),
                }
            }
        }
        line.clear();
    }
    Ok(if valid >= short + long { Some(UTF_8) } else { (short > long).then_some(WINDOWS_1252) })
}
