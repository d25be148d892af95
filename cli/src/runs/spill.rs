//! A list that is kept on disk, because a million of its items would fill the memory.

use quorum_core::shell;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::marker::PhantomData;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Its items are JSON in a file without a name, which goes when the process ends.
pub(crate) struct SpilledList<T> {
    dir: PathBuf,
    file: File,
    /// Where each item is in the file.
    places: Vec<Range<u64>>,
    end: u64,
    items: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> SpilledList<T> {
    /// Each of its items must be put before it is read.
    pub fn new(dir: &Path, items: usize) -> io::Result<Self> {
        let file = tempfile::tempfile_in(dir).map_err(|error| explain(dir, &error))?;
        Ok(Self { dir: dir.into(), file, places: vec![0..0; items], end: 0, items: PhantomData })
    }

    /// Stores items by their indices.
    pub fn put(&mut self, items: impl Iterator<Item = (usize, T)>) -> io::Result<()> {
        let mut out = BufWriter::new(&self.file);
        for (index, item) in items {
            let json = serde_json::to_vec(&item)?;
            out.write_all(&json).map_err(|error| explain(&self.dir, &error))?;
            self.places[index] = self.end..self.end + json.len() as u64;
            self.end = self.places[index].end;
        }
        out.flush().map_err(|error| explain(&self.dir, &error))
    }

    pub fn read_json(&self, index: usize) -> io::Result<String> {
        let place = &self.places[index];
        let mut json = vec![0; (place.end - place.start) as usize];
        self.file.read_exact_at(&mut json, place.start).map_err(|error| explain(&self.dir, &error))?;
        String::from_utf8(json).map_err(io::Error::other)
    }

    pub fn read(&self, index: usize) -> io::Result<T> {
        Ok(serde_json::from_str(&self.read_json(index)?)?)
    }
}

fn explain(dir: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot keep the voters' answers in {}: {error}", shell::path(dir)))
}
