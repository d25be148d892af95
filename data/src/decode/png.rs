//! PNG files as Pillow takes them: what follows the pixels does not count, nor do the checksums of the pixel data.
//! No pixel is decoded here.

use std::borrow::Cow;
use std::ops::Range;

pub(super) const SIGNATURE: &[u8] = b"\x89PNG\r\n\x1a\n";
const END: &[u8] = b"\0\0\0\0IEND\xae\x42\x60\x82";
/// Length, name and checksum of a chunk without data.
const FRAME: usize = 12;

/// A chunk whose data is whole; its checksum may be cut off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chunk {
    pub name: [u8; 4],
    /// Where it begins in the file.
    pub start: usize,
    pub data: Range<usize>,
}

/// The chunks of a file, up to its end mark or the first that is cut off.
pub(super) fn chunks(bytes: &[u8]) -> impl Iterator<Item = Chunk> + '_ {
    let mut at = if bytes.starts_with(SIGNATURE) { SIGNATURE.len() } else { bytes.len() };
    std::iter::from_fn(move || {
        let head: &[u8; 8] = bytes.get(at..at.checked_add(8)?)?.try_into().ok()?;
        let [a, b, c, d, name @ ..] = *head;
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?;
        let end = (at + 8).checked_add(length).filter(|end| *end <= bytes.len())?;
        let chunk = Chunk { name, start: at, data: at + 8..end };
        at = if name == *b"IEND" { bytes.len() } else { end.saturating_add(4) };
        Some(chunk)
    })
}

/// The file with right checksums on its pixel data and an end mark; without the key colour that Pillow drops from true
/// colour and from 16-bit grey. The file itself where that changes nothing.
pub(super) fn usable(bytes: &[u8]) -> Cow<'_, [u8]> {
    let all: Vec<Chunk> = chunks(bytes).collect();
    let Some(last) = all.iter().rfind(|c| c.name == *b"IDAT") else { return bytes.into() };
    let whole = bytes.get(last.data.end + 4..).is_some_and(|rest| rest.starts_with(END));
    let dropped = |c: &Chunk| c.name == *b"tRNS" && key_is_dropped(bytes);
    let sound = |c: &Chunk| c.name != *b"IDAT" || bytes.get(c.data.end..c.data.end + 4) == Some(&checksum(bytes, c));
    if whole && all.iter().all(|c| sound(c) && !dropped(c)) {
        return bytes.into();
    }
    let mut out = Vec::with_capacity(bytes.len() + FRAME);
    out.extend_from_slice(SIGNATURE);
    for chunk in all.iter().take_while(|c| c.start <= last.start).filter(|c| !dropped(c)) {
        out.extend(bytes.get(chunk.start..chunk.data.end).unwrap_or_default());
        if chunk.name == *b"IDAT" {
            out.extend(checksum(bytes, chunk));
        } else {
            out.extend(bytes.get(chunk.data.end..chunk.data.end + 4).unwrap_or_default());
        }
    }
    out.extend_from_slice(END);
    out.into()
}

/// Of name and data, as it should stand behind them.
fn checksum(bytes: &[u8], chunk: &Chunk) -> [u8; 4] {
    crc32fast::hash(bytes.get(chunk.start + 4..chunk.data.end).unwrap_or_default()).to_be_bytes()
}

/// True colour, and grey of 16 bits: Pillow opens the first as RGB, and loses the key of the second on the way.
fn key_is_dropped(bytes: &[u8]) -> bool {
    matches!(bytes.get(24..26), Some([_, 2] | [16, 0]))
}
