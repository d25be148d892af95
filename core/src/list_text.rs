//! Parses lists of strings written in JSON or Python syntax: `["5", "7"]`, `['5', "7'"]`.

/// Returns the items if `text` is exactly one list of quoted strings, which may be empty.
pub fn items(text: &str) -> Option<Vec<String>> {
    let inside = text.trim().strip_prefix('[')?.strip_suffix(']')?;
    if let Ok(items) = serde_json::from_str(text.trim()) {
        return Some(items);
    }
    let (mut items, mut rest) = (Vec::new(), inside.trim_start());
    while let Some(quote) = rest.chars().next() {
        let (item, after) = quoted(rest, quote).filter(|_| matches!(quote, '\'' | '"'))?;
        items.push(item);
        rest = after.trim_start();
        // Expect a comma or the end of the list.
        rest = match rest.strip_prefix(',') {
            Some(next) => next.trim_start(),
            None if rest.is_empty() => rest,
            None => return None,
        };
    }
    Some(items)
}

/// Parses the quoted string at the start of `text`; returns its content and the remaining text.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut item = String::new();
    let mut chars = text.char_indices().skip(1);
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => match chars.next()?.1 {
                'n' => item.push('\n'),
                't' => item.push('\t'),
                c @ ('\\' | '\'' | '"') => item.push(c),
                other => item.extend(['\\', other]),
            },
            c if c == quote => return Some((item, text.get(at + c.len_utf8()..)?)),
            c => item.push(c),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_both_languages() {
        let lists = [
            (r#"["5", "7"]"#, vec!["5", "7"]),
            (r#"['5°', "it's", 'a\\b', 'it\'s',]"#, vec!["5°", "it's", "a\\b", "it's"]),
            (" [] ", vec![]),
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
