//! What the markers of a JPEG file tell without decoding it.

const START_OF_IMAGE: u8 = 0xd8;
const BASELINE_FRAME: u8 = 0xc0;
const START_OF_SCAN: u8 = 0xda;
const END: u8 = 0xd9;
/// In a frame's segment, its height follows the length and the precision.
const HEIGHT_OFFSET: usize = 3;
/// The rows of the tallest block that a decoder reads at once.
const TOP_ROWS: u16 = 32;
/// The bytes of a scan that are kept, which include its header.
const TOP_BYTES: usize = 1024;

/// A marker, and where the bytes after it begin.
struct Segment {
    marker: u8,
    start: usize,
}

/// The segments up to and with the end marker. `None` if there is no end marker.
fn list_segments(bytes: &[u8]) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    let mut at = 2;
    loop {
        let rest = bytes.get(at..)?;
        let found = memchr::memchr_iter(0xff, rest).find(|&index| rest.get(index + 1).is_some_and(is_marker))?;
        let marker = rest[found + 1];
        let start = at + found + 2;
        segments.push(Segment { marker, start });
        if marker == END {
            return Some(segments);
        }
        at = start + usize::from(u16::from_be_bytes(*bytes.get(start..)?.first_chunk()?));
    }
}

/// Not a byte of image data, padding or a restart.
fn is_marker(byte: &u8) -> bool {
    !matches!(byte, 0x00 | 0x01 | 0xff | 0xd0..=0xd8)
}

/// `None` if the file is cut off, which the decoder would fill with grey.
pub fn count_scans(bytes: &[u8]) -> Option<u64> {
    Some(list_segments(bytes)?.iter().filter(|segment| segment.marker == START_OF_SCAN).count() as u64)
}

/// The file with only its top rows, if it is a baseline file that ends after a single scan, as a camera's does.
/// The decoder refuses such a file only for its tables, so the top decodes just when the whole does.
pub fn keep_top(bytes: &[u8]) -> Option<Vec<u8>> {
    if !bytes.starts_with(&[0xff, START_OF_IMAGE]) {
        return None;
    }
    let segments = list_segments(bytes)?;
    let scan = segments.iter().position(|segment| segment.marker == START_OF_SCAN)?;
    let frame = segments.iter().find(|segment| segment.marker == BASELINE_FRAME)?;
    let [scan, end] = &segments[scan..] else { return None };
    let has_stray = |marker: u8| memchr::memmem::find(&bytes[scan.start..end.start], &[0xff, marker]).is_some();
    if has_stray(0x01) || has_stray(START_OF_IMAGE) {
        return None;
    }

    let kept = end.start.min(scan.start + TOP_BYTES);
    let mut top = [&bytes[..kept], &[0xff, END]].concat();
    let height = top.get_mut(frame.start + HEIGHT_OFFSET..)?.first_chunk_mut()?;
    *height = u16::from_be_bytes(*height).min(TOP_ROWS).to_be_bytes();
    Some(top)
}
