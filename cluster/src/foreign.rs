//! Sanitizes untrusted text from users, models and other processes for logs, errors and terminals.

use std::fmt::Write as _;

/// Maximum length of a process id, in bytes.
pub const LONGEST_ID: usize = 128;
/// Maximum length of a reason message, in characters.
pub const REASON: usize = 500;

/// Returns `text` on one line, with control, line-break, bidi and invisible characters escaped. Anything past `most`
/// characters is replaced by a count.
pub fn printable(text: &str, most: usize) -> String {
    let mut chars = text.chars();
    let mut out = String::with_capacity(text.len().min(most));
    for c in chars.by_ref().take(most) {
        if is_unseen(c) { out.extend(c.escape_default()) } else { out.push(c) }
    }
    let rest = chars.count();
    if rest > 0 {
        // Writing to a String cannot fail.
        let _ = write!(out, "… ({rest} more characters)");
    }
    out
}

/// Sanitizes a whole output for stdout or stderr. Unlike [`printable`], which is for one field, it keeps newlines, tabs
/// and the joiners that scripts and emoji need. It uses JSON escapes, so JSON output keeps its value.
pub fn inert(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.replace("\r\n", "\n").chars() {
        let reorders = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match reorders || (c.is_control() && !matches!(c, '\n' | '\t')) {
            true => _ = write!(out, "\\u{:04x}", u32::from(c)),
            false => out.push(c),
        }
    }
    out
}

/// Whether `c` is a control character or an invisible Unicode formatting character.
fn is_unseen(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

/// Whether `id` is a valid process id: 1 to 128 ASCII letters, digits and `. _ - : @`.
pub fn is_id(id: &str) -> bool {
    (1..=LONGEST_ID).contains(&id.len()) && id.chars().all(is_id_char)
}

/// Converts `name`, such as a host name, into a valid part of a process id.
pub fn to_id(name: &str) -> String {
    name.trim().chars().take(LONGEST_ID / 2).map(|c| if is_id_char(c) { c } else { '-' }).collect()
}

fn is_id_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | ':' | '@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_foreign_steers_a_terminal_or_begins_a_line() {
        let cases = [
            ("no image: \"a.png\" (C:\\b), größer, 数学, हिन्दी", "no image: \"a.png\" (C:\\b), größer, 数学, हिन्दी"),
            ("a\n2026 ERROR forged\r", "a\\n2026 ERROR forged\\r"),
            ("\x1b]0;title\x07\x1b[2J", "\\u{1b}]0;title\\u{7}\\u{1b}[2J"),
            ("\u{9b}31m", "\\u{9b}31m"),
            ("exe\u{202e}gnp.\u{200b}", "exe\\u{202e}gnp.\\u{200b}"),
        ];
        for (text, shown) in cases {
            assert_eq!(printable(text, 200), shown);
            assert_eq!(printable(shown, 200), shown, "what is printable stays as it is");
        }
    }

    #[test]
    fn what_is_too_long_is_cut_and_counted() {
        assert_eq!(printable(&"é".repeat(10), 10), "é".repeat(10));
        assert_eq!(printable(&"é".repeat(1_000_000), 3), "ééé… (999997 more characters)");
        assert!(printable(&"\x1b".repeat(1_000_000), 100).len() < 700);
    }

    #[test]
    fn processes_have_plain_names() {
        let long = "a".repeat(LONGEST_ID);
        for id in ["worker-0", "learner-0-71", "worker-node_3.example:7@x", &long] {
            assert!(is_id(id), "{id}");
        }
        let longer = format!("{long}a");
        for id in ["", "a b", "a\n", "a/b", "\u{1b}[2J", "wörker", &longer] {
            assert!(!is_id(id), "{id:?}");
        }
        assert_eq!(to_id(" my host/ü\n"), "my-host--");
        assert!(is_id(&format!("worker-{}-{}-ffff", to_id(&longer), u32::MAX)));
    }
}
