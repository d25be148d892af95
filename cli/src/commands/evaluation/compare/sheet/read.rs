//! Reads the judgements of a filled-in CSV file. Only two columns matter, and both are ASCII.

use crate::commands::evaluation::compare::pairs::Choice;
use crate::forms::sheet::{self, ITEM};
use anyhow::{Context, bail, ensure};
use quorum_cluster::foreign::printable;
use std::collections::HashMap;

pub(super) const JUDGEMENT: &str = "judgement";

/// A row of the file.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::commands::evaluation::compare) struct SheetRow {
    /// Counted from 1.
    pub line: usize,
    pub item: String,
    /// None if the cell is blank.
    pub choice: Option<Choice>,
}

pub(super) fn read_rows(bytes: &[u8]) -> anyhow::Result<Vec<SheetRow>> {
    let mut rows = Vec::new();
    let mut first_judgements = HashMap::new();
    for (line, cells) in sheet::read(bytes, [&[ITEM], &[JUDGEMENT, "judgment"]])? {
        let [item, judgement] = &cells.map(|cell| sheet::normalize_keyword(&cell));
        if item.is_empty() && judgement.is_empty() {
            continue;
        }
        let choice = parse_choice(judgement).with_context(|| format!("line {line}"))?;
        if let Some(choice) = choice {
            let (first, earlier) = *first_judgements.entry(item.to_owned()).or_insert((line, choice));
            ensure!(earlier == choice, "lines {first} and {line} judge the same item differently; remove one");
        }
        rows.push(SheetRow { line, item: item.to_owned(), choice });
    }
    Ok(rows)
}

fn parse_choice(text: &str) -> anyhow::Result<Option<Choice>> {
    Ok(Some(match text {
        "" => return Ok(None),
        "left" | "l" => Choice::Left,
        "right" | "r" => Choice::Right,
        "both" | "b" => Choice::Both,
        "neither" | "none" | "n" => Choice::Neither,
        _ => bail!("`{}` is no judgement; write left, right, both or neither", printable(text, 40)),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "item,question,judgement\nbcd,\"Why,\n\"\"so\"\"?\",left\nfgh,é,\nkmn,x,neither\n";

    fn read(bytes: &[u8]) -> Vec<(String, Option<Choice>)> {
        let mut read = Vec::from_iter(read_rows(bytes).unwrap().into_iter().map(|row| (row.item, row.choice)));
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
            let error = format!("{:#}", read_rows(text.as_bytes()).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
