//! Deciding rows in a spreadsheet: a CSV file is written, filled in and read back, however the spreadsheet saved it.
//! It is never overwritten.

use anyhow::{Context, bail, ensure};
use quorum_data::Record;
use quorum_data::dataset::workbook_as_csv;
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

struct CsvRow {
    /// Counted from 1.
    line: usize,
    cells: Vec<String>,
}

impl CsvRow {
    /// The position of each column, if this row is a header that names them all.
    fn locate_columns(&self, columns: &[&[&str]]) -> Option<Vec<usize>> {
        let mut positions = Vec::new();
        for names in columns {
            let position = self.cells.iter().position(|cell| names.contains(&normalize_keyword(cell).as_str()))?;
            positions.push(position);
        }
        Some(positions)
    }
}

/// The line numbers and cells of the rows below the header.
/// Each column has its name, then other spellings; the first column is [`ITEM`].
pub(crate) fn read<const N: usize>(bytes: &[u8], columns: [&[&str]; N]) -> anyhow::Result<Vec<(usize, [String; N])>> {
    ensure!(!bytes.starts_with(ZIP), "this workbook cannot be read; save it as CSV");
    let text = decode_text(bytes).replace("\r\n", "\n").replace('\r', "\n");
    let Some((positions, rows)) = find_table(&text, &columns) else {
        let names = columns.map(|names| format!("`{}`", names[0])).join(" and ");
        bail!(
            "no line names the columns {names}; restore the header, or name a file that does not exist to get a new one"
        );
    };

    let mut lines = Vec::new();
    for row in rows {
        let cell_in = |column: usize| row.cells.get(positions[column]).cloned().unwrap_or_default();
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

/// Decodes UTF-16 (Excel's "Unicode Text") or, lossily, any ASCII-compatible encoding.
fn decode_text(bytes: &[u8]) -> String {
    // UTF-16 begins with a byte order mark, or with an ASCII character, of which one byte is zero.
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => decode_utf16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => decode_utf16(bytes, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.replace('\u{feff}', "")
}

fn decode_utf16(bytes: &[u8], read_unit: fn([u8; 2]) -> u16) -> String {
    let (pairs, _) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(read_unit).collect();
    String::from_utf16_lossy(&units)
}

fn parse_rows(text: &str, delimiter: u8) -> Vec<CsvRow> {
    let reader =
        csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let mut rows = Vec::new();
    // Flexible reading of valid UTF-8 from memory cannot fail.
    for record in reader.into_records().flatten() {
        // A record's position is before the empty lines that precede it.
        let line = record.position().map_or(0, csv::Position::line) as usize;
        let offset = record.position().map_or(0, csv::Position::byte) as usize;
        let empty_lines = text.bytes().skip(offset).take_while(|byte| *byte == b'\n').count();
        rows.push(CsvRow { line: line + empty_lines, cells: record.iter().map(str::to_owned).collect() });
    }
    rows
}

/// Tries each usual delimiter until a row names all columns. Returns their positions, and the rows below that one.
fn find_table(text: &str, columns: &[&[&str]]) -> Option<(Vec<usize>, Vec<CsvRow>)> {
    for &delimiter in b",;\t|" {
        let mut rows = parse_rows(text, delimiter).into_iter();
        if let Some(positions) = rows.find_map(|row| row.locate_columns(columns)) {
            return Some((positions, rows.collect()));
        }
    }
    None
}
