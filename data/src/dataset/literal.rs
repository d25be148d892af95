//! Lists and objects written out as text: JSON, or the `repr` of Python and numpy that pandas puts into a CSV cell. Nothing is evaluated.

use super::cells::Cell;
use serde_json::Value;

/// Deepest nesting.
const DEPTH: usize = 32;

pub(super) fn json(text: &str) -> Option<Cell> {
    serde_json::from_str::<Value>(text).ok().map(Cell::from)
}

/// The value, if all of `text` is a list, an object or a bytes literal.
pub(super) fn parse(text: &str) -> Option<Cell> {
    let text = text.trim();
    if !["[", "{", "('", "({", "array(", "b'", "b\""].iter().any(|start| text.starts_with(start)) {
        return None;
    }
    json(text).or_else(|| {
        let mut parser = Parser(text);
        parser.value(DEPTH).filter(|_| parser.0.is_empty())
    })
}

/// The text that is left.
struct Parser<'a>(&'a str);

impl Parser<'_> {
    fn eat(&mut self, mark: char) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(mark).map(|rest| self.0 = rest).is_some()
    }

    fn value(&mut self, depth: usize) -> Option<Cell> {
        let depth = depth.checked_sub(1)?;
        for (open, close) in [('[', ']'), ('(', ')')] {
            if self.eat(open) {
                return self.until(close, |parser| parser.value(depth)).map(Cell::List);
            }
        }
        if self.eat('{') {
            let field = |parser: &mut Self| {
                let key = parser.value(depth).filter(|_| parser.eat(':'))?;
                Some((key.as_str()?.to_owned(), parser.value(depth)?))
            };
            return self.until('}', field).map(Cell::Map);
        }
        let (word, rest) = self.0.split_at(self.0.find(|c: char| !c.is_ascii_alphanumeric() && !"._+-".contains(c))?);
        self.0 = rest;
        match word {
            "" | "u" => self.string().map(Cell::Text),
            "b" => self.string()?.chars().map(|c| u8::try_from(c).ok()).collect::<Option<_>>().map(Cell::Bytes),
            "None" | "null" | "nan" | "NaN" => Some(Cell::Null),
            "True" | "False" | "true" | "false" => Some(Cell::Text(word.to_lowercase())),
            // `array([…], dtype=object)` and `np.int64(3)` stand for their first argument.
            _ if (matches!(word, "array" | "list") || word.starts_with("np.")) && self.eat('(') => {
                let inner = self.value(depth)?;
                self.0 = self.0.split_once(')')?.1;
                Some(inner)
            }
            _ => word.parse::<f64>().ok().map(|_| Cell::number(word.trim_end_matches('.'))),
        }
    }

    /// Items up to `close`. numpy writes no commas between them.
    fn until<T>(&mut self, close: char, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.eat(close) {
            items.push(item(self)?);
            self.eat(',');
        }
        Some(items)
    }

    fn string(&mut self) -> Option<String> {
        let mut chars = self.0.chars();
        let quote = chars.next().filter(|c| matches!(c, '\'' | '"'))?;
        let mut text = String::new();
        loop {
            match chars.next()? {
                '\\' => unescape(&mut chars, &mut text)?,
                c if c == quote => break,
                c => text.push(c),
            }
        }
        self.0 = chars.as_str();
        Some(text)
    }
}

/// Reads what follows a backslash. Escapes that `repr` never writes stay, as LaTeX needs.
fn unescape(chars: &mut std::str::Chars<'_>, text: &mut String) -> Option<()> {
    let mark = chars.next()?;
    let mut hex = |digits: usize| {
        let c = char::from_u32(u32::from_str_radix(chars.as_str().get(..digits)?, 16).ok()?)?;
        chars.nth(digits - 1).map(|_| c)
    };
    let meant = match mark {
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        '\\' | '\'' | '"' => Some(mark),
        'x' => hex(2),
        'u' => hex(4),
        'U' => hex(8),
        _ => None,
    };
    match meant {
        Some(c) => text.push(c),
        None => text.extend(['\\', mark]),
    }
    Some(())
}
