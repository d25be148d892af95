//! Parses lists and objects that were written out as text, such as the `repr` of Python and numpy that pandas puts into
//! a CSV cell. Nothing is evaluated.

/// Deepest nesting.
const DEPTH: usize = 32;

/// A Python value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Literal {
    Null,
    /// A string, or a boolean in lower case.
    Text(String),
    /// As written.
    Number(String),
    Bytes(Vec<u8>),
    List(Vec<Literal>),
    Map(Vec<(String, Literal)>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    /// Whatever `repr` writes. numpy leaves out the commas.
    Repr,
    /// A list that a person may have typed: commas are required, and `\r`, `\x` and `\u` are not escapes, as in
    /// `\right`.
    Strings,
}

/// Returns the items if `text` is exactly one list of quoted strings, in JSON or Python syntax. It may be empty.
pub fn items(text: &str) -> Option<Vec<String>> {
    let text = text.trim();
    let mut parser = LiteralParser { rest: text.strip_prefix('[')?, syntax: Syntax::Strings };
    serde_json::from_str(text)
        .ok()
        .or_else(|| parser.until(']', LiteralParser::string).filter(|_| parser.rest.is_empty()))
}

/// Returns the value if all of `text` is one Python literal.
pub fn literal(text: &str) -> Option<Literal> {
    let mut parser = LiteralParser { rest: text.trim(), syntax: Syntax::Repr };
    parser.value(DEPTH).filter(|_| parser.rest.is_empty())
}

struct LiteralParser<'a> {
    rest: &'a str,
    syntax: Syntax,
}

impl LiteralParser<'_> {
    fn eat(&mut self, mark: char) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(mark).map(|rest| self.rest = rest).is_some()
    }

    fn value(&mut self, depth: usize) -> Option<Literal> {
        let depth = depth.checked_sub(1)?;
        for (open, close) in [('[', ']'), ('(', ')')] {
            if self.eat(open) {
                return self.until(close, |parser| parser.value(depth)).map(Literal::List);
            }
        }
        if self.eat('{') {
            let field = |parser: &mut Self| {
                let key = match parser.value(depth)? {
                    Literal::Text(key) => key,
                    Literal::Number(key) if !matches!(&*key, "inf" | "-inf") => key,
                    _ => return None,
                };
                parser.eat(':').then_some(())?;
                Some((key, parser.value(depth)?))
            };
            return self.until('}', field).map(Literal::Map);
        }
        let (word, rest) =
            self.rest.split_at(self.rest.find(|c: char| !c.is_ascii_alphanumeric() && !"._+-".contains(c))?);
        self.rest = rest;
        match word {
            "" | "u" => self.string().map(Literal::Text),
            "b" => self.string()?.chars().map(|c| u8::try_from(c).ok()).collect::<Option<_>>().map(Literal::Bytes),
            "None" | "null" | "nan" | "NaN" => Some(Literal::Null),
            "True" | "False" | "true" | "false" => Some(Literal::Text(word.to_lowercase())),
            // `array([…], dtype=object)` and `np.int64(3)` stand for their first argument.
            _ if (matches!(word, "array" | "list") || word.starts_with("np.")) && self.eat('(') => {
                let inner = self.value(depth)?;
                self.rest = self.rest.split_once(')')?.1;
                Some(inner)
            }
            _ => word.parse::<f64>().ok().map(|_| Literal::Number(word.trim_end_matches('.').into())),
        }
    }

    /// Items up to `close`.
    fn until<T>(&mut self, close: char, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.eat(close) {
            items.push(item(self)?);
            if !self.eat(',') && self.syntax == Syntax::Strings {
                return self.eat(close).then_some(items);
            }
        }
        Some(items)
    }

    fn string(&mut self) -> Option<String> {
        let mut chars = self.rest.chars();
        let quote = chars.next().filter(|c| matches!(c, '\'' | '"'))?;
        let mut text = String::new();
        loop {
            match chars.next()? {
                '\\' => unescape(&mut chars, &mut text, self.syntax)?,
                c if c == quote => break,
                c => text.push(c),
            }
        }
        self.rest = chars.as_str();
        Some(text)
    }
}

/// Reads the escape after a backslash. An unknown one is kept as written, since it may be LaTeX.
fn unescape(chars: &mut std::str::Chars<'_>, text: &mut String, syntax: Syntax) -> Option<()> {
    let mark = chars.next()?;
    let mut hex = |digits: usize| {
        let c = char::from_u32(u32::from_str_radix(chars.as_str().get(..digits)?, 16).ok()?)?;
        chars.nth(digits - 1).map(|_| c)
    };
    let meant = match mark {
        'n' => Some('\n'),
        't' => Some('\t'),
        '\\' | '\'' | '"' => Some(mark),
        _ if syntax == Syntax::Strings => None,
        'r' => Some('\r'),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escape_takes_its_own_digits_and_no_more() {
        let text = Literal::Text("é1 €2 😀3 \\xi".into());
        assert_eq!(literal(r"['\xe91 \u20ac2 \U0001f6003 \xi']"), Some(Literal::List(vec![text])));
        let bytes = Literal::Bytes(b"\x89PNG\r\n\x1a".into());
        assert_eq!(literal(r"[b'\x89PNG\r\n\x1a']"), Some(Literal::List(vec![bytes])));
    }

    #[test]
    fn lists_of_both_languages() {
        let lists = [
            (r#"["5", "7"]"#, vec!["5", "7"]),
            (r#"['5°', "it's", 'a\\b', 'it\'s',]"#, vec!["5°", "it's", "a\\b", "it's"]),
            (" [] ", vec![]),
            (r"['a\tb\nc']", vec!["a\tb\nc"]),
            ("['$\\frac{1}{2}$']", vec!["$\\frac{1}{2}$"]),
        ];
        for (text, expected) in lists {
            assert_eq!(
                items(text).as_deref(),
                Some(expected.iter().map(|s| s.to_string()).collect::<Vec<_>>().as_slice()),
                "{text}"
            );
        }
        for text in ["[1, 2]", "[0, 1)", "['a' 'b']", "['a", "(a)", "[a]", "", "['a'], ['b']"] {
            assert_eq!(items(text), None, "{text}");
        }
    }
}
