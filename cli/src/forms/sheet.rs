//! Deciding rows in a spreadsheet: a CSV file is written, filled in and read back, however the spreadsheet saved it.
//! It is never overwritten.

use anyhow::{Context, bail, ensure};
use quorum_data::Record;
use quorum_data::dataset::{CsvExpectation, SavedCsv, workbook_as_csv};
use quorum_output::{Inputs, Output};
pub(crate) use quorum_preflight::prepare::matching::ITEM_LETTERS as LETTERS;
use quorum_store::record::escape::csv;
use std::fs;
use std::path::Path;

/// The column that names a row.
pub(crate) const ITEM: &str = "item";

/// How a workbook begins.
const ZIP: &[u8] = b"PK\x03\x04";

/// The file of `--csv`.
pub(crate) enum SheetFile {
    New(Output),
    Filled(Vec<u8>),
}

impl SheetFile {
    pub fn open(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        if !has_contents(path) {
            if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("xlsx")) {
                quorum_cluster::logging::notify("warning: --csv writes CSV, so rename the file to .csv to open it");
            }
            return Output::fresh(path, inputs).map(Self::New).context("--csv");
        }
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        if bytes.starts_with(ZIP)
            && let Ok(text) = workbook_as_csv(path)
        {
            return Ok(Self::Filled(text.into_bytes()));
        }
        Ok(Self::Filled(bytes))
    }
}

/// Whether there is a sheet to read at `path`. An empty file counts as none.
pub(crate) fn has_contents(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.is_file() && metadata.len() > 0)
}

pub(crate) fn write(output: &Output, columns: &[&str], rows: Vec<Vec<String>>) -> anyhow::Result<()> {
    let header = columns.iter().map(|&name| name.to_owned()).collect();
    // Without the byte order mark, Excel does not read UTF-8.
    output.write(format!("\u{feff}{}", csv(std::iter::once(header).chain(rows))))
}

/// A row's cell of image paths. The images are copied to `dir`, because they may be embedded in the data file.
pub(crate) fn copy_images(record: &Record, item: &str, dir: &Path) -> anyhow::Result<String> {
    if let Err(error) = record.images.iter().try_for_each(quorum_data::ImageBytes::ensure_rendered) {
        // The person can open the document itself.
        return Ok(error.to_string());
    }
    let mut files = Vec::new();
    for (index, image) in super::images::load_images(record)?.into_iter().enumerate() {
        let extension = image.media_type.strip_prefix("image/").unwrap_or("bin");
        let file = dir.join(format!("{item}-{}.{extension}", index + 1));
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&file, image.bytes));
        written.with_context(|| format!("cannot write {}", file.display()))?;
        files.push(file.display().to_string());
    }
    Ok(files.join("; "))
}

/// The position of each column, if `cells` are a header that names them all.
fn locate_columns(cells: &[String], columns: &[&[&str]]) -> Option<Vec<usize>> {
    let mut positions = Vec::new();
    for names in columns {
        let position = cells.iter().position(|cell| names.contains(&normalize_keyword(cell).as_str()))?;
        positions.push(position);
    }
    Some(positions)
}

/// The line numbers and cells of the rows below the header.
/// Each column has its name, then other spellings; the first column is [`ITEM`].
pub(crate) fn read<const N: usize>(bytes: &[u8], columns: [&[&str]; N]) -> anyhow::Result<Vec<(usize, [String; N])>> {
    ensure!(!bytes.starts_with(ZIP), "this workbook cannot be read; save it as CSV");
    let is_header = |cells: &[String]| locate_columns(cells, &columns).is_some();
    let expected = CsvExpectation { is_header: &is_header, header_rows: usize::MAX, guesses_code_page: false };
    let Some(file) = SavedCsv::read(bytes, &expected) else {
        let names = columns.map(|names| format!("`{}`", names[0])).join(" and ");
        bail!(
            "no line names the columns {names}; restore the header, or name a file that does not exist to get a new one"
        );
    };

    let positions = locate_columns(&file.rows[file.header].cells, &columns).context("its header cannot be read")?;

    let mut lines = Vec::new();
    for row in &file.rows[file.header + 1..] {
        let cell_in = |column: usize| row.cells.get(positions[column]).map(|cell| tidy_cell(cell)).unwrap_or_default();
        let cells: [String; N] = std::array::from_fn(cell_in);
        let is_repeated_header = normalize_keyword(&cells[0]) == ITEM;
        if !is_repeated_header {
            lines.push((row.line, cells));
        }
    }
    Ok(lines)
}

/// A cell that holds a keyword, trimmed and in lower case.
pub(crate) fn normalize_keyword(cell: &str) -> String {
    let is_visible = |c: char| c.is_ascii_graphic() || c.is_alphanumeric();
    cell.trim_matches(|c: char| !is_visible(c) || matches!(c, '\'' | '"' | '.')).to_lowercase()
}

/// A cell with plain line breaks, and without the byte order marks of files that were joined.
fn tidy_cell(cell: &str) -> String {
    cell.replace("\r\n", "\n").replace('\r', "\n").replace('\u{feff}', "")
}
