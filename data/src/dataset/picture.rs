//! What an image cell holds: paths, or the images themselves. Links to the net are refused: nothing is fetched.

use super::cells::{Cell, wrong};
use super::name::quoted;
use super::{kinds, markup};
use crate::fault::Fault;
use crate::record::ImageBytes;
use base64::Engine;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// Text that is longer and all of base64's letters is no path.
const LONGEST_PATH: usize = 4096;
/// Letters by which encoded images of our formats begin.
const BEGINNINGS: [&str; 5] = ["iVBORw0KGgo", "/9j/", "R0lGOD", "UklGR", "Qk"];
/// Shorter text is a path, whatever it begins with.
const SHORTEST: usize = 40;

/// Padding may be there or not, and what is left over in the last letter does not matter.
const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);

/// Fields in which an object names or holds its image.
const FIELDS: [&str; 11] =
    ["path", "url", "image", "image_url", "image_path", "file_name", "filename", "file", "src", "base64", "data"];

/// One image of a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ImageCell {
    /// The encoded bytes, and their name.
    Bytes(Vec<u8>, Option<String>),
    Path(String),
    /// Another row's.
    Loaded(ImageBytes),
}

impl ImageCell {
    pub fn name(self) -> Option<String> {
        match self {
            Self::Bytes(_, name) => name,
            Self::Path(name) => Some(name),
            Self::Loaded(image) => image.path,
        }
    }
}

/// The images of a cell; `None` if it is empty, which an empty list is not.
pub(super) fn images(column: &str, cell: &Cell) -> Result<Option<Vec<ImageCell>>, Fault> {
    if *cell == Cell::Null || !matches!(cell, Cell::List(_)) && cell.is_missing() {
        return Ok(None);
    }
    let mut found = Vec::new();
    collect(column, &cell.parsed(), &mut found).map(|()| Some(found))
}

fn collect(column: &str, cell: &Cell, found: &mut Vec<ImageCell>) -> Result<(), Fault> {
    let other = || wrong(column, "must hold a path, an image in base64, {\"path\": …}, or a list of these");
    let is_empty_struct = matches!(cell, Cell::Map(_)) && cell.is_missing();
    let cell = if is_empty_struct { &Cell::Null } else { cell };
    match &*cell.parsed() {
        // Lists are padded with nulls to one length.
        Cell::Null if !found.is_empty() => {}
        Cell::Null => return Err(wrong(column, "has an image with neither bytes nor path")),
        Cell::Text(text) if names(text).all(kinds::names_image) => {
            found.extend(names(text).map(|name| parse_text(column, name)).collect::<Result<Vec<_>, _>>()?);
        }
        Cell::Text(text) if !text.is_empty() => found.push(parse_text(column, text)?),
        cell @ (Cell::Bytes(_) | Cell::List(_)) => match bytes(cell) {
            Some(bytes) => found.push(ImageCell::Bytes(bytes, None)),
            None => cell.items().iter().try_for_each(|item| collect(column, item, found))?,
        },
        cell => match cell.any(&["bytes"]) {
            Some(encoded) => {
                let name = cell.get("path").and_then(Cell::as_str).map(str::to_owned);
                found.push(ImageCell::Bytes(bytes(encoded).ok_or_else(other)?, name));
            }
            None => {
                let inner = cell.any(&FIELDS);
                collect(column, inner.ok_or_else(other)?, found)?;
            }
        },
    }
    Ok(())
}

/// The parts of a cell such as `a.png; b.png`.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let may_list = text.len() <= LONGEST_PATH;
    text.splitn(if may_list { usize::MAX } else { 1 }, [';', ',', '|', '\n']).map(str::trim)
}

/// The image that `is_it` accepts, wherever and however a row embeds it.
pub(super) fn find(cell: &Cell, is_it: &dyn Fn(&[u8]) -> bool) -> Option<Vec<u8>> {
    let in_text = |text: &str| {
        let inner = super::literal::parse(text).map_or_else(|| markup::image_tags(text, |_| true).1, |cell| vec![cell]);
        inner.iter().find_map(|cell| find(cell, is_it))
    };
    bytes(cell).filter(|bytes| is_it(bytes)).or_else(|| match cell {
        Cell::List(items) => items.iter().find_map(|item| find(item, is_it)),
        Cell::Map(fields) => fields.iter().find_map(|(_, field)| find(field, is_it)),
        Cell::Bytes(bytes) => find(&Cell::Text(str::from_utf8(bytes).ok()?.to_owned()), is_it),
        other => in_text(other.as_str()?),
    })
}

/// The cell that `text` stands for.
pub(super) fn parse_text(column: &str, text: &str) -> Result<ImageCell, Fault> {
    let wrong = |reason: String| wrong(column, &reason);
    let text = text.trim();
    if let Some(rest) = text.strip_prefix("data:") {
        let (kind, data) =
            rest.split_once(',').ok_or_else(|| wrong(format!("holds a broken data URI `{}`", quoted(text))))?;
        if !kind.ends_with("base64") {
            return Err(wrong(format!("holds a data URI that is not in base64: `{}`", quoted(text))));
        }
        return decoded(data)
            .map(|bytes| ImageCell::Bytes(bytes, None))
            .ok_or_else(|| wrong(format!("holds broken base64: `{}`", quoted(text))));
    }
    if text.starts_with("http://") || text.starts_with("https://") {
        return Err(wrong(format!(
            "holds a link, `{}`, and nothing is fetched: download the images and give their paths",
            quoted(text)
        )));
    }
    let begins = BEGINNINGS.iter().any(|b| text.starts_with(b)) && text.len() >= SHORTEST;
    if let Some(bytes) = decoded(text).filter(|b| begins && is_image(b)) {
        return Ok(ImageCell::Bytes(bytes, None));
    }
    if text.len() > LONGEST_PATH {
        let cause = if decoded(text).is_some() {
            "base64 of something that is not a supported image"
        } else {
            "too long for a path"
        };
        return Err(wrong(format!("holds `{}`: {cause}", quoted(text))));
    }
    Ok(ImageCell::Path(text.strip_prefix("file://").unwrap_or(text).to_string()))
}

/// The bytes that a cell holds as they are, in base64 or as a list of numbers.
fn bytes(cell: &Cell) -> Option<Vec<u8>> {
    match cell {
        Cell::Bytes(bytes) => Some(bytes.to_vec()),
        Cell::Text(text) => decoded(text.split_once("base64,").map_or(text.as_str(), |(_, data)| data).trim()),
        Cell::List(list) if list.len() >= 8 => list.iter().map(|item| item.as_str()?.parse().ok()).collect(),
        _ => None,
    }
}

/// Bytes as text that [`parse_text`] and [`bytes`] read.
#[cfg(test)]
pub(super) fn encoded(bytes: &[u8]) -> String {
    format!("data:;base64,{}", GeneralPurpose::new(&alphabet::STANDARD, LENIENT).encode(bytes))
}

fn decoded(text: &str) -> Option<Vec<u8>> {
    let letters: Vec<u8> = text.bytes().filter(|b| !b.is_ascii_whitespace()).collect();
    let standard = GeneralPurpose::new(&alphabet::STANDARD, LENIENT).decode(&letters);
    standard.or_else(|_| GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT).decode(&letters)).ok()
}

pub(super) fn is_image(bytes: &[u8]) -> bool {
    let webp = bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP");
    webp || [&b"\x89PNG"[..], b"\xff\xd8\xff", b"GIF8", b"BM"].iter().any(|magic| bytes.starts_with(magic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_a_path_or_the_image_itself() {
        let png = [b"\x89PNG\r\n\x1a\n".as_slice(), &[7; 90]].concat();
        let plain = encoded(&png).rsplit_once(',').unwrap().1.to_string();
        let lines = plain.as_bytes().chunks(20).map(String::from_utf8_lossy).collect::<Vec<_>>().join("\n");
        let unpadded = plain.trim_end_matches('=').to_string();
        for text in [plain.clone(), lines, unpadded, format!("data:image/png;base64,{plain}"), encoded(&png)] {
            assert_eq!(parse_text("image", &text), Ok(ImageCell::Bytes(png.clone(), None)), "{text}");
        }
        for path in ["a.png", "images/1.jpg", "/9j/a.jpg", "Qk/long/enough/to/be/base64/but/no/image/at/all"] {
            assert_eq!(parse_text("image", path), Ok(ImageCell::Path(path.into())));
        }
        assert_eq!(parse_text("image", "file:///x/a.png"), Ok(ImageCell::Path("/x/a.png".into())));
        assert_eq!(bytes(&serde_json::json!([137, 80, 78, 71, 13, 10, 26, 10]).into()).unwrap()[1], b'P');
    }

    #[test]
    fn what_is_neither_is_one_short_line() {
        let cases = [
            ("x".repeat(400_000), "not a supported image"),
            ("%".repeat(400_000), "too long for a path"),
            (format!("data:image/png;base64,{}", "%".repeat(400_000)), "broken base64"),
            (format!("data:image/png,{}", "%".repeat(400_000)), "not in base64"),
            (format!("https://x.org/{}", "y".repeat(400_000)), "nothing is fetched"),
        ];
        for (text, part) in cases {
            let reason = parse_text("image", &text).unwrap_err().reason;
            assert!(reason.contains(part), "{reason}");
            assert!(reason.chars().count() < 300, "{reason}");
        }
    }
}
