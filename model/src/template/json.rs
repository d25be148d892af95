//! The filter `tojson` of chat templates: Python's `json.dumps`, nothing escaped for HTML.

use minijinja::value::{Kwargs, ValueKind};
use minijinja::{Error, ErrorKind, Value};
use serde_json::Value as Json;

/// Spaces a level may be indented by.
const MAX_INDENT: usize = 64;

/// How a value is written.
struct Style {
    /// What one level is indented by; `None` writes one line.
    indent: Option<String>,
    /// Between items, and after a key.
    separators: (String, String),
    ensure_ascii: bool,
    sort_keys: bool,
}

/// `tojson(ensure_ascii=False, indent=None, separators=None, sort_keys=False)` as transformers defines it.
pub(super) fn to_json(v: &Value, options: Kwargs) -> Result<Value, Error> {
    let indent = match options.get::<Option<Value>>("indent")? {
        None => None,
        Some(v) if v.is_none() => None,
        Some(v) if v.kind() == ValueKind::String => Some(v.to_string()),
        Some(v) => Some(" ".repeat(usize::try_from(v)?.min(MAX_INDENT))),
    };
    let separators = match options.get::<Option<Vec<String>>>("separators")?.as_deref() {
        None if indent.is_some() => (",".to_owned(), ": ".to_owned()),
        None => (", ".to_owned(), ": ".to_owned()),
        Some([item, key]) => (item.clone(), key.clone()),
        Some(_) => {
            return Err(Error::new(ErrorKind::InvalidOperation, "tojson: separators must be two strings".to_owned()));
        }
    };
    let style = Style {
        indent,
        separators,
        ensure_ascii: options.get::<Option<bool>>("ensure_ascii")?.unwrap_or(false),
        sort_keys: options.get::<Option<bool>>("sort_keys")?.unwrap_or(false),
    };
    options.assert_all_used()?;
    let mut out = String::new();
    style.dump(v, 0, &mut out)?;
    Ok(Value::from_safe_string(out))
}

impl Style {
    fn dump(&self, v: &Value, depth: usize, out: &mut String) -> Result<(), Error> {
        let unsupported = || Error::new(ErrorKind::InvalidOperation, format!("tojson of a {}", v.kind()));
        match v.kind() {
            ValueKind::None => out.push_str("null"),
            ValueKind::Bool => out.push_str(if v.is_true() { "true" } else { "false" }),
            ValueKind::Number => out.push_str(&number(v)),
            ValueKind::String => out.push_str(&self.quoted(v.as_str().ok_or_else(unsupported)?)),
            ValueKind::Seq | ValueKind::Iterable => {
                self.all('[', v.try_iter()?.map(|item| (None, item)), ']', depth, out)?;
            }
            ValueKind::Map => {
                let mut pairs = Vec::new();
                for key in v.try_iter()? {
                    pairs.push((key.to_string(), v.get_item(&key)?));
                }
                if self.sort_keys {
                    pairs.sort_by(|(a, _), (b, _)| a.chars().cmp(b.chars()));
                }
                self.all('{', pairs.into_iter().map(|(key, item)| (Some(self.quoted(&key)), item)), '}', depth, out)?;
            }
            _ => return Err(unsupported()),
        }
        Ok(())
    }

    fn all(
        &self,
        open: char,
        items: impl Iterator<Item = (Option<String>, Value)>,
        close: char,
        depth: usize,
        out: &mut String,
    ) -> Result<(), Error> {
        out.push(open);
        let mut empty = true;
        for (key, item) in items {
            if !empty {
                out.push_str(&self.separators.0);
            }
            self.new_line(depth + 1, out);
            empty = false;
            if let Some(key) = key {
                out.push_str(&key);
                out.push_str(&self.separators.1);
            }
            self.dump(&item, depth + 1, out)?;
        }
        if !empty {
            self.new_line(depth, out);
        }
        out.push(close);
        Ok(())
    }

    fn new_line(&self, depth: usize, out: &mut String) {
        if let Some(indent) = &self.indent {
            out.push('\n');
            out.push_str(&indent.repeat(depth));
        }
    }

    /// JSON string with only the escapes JSON demands; the two encoders agree on them except for DEL, which neither
    /// escapes.
    fn quoted(&self, s: &str) -> String {
        let text = Json::from(s).to_string();
        if !self.ensure_ascii || text.is_ascii() {
            return text;
        }
        let mut out = String::with_capacity(text.len() * 2);
        for c in text.chars() {
            let mut units = [0; 2];
            match c.is_ascii() {
                true => out.push(c),
                false => c.encode_utf16(&mut units).iter().for_each(|unit| out.push_str(&format!("\\u{unit:04x}"))),
            }
        }
        out
    }
}

/// Python writes exponents with a sign and two digits.
fn number(v: &Value) -> String {
    if v.is_integer() {
        return v.to_string();
    }
    let x = f64::try_from(v.clone()).unwrap_or(f64::NAN);
    let plain = format!("{x:?}");
    match plain.split_once('e') {
        None => plain,
        Some((digits, exponent)) => match exponent.strip_prefix('-') {
            Some(e) => format!("{digits}e-{e:0>2}"),
            None => format!("{digits}e+{exponent:0>2}"),
        },
    }
}
