//! Reads a filled-in CSV file, however a spreadsheet saved it. Only two columns matter, and both are ASCII.

use crate::commands::compare::pairs::Choice;
use anyhow::{Context, bail, ensure};
use quorum_cluster::foreign::printable;
use std::collections::HashMap;

pub(super) const ITEM: &str = "item";
pub(super) const JUDGEMENT: &str = "judgement";

/// A row of the file.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::commands::compare) struct Entry {
    /// Counted from 1.
    pub line: usize,
    pub item: String,
    /// None if the cell is blank.
    pub choice: Option<Choice>,
}

/// A row's line number and its cells, trimmed and in lower case.
type Cells = (usize, Vec<String>);

pub(super) fn entries(bytes: &[u8]) -> anyhow::Result<Vec<Entry>> {
    ensure!(!bytes.starts_with(b"PK\x03\x04"), "this is a workbook; save it as CSV");
    let text = decoded(bytes).replace("\r\n", "\n").replace('\r', "\n");
    let table = b",;\t|".iter().find_map(|delimiter| below_header(rows(&text, *delimiter)));
    let ([item, judgement], rows) = table.with_context(|| {
        format!("no line names the columns `{ITEM}` and `{JUDGEMENT}`; restore the header, or name a file that does not exist to get a new one")
    })?;
    let (mut entries, mut seen) = (Vec::new(), HashMap::new());
    for (line, cells) in rows {
        let [item, said] = [item, judgement].map(|at| cells.get(at).map_or("", String::as_str));
        if (item.is_empty() && said.is_empty()) || item == ITEM {
            continue;
        }
        let choice = choice(said).with_context(|| format!("line {line}"))?;
        if let Some(choice) = choice {
            let (first, earlier) = *seen.entry(item.to_owned()).or_insert((line, choice));
            ensure!(earlier == choice, "lines {first} and {line} judge the same item differently; remove one");
        }
        entries.push(Entry { line, item: item.to_owned(), choice });
    }
    Ok(entries)
}

fn choice(text: &str) -> anyhow::Result<Option<Choice>> {
    Ok(Some(match text {
        "" => return Ok(None),
        "left" | "l" => Choice::Left,
        "right" | "r" => Choice::Right,
        "both" | "b" => Choice::Both,
        "neither" | "none" | "n" => Choice::Neither,
        _ => bail!("`{}` is no judgement; write left, right, both or neither", printable(text, 40)),
    }))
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
    let cell = |cell: &str| {
        cell.trim_matches(|c: char| !c.is_ascii_graphic() && !c.is_alphanumeric() || "'\".".contains(c)).to_lowercase()
    };
    let row = |record: csv::StringRecord| {
        // A record's position is before the empty lines that precede it.
        let (line, byte) = record.position().map_or((0, 0), |at| (at.line() as usize, at.byte() as usize));
        let empty = text.bytes().skip(byte).take_while(|byte| *byte == b'\n').count();
        (line + empty, record.iter().map(cell).collect())
    };
    // Flexible reading of valid UTF-8 from memory cannot fail.
    reader.into_records().flatten().map(row).collect()
}

/// Returns the indices of the item and judgement columns, and the rows below the header.
fn below_header(mut rows: Vec<Cells>) -> Option<([usize; 2], Vec<Cells>)> {
    let indices = |(at, (_, cells)): (usize, &Cells)| {
        let index_of = |names: &[&str]| cells.iter().position(|cell| names.contains(&cell.as_str()));
        Some((at, [index_of(&[ITEM])?, index_of(&[JUDGEMENT, "judgment"])?]))
    };
    let (at, indices) = rows.iter().enumerate().find_map(indices)?;
    Some((indices, rows.split_off(at + 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "item,question,judgement\nbcd,\"Why,\n\"\"so\"\"?\",left\nfgh,é,\nkmn,x,neither\n";

    fn read(bytes: &[u8]) -> Vec<(String, Option<Choice>)> {
        let mut read = Vec::from_iter(entries(bytes).unwrap().into_iter().map(|entry| (entry.item, entry.choice)));
        read.sort_by(|a, b| a.0.cmp(&b.0));
        read
    }

    #[test]
    fn what_spreadsheets_make_of_a_file_reads_the_same() {
        let expected = [("bcd", Some(Choice::Left)), ("fgh", None), ("kmn", Some(Choice::Neither))];
        let expected = expected.map(|(item, choice)| (item.to_owned(), choice));
        for text in [
            PLAIN.to_owned(),
            format!("\u{feff}{}", PLAIN.replace('\n', "\r\n")),
            PLAIN.replace('\n', "\r"),
            format!("sep=;\nMy notes;;\n\n{};;\n", PLAIN.replace(',', ";")),
            PLAIN.to_uppercase(),
            "Judgment ,note,Item\n N\u{a0},,kmn\n,later,fgh\n'l.,,bcd\n".to_owned(),
        ] {
            assert_eq!(read(text.as_bytes()), expected, "{text}");
        }
        let unicode = format!("\u{feff}{}", PLAIN.replace(',', "\t"));
        assert_eq!(read(&Vec::from_iter(unicode.encode_utf16().flat_map(u16::to_le_bytes))), expected);
        assert_eq!(read(&Vec::from_iter(PLAIN.chars().map(|c| c as u8))), expected, "Windows-1252");
    }

    #[test]
    fn mistakes_are_named_with_their_line_and_fix() {
        for (text, expected) in [
            (PLAIN.replace("kmn,x,neither", "\nkmn,x,yes"), "line 6: `yes` is no judgement; write left"),
            (format!("{PLAIN}bcd,,right\n"), "lines 2 and 6 judge the same item differently"),
            (PLAIN.replace("item", "id"), "restore the header"),
            ("PK\x03\x04".to_owned(), "save it as CSV"),
        ] {
            let error = format!("{:#}", entries(text.as_bytes()).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
