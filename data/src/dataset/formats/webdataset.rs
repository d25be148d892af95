//! Tar files. As in WebDataset, members that share a name up to its first dot are one row, unless they are only images
//! with dots in their names. Nothing is unpacked to disk.

use super::object::Keys;
use super::{Header, Opened, Projection, Row, Sink, TableReader, guarded, nan, read_range, reread_ranges};
use crate::dataset::OpenOptions;
use crate::dataset::available::Available;
use crate::dataset::cells::Cell;
use crate::dataset::kinds::{is_image, is_video};
use crate::dataset::name::quoted;
use crate::dataset::walk::is_system_folder;
use crate::error::DataError;
use crate::fault::Fault;
use quorum_core::text::count;
use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

const MAX_MEMBERS: usize = 1_000_000;
/// Longest name or extended header, bytes.
const MAX_HEADER: u64 = 64 << 10;
/// All members of a row may be as large as so many of the largest image.
const MAX_IMAGES: u64 = 8;

struct TarMember {
    /// The name after the key and its dot.
    suffix: String,
    range: Range<u64>,
}

struct Sample {
    key: String,
    members: Vec<TarMember>,
}

struct Shard {
    path: Arc<Path>,
    file: File,
    samples: Vec<Sample>,
    options: OpenOptions,
}

pub(super) fn open(path: &Path, options: &OpenOptions) -> Opened {
    let file = File::open(path).map_err(|e| DataError::io(path, e))?;
    let (samples, notes) = guarded(path, "a WebDataset shard", || check(&file).and_then(|()| index(path)))?;
    let shard = Shard { path: path.into(), file, samples, options: options.clone() };
    let mut columns = Vec::new();
    for row in shard.samples.iter().filter_map(|sample| shard.row(sample, false).ok()) {
        row.fields().iter().for_each(|(name, cell)| Available::add(&mut columns, name, cell));
    }
    Ok((Box::new(shard), Header { columns, notes, ..Header::default() }))
}

/// Checks the raw headers, because the library reads a long name whole whatever its size.
fn check(file: &File) -> Result<(), Box<dyn Error>> {
    let length = file.metadata()?.len();
    let mut members = 0;
    for entry in tar::Archive::new(file).entries_with_seek()?.raw(true) {
        let entry = entry?;
        let is_file = entry.header().entry_type().is_file();
        members += usize::from(is_file);
        if entry.raw_file_position().saturating_add(entry.size()) > length {
            return Err("it ends early; was it downloaded completely?".into());
        }
        if members > MAX_MEMBERS || !is_file && entry.size() > MAX_HEADER {
            return Err(
                format!("it exceeds the limit of {MAX_MEMBERS} files, or of {MAX_HEADER} bytes a header").into()
            );
        }
    }
    Ok(())
}

/// The samples of an archive, and notes on the files that are left out or joined.
fn index(path: &Path) -> Result<(Vec<Sample>, Vec<String>), Box<dyn Error>> {
    let mut files = Vec::new();
    let mut ranges = HashMap::new();
    let mut left_out = Vec::new();
    for entry in tar::Archive::new(File::open(path)?).entries_with_seek()? {
        let entry = entry?;
        if entry.header().entry_type().is_dir() {
            continue;
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let base = name.rsplit('/').next().unwrap_or_default();
        let is_hidden = |part: &str| is_system_folder(part) || part.starts_with('.') && !matches!(part, "." | "..");
        let suffix = base.split_once('.').filter(|(stem, _)| !stem.is_empty()).map(|(_, suffix)| suffix.to_owned());
        let Some(suffix) = suffix.filter(|_| !name.split('/').any(is_hidden)) else {
            left_out.push(name);
            continue;
        };
        // `tar` stores a file that it has met before as a link. Any other link is an empty file.
        let linked = entry.link_name_bytes().and_then(|to| ranges.get(&*String::from_utf8_lossy(&to)).cloned());
        let own = if entry.header().entry_type().is_file() { entry.size() } else { 0 };
        let range = linked.unwrap_or(entry.raw_file_position()..entry.raw_file_position().saturating_add(own));
        let key = name[..name.len() - suffix.len() - 1].trim_start_matches("./").to_owned();
        files.push((key, TarMember { suffix, range: range.clone() }));
        if ranges.insert(name.clone(), range).is_some() {
            return Err(format!("it holds {} twice; give each sample its own key", quoted(&name)).into());
        }
    }
    let mut samples = grouped(files);
    if samples.iter().any(|sample| sample.images().count() > 1 && sample.has_dotted_names()) {
        samples = samples.into_iter().flat_map(Sample::by_whole_names).collect();
    }
    let is_joined = |sample: &&Sample| sample.images().count() > 1 && sample.images().count() == sample.members.len();
    let joined = Vec::from_iter(samples.iter().filter(is_joined).map(|sample| format!("{}.*", sample.key)));
    let note = |names: &[String], noun: &str, what: &str| {
        Some(format!("{} {what}, such as {}", count(names.len() as u64, noun), quoted(names.first()?)))
    };
    let notes = [
        note(&left_out, "file", "in the archive left out as hidden or without an extension"),
        note(&joined, "row", "with several images whose names begin alike"),
    ];
    Ok((samples, notes.into_iter().flatten().collect()))
}

/// One sample for each key, in the order of their first files.
fn grouped(files: impl IntoIterator<Item = (String, TarMember)>) -> Vec<Sample> {
    let mut samples = Vec::new();
    let mut by_key = HashMap::new();
    for (key, member) in files {
        let at = *by_key.entry(key.clone()).or_insert_with(|| {
            samples.push(Sample { key, members: Vec::new() });
            samples.len() - 1
        });
        samples[at].members.push(member);
    }
    samples
}

impl TarMember {
    /// What stands between the key and the extension, such as `0` in `cat.0.png`.
    fn middle(&self) -> &str {
        self.suffix.rsplit_once('.').map_or("", |(middle, _)| middle)
    }
}

impl Sample {
    fn images(&self) -> impl Iterator<Item = &TarMember> {
        self.members.iter().filter(|member| is_image(Path::new(&format!("key.{}", member.suffix))))
    }

    /// Whether its images only have dots in their names: no file is about all of them, and they have no roles such as
    /// `left` and `right`.
    fn has_dotted_names(&self) -> bool {
        let middles: HashSet<&str> = self.images().map(TarMember::middle).collect();
        self.members.iter().all(|member| middles.contains(member.middle()))
            && middles.iter().any(|middle| !middle.chars().all(|c| c.is_alphabetic() || c == '_'))
    }

    /// Splits a sample with dotted names into one for each name without its extension.
    fn by_whole_names(self) -> Vec<Self> {
        if !self.has_dotted_names() {
            return vec![self];
        }
        grouped(self.members.into_iter().map(|member| match member.suffix.rsplit_once('.') {
            Some((middle, extension)) => {
                (format!("{}.{middle}", self.key), TarMember { suffix: extension.into(), ..member })
            }
            None => (self.key.clone(), member),
        }))
    }
}

impl Shard {
    /// The fields of `KEY.json`, a column `NAME` for `KEY.NAME.txt`, and `txt`, `cls`, `images`, `video` and `id`.
    fn row(&self, sample: &Sample, with_images: bool) -> Result<Cell, Fault> {
        let mut fields = Vec::new();
        let mut images = Vec::new();
        let most = self.options.limits.max_bytes;
        let mut total = 0u64;
        for TarMember { suffix, range } in &sample.members {
            let name = format!("{}.{suffix}", sample.key);
            let size = range.end - range.start;
            let fault = |kind, reason: String| Fault::new(kind, format!("{}: {reason}", quoted(&name)));
            let mut read = |max: u64, key: &str, kind| {
                total = total.saturating_add(size);
                if size > max || total / MAX_IMAGES > most {
                    return Err(fault(kind, format!("more than data.{key} = {max} allows")));
                }
                read_range(&self.file, range).map_err(|e| fault(Fault::BAD_SYNTAX, e.to_string()))
            };
            let (column, extension) = suffix.rsplit_once('.').unwrap_or((suffix, suffix));
            if is_image(Path::new(&name)) {
                let bytes =
                    if with_images { read(most, "max_image_bytes", Fault::IMAGE_TOO_LARGE)? } else { Vec::new() };
                let image = vec![("bytes".into(), Cell::Bytes(bytes.into())), ("path".into(), Cell::Text(name))];
                images.push(((column.len(), column), Cell::Map(image)));
            } else if is_video(Path::new(&name)) {
                fields.push(("video".into(), Cell::Text(name)));
            } else if matches!(extension, "json" | "txt" | "text" | "cls" | "question" | "answer") {
                let bytes = read(self.options.max_record_bytes, "max_record_bytes", Fault::TOO_LONG)?;
                let text = str::from_utf8(&bytes).map_err(|e| fault(Fault::BAD_SYNTAX, e.to_string()))?.trim();
                if extension == "json" && !text.starts_with('[') {
                    let object = nan::read(Keys::All, text.as_bytes());
                    let object = object.map_err(|e| fault(Fault::BAD_SYNTAX, format!("not a JSON object ({e})")))?;
                    fields.extend(object.0.into_iter().map(|(key, value)| (key, value.into())));
                } else {
                    fields.push((column.to_owned(), Cell::Text(text.to_owned())));
                }
            }
        }
        // Of two fields with one name, the first counts.
        if !images.is_empty() {
            images.sort_by_key(|(order, _)| *order);
            fields.insert(0, ("images".into(), Cell::List(images.into_iter().map(|(_, image)| image).collect())));
        }
        fields.push(("id".into(), Cell::Text(sample.key.clone())));
        Ok(Cell::Map(fields))
    }
}

impl TableReader for Shard {
    fn scan(&self, _: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        let most = self.options.limits.max_bytes.max(self.options.max_record_bytes);
        let _ = (0..).zip(&self.samples).try_for_each(|(number, sample)| {
            let ranges = sample.members.iter().map(|m| m.range.clone()).filter(|r| r.end - r.start <= most).collect();
            let reread = Some(reread_ranges(self.path.clone(), ranges));
            sink(Row { number, line: None, cells: self.row(sample, true), reread })
        });
        Ok(())
    }
}
