//! The objects of a JSON file, as text, each with the line it begins on: one a line, or the items of one list.
//! An item that is too long is passed over without being held.

use std::io::BufRead;

/// An item, and the line it begins on, counted from 1; no item if it was too long.
pub(super) type JsonItem = (u64, Option<Vec<u8>>);

/// Items of a list `[…]` from a reader that stands before it.
pub(super) struct Items<R> {
    reader: R,
    max: u64,
    line: u64,
    after_return: bool,
    opened: bool,
    done: bool,
    offset: u64,
    /// Offset of the item that was read last.
    pub start: u64,
}

impl<R: BufRead> Items<R> {
    pub fn new(reader: R, max: u64) -> Self {
        Self { reader, max, line: 1, after_return: false, opened: false, done: false, offset: 0, start: 0 }
    }

    /// The next byte. Lines end as in [`super::lines`].
    fn byte(&mut self) -> std::io::Result<Option<u8>> {
        let Some(&byte) = self.reader.fill_buf()?.first() else { return Ok(None) };
        self.reader.consume(1);
        self.offset += 1;
        if byte == b'\r' || byte == b'\n' && !self.after_return {
            self.line += 1;
        }
        self.after_return = byte == b'\r';
        Ok(Some(byte))
    }

    /// Whether nothing but `mark` follows the list.
    pub fn ends_with(mut self, mark: u8) -> std::io::Result<bool> {
        let mut rest = Vec::new();
        while let Some(byte) = self.byte()? {
            if !byte.is_ascii_whitespace() {
                rest.push(byte);
            }
            if rest.len() > 1 {
                break;
            }
        }
        Ok(rest == [mark])
    }

    /// The text up to the comma or bracket that ends the item.
    fn read(&mut self) -> std::io::Result<Option<JsonItem>> {
        let mut item = Vec::new();
        let mut length = 0u64;
        let mut start = None;
        let mut depth = 0u64;
        let mut quoted = false;
        let mut escaped = false;
        while let Some(byte) = self.byte()? {
            if quoted {
                quoted = escaped || byte != b'"';
                escaped = byte == b'\\' && !escaped;
            } else {
                match byte {
                    // The list itself.
                    b'[' if !self.opened => {
                        self.opened = true;
                        continue;
                    }
                    _ if !self.opened => continue,
                    b',' | b']' if depth == 0 => {
                        self.done = byte == b']';
                        let found = start.map(|line| (line, Some(item).filter(|_| length <= self.max)));
                        return Ok(found.or_else(|| (!self.done).then(|| (self.line, Some(Vec::new())))));
                    }
                    b'{' | b'[' => depth += 1,
                    b'}' | b']' => depth = depth.saturating_sub(1),
                    b'"' => quoted = true,
                    _ => {}
                }
            }
            if start.is_none() && byte.is_ascii_whitespace() {
                continue;
            }
            if start.is_none() {
                start = Some(self.line);
                self.start = self.offset - 1;
            }
            length += 1;
            if length <= self.max {
                item.push(byte);
            }
        }
        self.done = true;
        // The list was never closed. Return the incomplete last item, so that parsing it reports the error.
        Ok(start.map(|line| (line, Some(item).filter(|_| length <= self.max))))
    }
}

impl<R: BufRead> Iterator for Items<R> {
    type Item = std::io::Result<JsonItem>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done { None } else { self.read().transpose() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(text: &str, max: u64) -> Vec<(u64, Option<String>)> {
        let to_text = |i: Option<Vec<u8>>| i.map(|i| String::from_utf8(i).unwrap().trim_end().to_string());
        Items::new(text.as_bytes(), max).map(|i| i.unwrap()).map(|(line, item)| (line, to_text(item))).collect()
    }

    #[test]
    fn items_of_a_list_have_their_lines() {
        let list = "\u{feff}[\n  {\"a\": [1, 2],\r\n \"b\": \"],\\\"}\"},\r {\"c\": 3}\n, 4]\n";
        let found = items(list, 100);
        assert_eq!(found.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [2, 4, 5]);
        assert_eq!(found[1].1.as_deref(), Some("{\"c\": 3}"));
        assert!(found[0].1.as_ref().unwrap().ends_with("\"],\\\"}\"}"));
        assert_eq!(items("[]", 9), []);
        assert_eq!(items("[1,,2]", 9)[1], (1, Some(String::new())));
        assert_eq!(items("[{\"a\": 1}, {\"a", 100)[1], (1, Some("{\"a".into())), "truncated");
        let long = format!("[{}, 2]", "1".repeat(100_000));
        assert_eq!(items(&long, 10), [(1, None), (1, Some("2".into()))]);
    }
}
