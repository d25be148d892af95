//! The file of `--choices`: one answer a line, with its synonyms.

use super::formats::TextFile;
use super::rules::Rules;
use crate::error::DataError;
use std::io::Read;
use std::path::Path;

/// A larger file is not a list of answers.
const MOST_BYTES: u64 = 1 << 20;
/// The comma, and the separators that spreadsheets and Chinese keyboards use instead.
const SEPARATORS: [char; 4] = [',', ';', '\t', '，'];

/// The names on each line that has any. A name in double quotes may hold separators.
///
/// # Errors
/// Why the file is no such list, without its path.
pub fn read_choices(path: &Path) -> Result<Vec<Vec<String>>, String> {
    let why = |error| match error {
        DataError::Io { source, .. } => source.to_string(),
        DataError::Format { reason, .. } => reason,
        other => other.to_string(),
    };
    let size = std::fs::metadata(path).map_err(|e| format!("{e}; give a text file with one answer a line"))?.len();
    let wrong = |what: &str| Err(format!("{what}; give a text file with one answer a line, and synonyms after commas"));
    if size > MOST_BYTES || !path.is_file() {
        return wrong("it is too large, or no regular file");
    }
    let (file, mut text) = (TextFile::open(path, Rules::of(2)).map_err(why)?, String::new());
    let read = file.reader(0).and_then(|mut reader| reader.read_to_string(&mut text));
    let text = text.trim_start_matches('\u{feff}');
    if read.is_err() || text.contains(|c: char| c.is_control() && !c.is_whitespace()) {
        return wrong("it is not text");
    }
    if text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<serde_json::Value>(text).is_ok() {
        return wrong("it is JSON");
    }
    let lines =
        text.split(['\n', '\r']).map(|line| names(line).ok_or_else(|| format!("a quote is not closed in `{line}`")));
    let mut lists = lines.collect::<Result<Vec<_>, _>>()?;
    lists.retain(|names| !names.is_empty());
    if lists.len() < 2 { wrong("it lists fewer than two answers") } else { Ok(lists) }
}

/// `None` if a quote is left open. Inside quotes, two quote marks stand for one.
fn names(line: &str) -> Option<Vec<String>> {
    let (mut names, mut name, mut quoted) = (Vec::new(), String::new(), false);
    let mut chars = line.chars().chain([',']).peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted && chars.next_if_eq(&'"').is_some() => name.push(c),
            '"' if quoted || name.trim().is_empty() => quoted = !quoted,
            _ if !quoted && SEPARATORS.contains(&c) => {
                // With a no-break or double space, scoring and pseudo-labels would use other tokens than the model generates.
                names.push(Vec::from_iter(std::mem::take(&mut name).split_whitespace()).join(" "));
            }
            _ => name.push(c),
        }
    }
    names.retain(|name| !name.is_empty());
    (!quoted).then_some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<Vec<String>>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        read_choices(file.path())
    }

    #[test]
    fn a_list_reads_alike_however_it_was_saved() {
        let want = [vec!["pâté"], vec!["beet", "red beet"], vec!["1,000", "12\" pie"]];
        let plain = "pâté\nbeet, red beet\n\"1,000\", 12\" pie";
        let sheet = "\u{feff}pâté;\r\n\r\nbeet;red beet\r\n1,000;\"12\"\" pie\"\r\n;\r\n".replace("1,000", "\"1,000\"");
        let wide: Vec<u8> = sheet.replace(';', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let western = encoding_rs::WINDOWS_1252.encode(plain).0;
        let pasted = plain.replace("red ", "red\u{a0} ");
        for bytes in [plain.as_bytes(), sheet.as_bytes(), &wide, &western, pasted.as_bytes()] {
            assert_eq!(read(bytes).unwrap(), want);
        }
    }

    #[test]
    fn what_is_no_list_is_refused() {
        let wrong: [(&[u8], &str); 6] = [
            (b"apple, pear, plum\n", "fewer than two"),
            (b"", "fewer than two"),
            (b"[\n\"apple\",\n\"pear\"\n]", "JSON"),
            (b"apple\n\"pear\n", "`\"pear`"),
            (b"\x1b[32mapple\x1b[0m\npear\n", "not text"),
            (b"PK\x03\x04\0\0\n\0\0", "not text"),
        ];
        for (bytes, expected) in wrong {
            assert!(read(bytes).unwrap_err().contains(expected), "{expected}");
        }
        assert!(read_choices(Path::new("no such file")).unwrap_err().contains("one answer a line"));
    }
}
