//! Deciding rows in a spreadsheet: a CSV file is written, filled in and read back, however the spreadsheet saved it.
//! It is never overwritten.

use anyhow::{Context, ensure};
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
        if !fs::metadata(path).is_ok_and(|found| found.is_file() && found.len() > 0) {
            return Output::fresh(path, inputs).map(Self::New).context("--csv");
        }
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let converted = bytes.starts_with(ZIP).then(|| workbook_as_csv(path).ok()).flatten();
        Ok(Self::Filled(converted.map_or(bytes, String::into_bytes)))
    }
}

pub(crate) fn write(output: &Output, columns: &[&str], rows: Vec<Vec<String>>) -> anyhow::Result<()> {
    let header = columns.iter().map(|&name| name.to_owned()).collect();
    // Without the byte order mark, Excel does not read UTF-8.
    output.write(format!("\u{feff}{}", csv(std::iter::once(header).chain(rows))))
}

/// A row's cell of image paths. The images are copied to `dir`, because they may be embedded in the data file.
pub(crate) fn copy_images(record: &Record, item: &str, dir: &Path) -> anyhow::Result<String> {
    let mut files = Vec::new();
    for (at, (kind, bytes)) in super::images::load_images(record)?.into_iter().enumerate() {
        let file = dir.join(format!("{item}-{}.{}", at + 1, kind.strip_prefix("image/").unwrap_or("bin")));
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&file, bytes));
        written.with_context(|| format!("cannot write {}", file.display()))?;
        files.push(file.display().to_string());
    }
    Ok(files.join("; "))
}

/// A row's line number, counted from 1, and its cells.
type Cells = (usize, Vec<String>);

/// The line numbers and cells of the rows below the header.
/// Each column has its name, then other spellings; the first column is [`ITEM`].
pub(crate) fn read<const N: usize>(bytes: &[u8], columns: [&[&str]; N]) -> anyhow::Result<Vec<(usize, [String; N])>> {
    ensure!(!bytes.starts_with(ZIP), "this workbook cannot be read; save it as CSV");
    let text = decoded(bytes).replace("\r\n", "\n").replace('\r', "\n");
    let table = b",;\t|".iter().find_map(|delimiter| below_header(rows(&text, *delimiter), &columns));
    let (indices, rows) = table.with_context(|| {
        let names = columns.map(|names| format!("`{}`", names[0])).join(" and ");
        format!(
            "no line names the columns {names}; restore the header, or name a file that does not exist to get a new one"
        )
    })?;
    let pick =
        |(line, cells): Cells| (line, std::array::from_fn(|i| cells.get(indices[i]).cloned().unwrap_or_default()));
    Ok(rows
        .into_iter()
        .map(pick)
        .filter(|(_, cells): &(_, [String; N])| normalize_keyword(&cells[0]) != ITEM)
        .collect())
}

/// A cell that holds a keyword, trimmed and in lower case.
pub(crate) fn normalize_keyword(cell: &str) -> String {
    cell.trim_matches(|c: char| !c.is_ascii_graphic() && !c.is_alphanumeric() || "'\".".contains(c)).to_lowercase()
}

/// Decodes UTF-16 (Excel's "Unicode Text") or, lossily, any ASCII-compatible encoding.
fn decoded(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&Vec::from_iter(bytes.as_chunks().0.iter().map(|pair| unit(*pair))))
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.replace('\u{feff}', "")
}

fn rows(text: &str, delimiter: u8) -> Vec<Cells> {
    let reader =
        csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let row = |record: csv::StringRecord| {
        // A record's position is before the empty lines that precede it.
        let (line, byte) = record.position().map_or((0, 0), |at| (at.line() as usize, at.byte() as usize));
        let empty = text.bytes().skip(byte).take_while(|byte| *byte == b'\n').count();
        (line + empty, record.iter().map(str::to_owned).collect())
    };
    // Flexible reading of valid UTF-8 from memory cannot fail.
    reader.into_records().flatten().map(row).collect()
}

/// Returns the indices of the columns, and the rows below the header.
fn below_header(mut rows: Vec<Cells>, columns: &[&[&str]]) -> Option<(Vec<usize>, Vec<Cells>)> {
    let indices = |(at, (_, cells)): (usize, &Cells)| {
        let index_of =
            |names: &&[&str]| cells.iter().position(|cell| names.contains(&normalize_keyword(cell).as_str()));
        Some((at, columns.iter().map(index_of).collect::<Option<_>>()?))
    };
    let (at, indices) = rows.iter().enumerate().find_map(indices)?;
    Some((indices, rows.split_off(at + 1)))
}
