//! Lines of a file under a limit: a line that is too long is passed over without being held.
//! A line ends as editors have it: LF, CR LF, or CR alone.

use std::io::BufRead;

/// A line without its end, or none if it was too long.
pub(super) type Line = Option<Vec<u8>>;

/// Reads a file line by line.
pub(super) struct Lines<R> {
    reader: R,
    max: u64,
    offset: u64,
    /// Offset of the line that was read last.
    pub start: u64,
}

impl<R: BufRead> Lines<R> {
    /// Lines of at most `max` bytes.
    pub fn new(reader: R, max: u64) -> Self {
        Self { reader, max, offset: 0, start: 0 }
    }

    fn read(&mut self) -> std::io::Result<Option<Line>> {
        let mut line = Vec::new();
        let mut length = 0u64;
        self.start = self.offset;
        loop {
            let buffer = self.reader.fill_buf()?;
            if buffer.is_empty() {
                return Ok((length > 0).then(|| (length <= self.max).then_some(line)));
            }
            let end = buffer.iter().position(|b| matches!(b, b'\n' | b'\r'));
            let piece = buffer.get(..end.unwrap_or(buffer.len())).unwrap_or_default();
            length += piece.len() as u64;
            if length <= self.max {
                line.extend_from_slice(piece);
            }
            let taken = piece.len();
            let mark = end.and_then(|end| buffer.get(end).copied());
            self.reader.consume(taken + usize::from(mark.is_some()));
            self.offset += taken as u64 + u64::from(mark.is_some());
            if mark == Some(b'\r') && self.reader.fill_buf()?.first() == Some(&b'\n') {
                self.reader.consume(1);
                self.offset += 1;
            }
            if mark.is_some() {
                return Ok(Some((length <= self.max).then_some(line)));
            }
        }
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = std::io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_passed_over_and_the_next_is_whole() {
        let text = format!("a\n\n{}\nbcd\n{}", "x".repeat(100_000), "y".repeat(9));
        let lines: Vec<Line> = Lines::new(text.as_bytes(), 4).map(Result::unwrap).collect();
        assert_eq!(lines, [Some(b"a".to_vec()), Some(Vec::new()), None, Some(b"bcd".to_vec()), None]);
        let ends: Vec<Line> = Lines::new(&b"a\r\nb\rc\n\nd\r"[..], 4).map(Result::unwrap).collect();
        assert_eq!(ends, [&b"a"[..], b"b", b"c", b"", b"d"].map(|l| Some(l.to_vec())));
        let whole: Vec<Line> = Lines::new(&b"abcd\nabcd"[..], 4).map(Result::unwrap).collect();
        assert_eq!(whole, [Some(b"abcd".to_vec()), Some(b"abcd".to_vec())]);
    }
}
