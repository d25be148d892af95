//! `\boxed{…}` and `\fbox{…}`.

/// A boxed answer, and the byte offset at which its last box ends.
pub(super) struct BoxedAnswer {
    pub answer: String,
    pub end: usize,
}

/// Byte offsets of a box: its command starts at `command`, its content is `start..stop`, and it ends at `end`.
#[derive(Debug, Clone, Copy)]
struct BoxSpan {
    command: usize,
    start: usize,
    stop: usize,
    end: usize,
}

/// Maximum number of boxes that are joined into one answer.
const MAX_JOINED: usize = 12;

/// Returns the content of the last non-empty box. Consecutive boxes that form a list are joined into one answer.
pub(super) fn last(text: &str) -> Option<BoxedAnswer> {
    let spans = spans(text);
    let content = |s: &BoxSpan| text.get(s.start..s.stop).map(str::trim).filter(|c| !c.is_empty() && *c != "...");
    let mut used: Vec<BoxSpan> = Vec::new();
    for s in spans.iter().rev() {
        if content(s).is_none() {
            continue;
        }
        match used.last() {
            None => used.push(*s),
            // Nested boxes count as one.
            Some(next) if s.end > next.command => {}
            Some(next) if used.len() < MAX_JOINED && text.get(s.end..next.command).is_some_and(is_list_mark) => {
                used.push(*s)
            }
            Some(_) => break,
        }
    }
    let last = used.first()?;
    let mut parts: Vec<&str> = used.iter().rev().filter_map(content).collect();
    parts.dedup();
    Some(BoxedAnswer { answer: parts.join(", "), end: last.end })
}

/// Whether `between` separates list entries: a comma or "and"/"or", optionally with dollar signs and a `name =`.
fn is_list_mark(between: &str) -> bool {
    if between.len() > 40 {
        return false;
    }
    let plain: String = between.chars().filter(|c| !matches!(c, '$' | '\\' | ' ' | '(' | ')' | '~')).collect();
    let plain = plain.strip_prefix([',', ';', '、']).unwrap_or(&plain);
    let joined = between.contains([',', ';', '、']);
    let (plain, word) = match ["text{and}", "text{or}", "and", "or", "和"].iter().find_map(|w| plain.strip_prefix(w)) {
        Some(rest) => (rest, true),
        None => (plain, false),
    };
    let name = plain.strip_suffix('=').unwrap_or(plain);
    let named = name.len() < plain.len()
        && name.len() <= 6
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '{' | '}'));
    (joined || word) && (plain.is_empty() || named)
}

/// Returns all closed boxes, sorted by start.
/// Makes one pass with a stack of open braces, in which a box's entry holds its start offsets.
fn spans(text: &str) -> Vec<BoxSpan> {
    let bytes = text.as_bytes();
    let mut open: Vec<Option<(usize, usize)>> = Vec::new();
    let mut out: Vec<BoxSpan> = Vec::new();
    let mut i = 0;
    while i < bytes.len() {
        match bytes[i] {
            // `\{` and `\}` are literal braces, not groups.
            // `\\boxed` has a doubled backslash, so skip one backslash at a time.
            b'\\' => match box_command(&bytes[i..]) {
                Some((len, true)) => {
                    open.push(Some((i, i + len)));
                    i += len;
                    continue;
                }
                Some((len, false)) => {
                    let start = i + len;
                    let stop = start + bare_content(&bytes[start..]);
                    if stop > start {
                        out.push(BoxSpan { command: i, start, stop, end: stop });
                    }
                }
                None if matches!(bytes.get(i + 1), Some(b'{' | b'}')) => i += 1,
                None => {}
            },
            b'{' => open.push(None),
            b'}' => {
                if let Some(Some((command, start))) = open.pop() {
                    out.push(BoxSpan { command, start, stop: i, end: i + 1 });
                }
            }
            _ => {}
        }
        i += 1;
    }
    out.sort_by_key(|s| s.command);
    out
}

/// Returns the length of `\boxed` or `\fbox`, including trailing whitespace and any opening brace, and whether it has
/// that brace.
fn box_command(bytes: &[u8]) -> Option<(usize, bool)> {
    let name = [&b"\\boxed"[..], b"\\fbox"].into_iter().find(|n| bytes.starts_with(n))?;
    let blanks = bytes[name.len()..].iter().take(100).take_while(|b| b.is_ascii_whitespace()).count();
    let at = name.len() + blanks;
    Some(if bytes.get(at) == Some(&b'{') { (at + 1, true) } else { (at, false) })
}

/// Length of the argument of a `\boxed` without braces: a number, one letter, or a command with its arguments.
fn bare_content(bytes: &[u8]) -> usize {
    const LIMIT: usize = 60;
    let bytes = &bytes[..bytes.len().min(LIMIT)];
    let run =
        |from: usize, f: &dyn Fn(u8) -> bool| bytes[from.min(bytes.len())..].iter().take_while(|b| f(**b)).count();
    match bytes.first() {
        Some(b'-' | b'0'..=b'9') => {
            let n = 1 + run(1, &|b| b.is_ascii_digit() || matches!(b, b'.' | b',' | b'/'));
            let end = bytes[..n].iter().rposition(u8::is_ascii_digit).map_or(0, |i| i + 1);
            if end == 1 && bytes[0] == b'-' { 0 } else { end }
        }
        Some(c) if c.is_ascii_alphabetic() => usize::from(run(0, &|b| b.is_ascii_alphabetic()) == 1),
        Some(b'\\') => {
            let mut end = 1 + run(1, &|b| b.is_ascii_alphabetic());
            let mut groups = 0;
            while bytes.get(end) == Some(&b'{') {
                let mut depth = 0;
                let Some(close) = bytes[end..].iter().position(|b| {
                    depth += i32::from(*b == b'{') - i32::from(*b == b'}');
                    depth == 0
                }) else {
                    return 0;
                };
                end += close + 1;
                groups += 1;
            }
            if groups > 0 { end } else { 0 }
        }
        _ => 0,
    }
}
