//! A version stored as safetensors files, whose concatenated data sections form its weight stream.

use bytes::Bytes;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The directory of a run that holds published versions.
pub const WEIGHTS: &str = "weights";

/// The open files, which stay readable after they are unlinked.
#[derive(Debug)]
pub struct Shards {
    dir: PathBuf,
    /// Each with the offset and the length of its data.
    files: Vec<(File, u64, u64)>,
}

impl Shards {
    /// Returns the directory where a learner puts a version's files once they are complete and hashed.
    pub fn version_dir(run_dir: &Path, version: u64, digest: &str) -> PathBuf {
        run_dir.join(WEIGHTS).join(format!("version-{version:06}-{digest:.16}"))
    }

    /// Opens the files of `dir` in the order of their names.
    ///
    /// # Errors
    /// The files cannot be read, or their data does not add up to `bytes`.
    pub fn open(dir: &Path, bytes: u64) -> io::Result<Self> {
        let mut paths = std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "safetensors"));
        paths.sort();
        let open = |path| {
            let file = File::open(path)?;
            let mut header = [0; 8];
            file.read_exact_at(&mut header, 0)?;
            let start = u64::from_le_bytes(header).saturating_add(8);
            let length = file.metadata()?.len().saturating_sub(start);
            Ok((file, start, length))
        };
        let shards = Self { dir: std::path::absolute(dir)?, files: paths.iter().map(open).collect::<io::Result<_>>()? };
        match shards.total() {
            found if found == bytes => Ok(shards),
            found => Err(io::Error::other(format!("its files hold {found} bytes of weights, the model has {bytes}"))),
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Bytes of data in each file.
    pub fn sizes(&self) -> Vec<u64> {
        self.files.iter().map(|(.., length)| *length).collect()
    }

    /// Bytes of the stream.
    pub fn total(&self) -> u64 {
        self.files.iter().map(|(.., length)| length).sum()
    }

    /// Reads bytes `from..until` of the stream.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(&self, from: u64, until: u64) -> io::Result<Bytes> {
        let mut part = Vec::new();
        let mut first = 0;
        for (file, start, length) in &self.files {
            let begin = from.max(first);
            let end = until.min(first + length);
            let had = part.len();
            if begin < end {
                part.resize(had + (end - begin) as usize, 0);
                file.read_exact_at(&mut part[had..], start + begin - first)?;
            }
            first += length;
        }
        Ok(part.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_leaves_out_the_headers_and_must_be_whole() {
        let dir = tempfile::tempdir().unwrap();
        for (name, header, data) in
            [("2.safetensors", "{}  ", "defg"), ("1.safetensors", "{}", "abc"), ("index.json", "", "x")]
        {
            let bytes = [&(header.len() as u64).to_le_bytes(), header.as_bytes(), data.as_bytes()].concat();
            std::fs::write(dir.path().join(name), bytes).unwrap();
        }
        let shards = Shards::open(dir.path(), 7).unwrap();
        assert_eq!(shards.sizes(), [3, 4]);
        assert_eq!([(0, 7), (2, 5), (3, 4)].map(|(a, b)| shards.read(a, b).unwrap()), ["abcdefg", "cde", "d"]);
        assert!(Shards::open(dir.path(), 8).unwrap_err().to_string().contains("hold 7 bytes"));
    }
}
