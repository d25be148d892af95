//! Finds image columns by their content, whatever they are called.

use super::cells::Cell;
use super::formats::{SAMPLED, TableReader};
use super::images::Loader;
use super::kinds::{is_document, is_image, is_video};
use super::name::quoted;
use super::picture::{self, ImageCell};
use super::stored::read_file;
use crate::error::DataError;
use crate::pages::{DocumentFormat, split_range_name};
use std::ops::ControlFlow;
use std::path::Path;

/// Values by which a column is judged.
const SAMPLE: usize = 20;

/// How certainly a value is an image.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sign {
    /// A link, a video, or the name of a file that is not there. Its rows are skipped with that reason.
    Name,
    /// A file's name without an extension, which an id or a count can match by chance.
    Stem,
    /// Beside a column of images, it only says where they come from.
    Document,
    File,
    Embedded,
}

/// The sign, and what identifies the image.
fn sign(cell: &Cell, loader: &Loader) -> Option<(Sign, blake3::Hash)> {
    let name = match picture::images("", cell).map(|images| images?.into_iter().next()) {
        Ok(Some(ImageCell::Bytes(bytes, _))) if DocumentFormat::detect(&bytes).is_some() => {
            return Some((Sign::Document, blake3::hash(&bytes)));
        }
        Ok(Some(ImageCell::Bytes(bytes, _))) => {
            return picture::is_image(&bytes).then(|| (Sign::Embedded, blake3::hash(&bytes)));
        }
        Ok(other) => other?.name()?,
        Err(_) => {
            let first = cell.items().first().unwrap_or(cell);
            first.get("path").unwrap_or(first).as_str()?.split('?').next()?.to_owned()
        }
    };
    let file = split_range_name(&name).map_or(&*name, |(file, _)| file);
    if is_document(file.as_ref()) && loader.locate(file).is_some() {
        return Some((Sign::Document, blake3::hash(name.as_bytes())));
    }
    match loader.locate(&name).filter(|path| read_file(path, 16).is_ok_and(|start| picture::is_image(&start))) {
        Some(path) => {
            let sign = if is_image(Path::new(&name)) { Sign::File } else { Sign::Stem };
            Some((sign, blake3::hash(path.as_os_str().as_encoded_bytes())))
        }
        None => (is_image(Path::new(&name)) || is_video(Path::new(&name))).then(|| (Sign::Name, blake3::hash(b""))),
    }
}

/// The columns that hold the images: none, one, or a numbered series.
#[derive(Default)]
pub(super) struct ImageColumns {
    pub columns: Vec<String>,
    /// Whether any of their sampled values is an image that exists.
    pub any_exists: bool,
}

/// Looks for images among the `candidates`.
pub(super) fn image_columns(
    path: &Path,
    table: &dyn TableReader,
    candidates: &[&str],
    loader: &Loader,
) -> Result<ImageColumns, DataError> {
    let mut samples = Vec::from_iter(candidates.iter().map(|name| ColumnSample { name, cells: 0, signs: Vec::new() }));
    table.scan(&Vec::from_iter(candidates.iter().map(|name| (*name, SAMPLED))), &mut |row| {
        let row = row.cells.unwrap_or_default();
        for sample in &mut samples {
            let cell = row.column(sample.name);
            if sample.cells < SAMPLE && !cell.is_missing() {
                sample.cells += 1;
                sample.signs.extend(sign(cell, loader));
            }
        }
        let done = samples.iter().all(|sample| sample.cells == SAMPLE)
            || samples.iter().any(|sample| sample.signs.len() == SAMPLE);
        if done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    samples.retain(|sample| 2 * sample.signs.len() > sample.cells || sample.best_sign() > Some(Sign::Stem));
    let best = samples.iter().filter_map(ColumnSample::best_sign).max();
    samples.retain(|sample| sample.best_sign() == best);
    let series = |name: &str| name.replace(|c: char| c.is_ascii_digit(), "");
    // Two columns may name the same images.
    samples.dedup_by(|a, b| a.signs == b.signs && series(a.name) != series(b.name));
    let mut names = Vec::from_iter(samples.iter().map(|sample| sample.name.to_owned()));
    if names.iter().any(|name| series(name) != series(&names[0])) {
        return Err(DataError::SeveralImageColumns { path: path.to_path_buf(), columns: quoted(&names.join("+")) });
    }
    names.sort_by_key(|name| (name.len(), name.clone()));
    let any_exists = samples.iter().any(|sample| sample.best_sign() > Some(Sign::Name));
    Ok(ImageColumns { columns: names, any_exists })
}

/// The signs of images in the first cells of a column that are not empty.
struct ColumnSample<'a> {
    name: &'a str,
    cells: usize,
    signs: Vec<(Sign, blake3::Hash)>,
}

impl ColumnSample<'_> {
    fn best_sign(&self) -> Option<Sign> {
        self.signs.iter().map(|(sign, _)| *sign).max()
    }
}
