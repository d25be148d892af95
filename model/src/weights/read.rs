//! Reads safetensors (single or sharded; f32, f16, bf16).
//! Headers are untrusted: every claim is checked before anything is allocated for it.

use super::RawTensor;
use super::files::weight_files;
use super::names::{Meaning, meaning};
use super::reader::Reader;
use super::stored::{Found, StoredWeights};
use crate::error::ModelError;
use crate::layout::{Entry, Layout};
use memmap2::UncheckedAdvice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// Hub name of the output matrix.
const HEAD: &str = "lm_head.weight";
/// Elements looked at together in a sample.
const SAMPLE: usize = 1 << 16;
/// Elements one thread widens at a time.
const PIECE: usize = 1 << 20;
/// Threads that widen at most; more do not read memory faster.
const MAX_THREADS: usize = 8;

/// Loads the weights of a checkpoint directory: `model.safetensors`, or the shards `model.safetensors.index.json`
/// names.
///
/// `tied` allows an `lm_head.weight` that the layout does not have: it is the embedding where the files hold no other.
///
/// # Errors
/// One error that names the file and the tensors: missing, duplicate, of another shape or type, not finite; or a
/// damaged file.
pub fn load_model(dir: &Path, layout: &Layout, tied: bool) -> Result<Vec<f32>, ModelError> {
    StoredWeights::open(dir, layout, tied)?.load_prefixed("", layout)
}

/// Loads a file written by [`super::save_safetensors`]: exactly the tensors of `layout` under their own names.
///
/// # Errors
/// As for [`load_model`].
pub fn load_safetensors(path: &Path, layout: &Layout) -> Result<Vec<f32>, ModelError> {
    StoredWeights::own(path, &[path.into()], layout, &[""])?.load_prefixed("", layout)
}

/// Loads a file written by [`super::save_buffers`] with the same prefixes. Returns one flat buffer per prefix.
///
/// # Errors
/// As for [`load_model`].
pub fn load_buffers(path: &Path, layout: &Layout, prefixes: &[&str]) -> Result<Vec<Vec<f32>>, ModelError> {
    let stored = StoredWeights::own(path, &[path.into()], layout, prefixes)?;
    prefixes.iter().map(|prefix| stored.load_prefixed(prefix, layout)).collect()
}

impl StoredWeights {
    /// Maps the files of a checkpoint directory and checks that they hold the tensors of `layout`, under the hub's
    /// names or another tool's. What else they hold is not read, and named in [`Self::notes`]. `tied`: see
    /// [`load_model`].
    ///
    /// # Errors
    /// As for [`load_model`], but for values that are not finite.
    pub fn open(dir: &Path, layout: &Layout, tied: bool) -> Result<Self, ModelError> {
        let embedding = layout.entries().iter().find(|e| e.name.ends_with("embed_tokens.weight")).filter(|_| tied);
        let shape = |names: &[String]| {
            if let (Some(embedding), true) = (embedding, is_head(names)) {
                return Some((HEAD.to_owned(), embedding.shape.as_slice()));
            }
            names.iter().find_map(|n| layout.get(n)).map(|entry| (entry.name.clone(), entry.shape.as_slice()))
        };
        let set = weight_files(dir)?;
        let mut reader = Reader::new(dir);
        for file in &set.files {
            reader.read(file, meaning, &shape)?;
        }
        reader.holds_all_of(&set.named)?;
        if let Some(embedding) = embedding {
            reader.tie(&embedding.name);
        }
        reader.finish(layout.entries().iter().map(|e| e.name.clone()), false, set.unread)
    }

    /// Replaces a table by these rows of it, in this order. The other rows are never read.
    pub(crate) fn keep_rows(&mut self, table: &Entry, rows: &[u32]) -> Result<(), ModelError> {
        let Some(raw) = self.raw(table) else { return Ok(()) };
        let dtype = raw.dtype();
        let width = table.shape.last().copied().unwrap_or(1);
        let row = |&row: &u32| raw.part(row as usize * width..(row as usize + 1) * width).bytes();
        let bytes = Vec::from_iter(rows.iter().map(row)).concat();
        if !RawTensor::new(dtype, &bytes).is_finite() {
            return Err(self.not_finite("", table));
        }
        self.release(table, 0..table.range.len());
        self.found.remove(&table.name);
        self.gathered.insert(table.name.clone(), (dtype, bytes));
        Ok(())
    }

    /// What was found beside the model's tensors and is not read, one line each.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Whether the files of `dir` hold an output matrix whose values differ from the embedding's, although the model of
    /// `layout` ties them. Both are read only up to the first difference. Returns false if the files cannot be read.
    pub(crate) fn heads_differ(dir: &Path, layout: &Layout) -> bool {
        let Some(embedding) = layout.entries().iter().find(|e| e.name.ends_with("embed_tokens.weight")) else {
            return false;
        };
        let both = Layout::new([&embedding.name[..], HEAD].map(|name| (name.to_owned(), embedding.shape.clone())));
        let shape = |names: &[String]| {
            names.iter().find_map(|n| both.get(n)).map(|entry| (entry.name.clone(), entry.shape.as_slice()))
        };
        let Ok(set) = weight_files(dir) else { return false };
        let mut reader = Reader::new(dir);
        if set.files.iter().any(|file| reader.read(file, meaning, &shape).is_err()) {
            return false;
        }
        let stored = reader.into_stored();
        let [Some(one), Some(other)] = [&embedding.name, HEAD].map(|name| stored.tensor(name)) else { return false };
        let differ = !one.same_values(&other);
        both.entries().iter().for_each(|e| stored.release(e, 0..e.range.len()));
        differ
    }

    /// Maps the [`shards`](super::shards()) of `layout` in `dir`.
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn open_shards(dir: &Path, stem: &str, layout: &Layout) -> Result<Self, ModelError> {
        let files: Vec<PathBuf> = super::shards(stem, layout).iter().map(|shard| dir.join(&shard.file)).collect();
        Self::own(dir, &files, layout, &[""])
    }

    /// The file, the first byte and the type of an entry of the layout it was opened with.
    pub fn location_of(&self, entry: &Entry) -> Option<(&Path, usize, super::SaveDtype)> {
        self.found.get(&entry.name).map(|found| (self.files[found.file].0.as_path(), found.bytes.start, found.dtype))
    }

    /// Maps files of our own writing: exactly the tensors of `layout` under their names after each prefix.
    fn own(location: &Path, files: &[PathBuf], layout: &Layout, prefixes: &[&str]) -> Result<Self, ModelError> {
        let shape = |names: &[String]| {
            let name = names.first()?;
            let entry = prefixes.iter().find_map(|p| layout.get(name.strip_prefix(p)?))?;
            Some((name.clone(), entry.shape.as_slice()))
        };
        let mut reader = Reader::new(location);
        for file in files {
            reader.read(file, |name| Meaning::Weight(vec![name.to_owned()]), &shape)?;
        }
        let entries = layout.entries();
        let expected = prefixes.iter().flat_map(|p| entries.iter().map(move |e| format!("{p}{}", e.name)));
        reader.finish(expected, true, Vec::new())
    }

    /// The stored values of an entry of the layout it was opened with. They may not be finite.
    pub fn raw(&self, entry: &Entry) -> Option<RawTensor<'_>> {
        self.tensor(&entry.name)
    }

    /// Loads a flat buffer for `layout`, which may be a subset of the layout it was opened with.
    /// Several threads convert to f32.
    ///
    /// # Errors
    /// Values that are not finite, or a buffer that does not fit in memory.
    pub fn load(&self, layout: &Layout) -> Result<Vec<f32>, ModelError> {
        self.load_prefixed("", layout)
    }

    /// Reads every byte of the files once, in order, hands it to `sink`, and keeps none.
    /// Values of `layout` must be finite.
    ///
    /// # Errors
    /// Names the first tensor, in the order of `layout`, with values that are not finite.
    pub fn check(&self, layout: &Layout, mut sink: impl FnMut(&Path, &[u8])) -> Result<(), ModelError> {
        let mut bad: Option<&Entry> = None;
        for (at, (path, map)) in self.files.iter().enumerate() {
            let found = |entry: &Entry| self.found.get(&entry.name).filter(|f| f.file == at);
            let mut inside: Vec<(&Found, &Entry)> =
                layout.entries().iter().filter_map(|e| Some((found(e)?, e))).collect();
            inside.sort_by_key(|(found, _)| found.bytes.start);
            let mut done = 0;
            for (found, entry) in inside {
                sink(path, map.get(done..found.bytes.start).unwrap_or_default());
                let mut finite = true;
                self.pieces(entry, |piece| {
                    sink(path, piece.bytes());
                    finite &= piece.is_finite();
                });
                if !finite && entry.must_be_finite() && bad.is_none_or(|b| entry.range.start < b.range.start) {
                    bad = Some(entry);
                }
                done = found.bytes.end;
            }
            sink(path, map.get(done..).unwrap_or_default());
        }
        bad.map_or(Ok(()), |entry| Err(self.not_finite("", entry)))
    }

    /// Looks at no more than about `budget` bytes for values that are not finite: all of them where they are fewer,
    /// else pieces of every tensor, evenly spaced, its ends among them. Returns the bytes looked at.
    ///
    /// # Errors
    /// Names a tensor with values that are not finite.
    pub fn sample(&self, layout: &Layout, budget: u64) -> Result<u64, ModelError> {
        let raws = || layout.entries().iter().filter_map(|e| Some((e, self.raw(e)?)));
        let total: u64 = raws().map(|(_, raw)| raw.bytes().len() as u64).sum();
        let mut seen = 0;
        for (entry, raw) in raws() {
            let pieces = raw.len().div_ceil(SAMPLE).max(1);
            let share = (pieces as u64).saturating_mul(budget) / total.max(1);
            let taken =
                if total <= budget { pieces } else { pieces.min(usize::try_from(share).unwrap_or(pieces).max(2)) };
            for k in 0..taken {
                let piece = if taken == 1 { 0 } else { k * (pieces - 1) / (taken - 1) };
                let elements = piece * SAMPLE..((piece + 1) * SAMPLE).min(raw.len());
                let part = raw.part(elements.clone());
                if entry.must_be_finite() && !part.is_finite() {
                    return Err(self.not_finite("", entry));
                }
                seen += part.bytes().len() as u64;
                self.release(entry, elements);
            }
        }
        Ok(seen)
    }

    fn not_finite(&self, prefix: &str, entry: &Entry) -> ModelError {
        let name = format!("{prefix}{}", entry.name);
        ModelError::weights(
            self.found.get(&name).map_or(&self.location, |f| &self.files[f.file].0),
            format!("tensor {name} holds values that are not finite; the checkpoint is broken, use an earlier one"),
        )
    }

    /// Hands an entry's stored values over piece by piece and lets the memory of each go again.
    pub fn pieces(&self, entry: &Entry, mut sink: impl FnMut(RawTensor<'_>)) {
        let Some(raw) = self.raw(entry) else { return };
        let size = raw.dtype().size();
        for (i, part) in raw.bytes().chunks(PIECE * size).enumerate() {
            sink(RawTensor::new(raw.dtype(), part));
            self.release(entry, i * PIECE..i * PIECE + part.len() / size);
        }
    }

    /// Releases the memory of some elements of an entry. They are read from the file again on the next access.
    pub fn release(&self, entry: &Entry, elements: Range<usize>) {
        let Some(found) = self.found.get(&entry.name) else { return };
        let bytes = elements.start * found.dtype.size()..elements.end * found.dtype.size();
        if bytes.start > bytes.end || bytes.end > found.bytes.len() {
            return;
        }
        let Some((_, map)) = self.files.get(found.file) else { return };
        // SAFETY: the map is of a file and read-only, so that dropped pages come back with the same contents.
        // A failure only means that the pages stay.
        let _ = unsafe {
            map.unchecked_advise_range(UncheckedAdvice::DontNeed, found.bytes.start + bytes.start, bytes.len())
        };
    }

    pub(super) fn tensor(&self, name: &str) -> Option<RawTensor<'_>> {
        if let Some((dtype, bytes)) = self.gathered.get(name) {
            return Some(RawTensor::new(*dtype, bytes));
        }
        let found = self.found.get(name)?;
        Some(RawTensor::new(found.dtype, self.files.get(found.file)?.1.get(found.bytes.clone())?))
    }

    /// Loads a flat buffer for `layout`, all of whose tensors must be present under `prefix`.
    /// Several threads convert to f32.
    fn load_prefixed(&self, prefix: &str, layout: &Layout) -> Result<Vec<f32>, ModelError> {
        // The sizes match the files, so a failed allocation means too little memory, not a bad configuration.
        let bytes = layout.total().saturating_mul(size_of::<f32>());
        if Vec::<u8>::new().try_reserve_exact(bytes).is_err() {
            return Err(ModelError::weights(&self.location, format!("its {bytes} bytes in f32 do not fit in memory")));
        }
        let mut flat = vec![0.0; layout.total()];
        let mut pieces = Vec::new();
        let mut rest = flat.as_mut_slice();
        for (at, entry) in layout.entries().iter().enumerate() {
            let Some(raw) = self.tensor(&format!("{prefix}{}", entry.name)) else { continue };
            let (mine, others) = rest.split_at_mut(entry.range.len());
            rest = others;
            if !entry.must_be_finite() {
                raw.read(0, mine);
                continue;
            }
            pieces.extend(mine.chunks_mut(PIECE).enumerate().map(|(k, out)| Piece { at, raw, from: k * PIECE, out }));
        }
        match widen(pieces).and_then(|at| layout.entries().get(at)) {
            None => Ok(flat),
            Some(entry) => Err(self.not_finite(prefix, entry)),
        }
    }
}

fn is_head(names: &[String]) -> bool {
    names.iter().any(|n| n == HEAD)
}

/// Part of a tensor and where it goes.
struct Piece<'a> {
    /// Entry of the layout.
    at: usize,
    raw: RawTensor<'a>,
    from: usize,
    out: &'a mut [f32],
}

/// Widens all pieces; returns the first entry with values that are not finite.
fn widen(pieces: Vec<Piece>) -> Option<usize> {
    let threads = quorum_core::parallel::count_cores().min(MAX_THREADS).min(pieces.len());
    let queue = Mutex::new(pieces.into_iter());
    let work = || {
        let mut bad: Option<usize> = None;
        loop {
            let next = queue.lock().ok().and_then(|mut q| q.next());
            let Some(piece) = next else { return bad };
            piece.raw.read(piece.from, piece.out);
            // Counted, not searched: a branch an element would be many times slower.
            let wrong: u32 = piece.out.iter().map(|x| u32::from(!x.is_finite())).sum();
            if wrong > 0 {
                bad = Some(bad.map_or(piece.at, |b| b.min(piece.at)));
            }
        }
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|_| scope.spawn(work)).collect();
        let mine = work();
        others.into_iter().filter_map(|t| t.join().ok().flatten()).chain(mine).min()
    })
}
