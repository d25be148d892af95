//! Turns the bytes of a text file into text.

use chardetng::EncodingDetector;
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::io::{self, BufRead, Read};
use std::path::Path;

pub use encoding_rs::{Encoding, UTF_8};

/// The longest piece of a line that is looked at at once, and the most bytes from which a code page is guessed.
const SAMPLE_BYTES: usize = 1 << 20;
/// The largest file of settings, such as a configuration, a prompt or a list of answers.
pub const MAX_TEXT_BYTES: u64 = 8 << 20;

/// The encoding of a text: that of its byte order mark, or else UTF-8 unless most of its other than ASCII cells are
/// not. A damaged row thus costs only itself.
///
/// # Errors
/// The text cannot be read.
pub fn detect(mut text: impl BufRead) -> io::Result<&'static Encoding> {
    if let Some((encoding, _)) = Encoding::for_bom(text.fill_buf()?) {
        return Ok(encoding);
    }
    let mut valid_cells = 0;
    let mut invalid_cells = 0;
    let mut sample = Vec::new();
    let mut line = Vec::new();
    while sample.len() < SAMPLE_BYTES && text.by_ref().take(SAMPLE_BYTES as u64).read_until(b'\n', &mut line)? > 0 {
        for cell in list_wide_cells(&line) {
            if str::from_utf8(cell).is_ok() {
                valid_cells += 1;
            } else {
                invalid_cells += 1;
                sample.extend([cell, b"\n"].concat());
            }
        }
        line.clear();
    }
    Ok(if valid_cells >= invalid_cells { UTF_8 } else { guess_code_page(&sample) })
}

/// The parts between delimiters that are not plain ASCII.
fn list_wide_cells(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let wide_text = if text.is_ascii() { &[][..] } else { text };
    wide_text.split(|byte| b",;\t\n".contains(byte)).filter(|cell| !cell.is_ascii())
}

/// The likeliest code page of those cells of a text that are not UTF-8.
pub fn guess_code_page(text: &[u8]) -> &'static Encoding {
    let mut detector = EncodingDetector::new();
    for cell in list_wide_cells(text).filter(|cell| str::from_utf8(cell).is_err()) {
        detector.feed(cell, false);
        detector.feed(b"\n", false);
    }
    // A few letters fit many code pages. The domain of a Western country makes Windows-1252 win such ties.
    detector.guess(Some(b"fr"), false)
}

/// Reads text in this encoding as UTF-8, without a byte order mark.
pub fn transcode(text: impl Read, encoding: &'static Encoding) -> impl Read {
    DecodeReaderBytesBuilder::new().encoding(Some(encoding)).strip_bom(true).build(text)
}

/// Reads a whole text file, in whatever encoding it has.
///
/// # Errors
/// The file cannot be read, or it is larger than [`MAX_TEXT_BYTES`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(MAX_TEXT_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_TEXT_BYTES {
        return Err(io::Error::other(format!("it is larger than the limit of {} MiB", MAX_TEXT_BYTES >> 20)));
    }
    io::read_to_string(transcode(&bytes[..], detect(&bytes[..])?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::{GBK, WINDOWS_1251, WINDOWS_1252};

    #[test]
    fn a_text_is_read_in_its_own_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, encoding) in [
            ("id;label\n1;Äpfel\n2;crème brûlée\n", WINDOWS_1252),
            ("label\nкрасное яблоко\nзелёная груша\n", WINDOWS_1251),
            ("price\n£5\n", WINDOWS_1252),
            ("pêche\n", WINDOWS_1252),
            ("label\n这是一个红色的苹果\n绿色的梨\n", GBK),
            ("\u{feff}label\n梨\n", UTF_8),
        ] {
            std::fs::write(&file, encoding.encode(text).0).unwrap();
            assert_eq!(read_text(&file).unwrap(), text.trim_start_matches('\u{feff}'));
        }
    }

    #[test]
    fn one_damaged_row_leaves_the_others_in_utf_8() {
        assert_eq!(detect(&["Äpfel\n".as_bytes(), b"\xc3\n"].concat()[..]).unwrap(), UTF_8);
    }
}
