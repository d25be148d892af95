//! Parses the options of multiple-choice questions, and the labels that name them.
//! Readers of data and the grader both use this.

use super::pattern::pattern;
use std::ops::Range;

/// The number of options that have a letter, A to Z.
pub(super) const LETTERS: usize = 26;

/// What stands before and after an option's letter. The three together are its marker, such as `(B)`.
struct MarkerStyle {
    open: &'static str,
    close: &'static str,
}

/// In the order in which they are tried.
const MARKER_STYLES: [MarkerStyle; 8] = [
    MarkerStyle { open: "(", close: ")" },
    MarkerStyle { open: "", close: "." },
    MarkerStyle { open: "", close: ")" },
    MarkerStyle { open: "", close: ":" },
    MarkerStyle { open: "（", close: "）" },
    MarkerStyle { open: "", close: "、" },
    MarkerStyle { open: "", close: "．" },
    MarkerStyle { open: "", close: "：" },
];

impl MarkerStyle {
    fn format_marker(&self, index: usize) -> String {
        format!("{}{}{}", self.open, letter(index), self.close)
    }

    fn strip_marker<'a>(&self, text: &'a str, letter: &str) -> Option<&'a str> {
        text.strip_prefix(self.open)?.strip_prefix(letter)?.strip_prefix(self.close)
    }
}

/// A … Z, then 27, 28, …
pub fn letter(index: usize) -> String {
    if index < LETTERS { char::from(b'A' + index as u8).to_string() } else { (index + 1).to_string() }
}

/// Whether each item already begins with its letter: `A. 5`, `(B) 7`, `C: 9`.
pub fn lettered(items: &[String]) -> bool {
    !items.is_empty() && items.iter().enumerate().all(|(index, item)| begins_with_letter(item, index))
}

fn begins_with_letter(item: &str, index: usize) -> bool {
    let item = item.trim_start().trim_start_matches('(');
    item.strip_prefix(&letter(index)).is_some_and(|rest| rest.starts_with(['.', ')', ':']))
}

/// What follows `B.` or `(B)`, if the text begins with the letter of option `index`.
pub fn after_letter(text: &str, index: usize) -> Option<&str> {
    let letter = letter(index);
    let rest = MARKER_STYLES.iter().find_map(|style| style.strip_marker(text, &letter))?;
    Some(rest.trim())
}

/// Options lettered from A on, each on a line of its own, or all on one line after the end of a sentence.
pub fn in_text(text: &str) -> Vec<String> {
    MARKER_STYLES.iter().find_map(|style| parse_list(text, style)).unwrap_or_default()
}

/// Parses the last list of this style in the text. `None` unless it consists of two or more options.
fn parse_list(text: &str, style: &MarkerStyle) -> Option<Vec<String>> {
    let first_marker = style.format_marker(0);
    let (start, _) = text.rmatch_indices(&first_marker).find(|&(start, _)| can_precede_list(&text[..start]))?;
    let mut items = take_marked_lines(&text[start..], style);
    if let [only_line] = items[..] {
        items = split_line(only_line, style);
    }
    drop_instruction(&mut items);
    let mut options = Vec::new();
    for item in items {
        let option = item.trim().trim_end_matches([',', ';', '；']);
        if !looks_like_option(option) {
            return None;
        }
        options.push(option.to_owned());
    }
    (options.len() > 1).then_some(options)
}

/// Cuts off an instruction that was appended to the question after a space, and so runs on from the last option.
fn drop_instruction(items: &mut [&str]) {
    let Some((last, others)) = items.split_last_mut() else { return };
    let opening = pattern!(
        r"(?:\.?[ \t]|。 ?)(?:(?:Answer|Please|Choose|Select|Give|Respond|Reply|Output|Think|Explain|Put|Provide|Return|Reason|Solve|Write|State|Show|First|Let[’']?s|Let us|Your?|The final|Only|Just|Use|End)(?::|\W+\w)|请)"
    );
    let subject = pattern!(
        r"(?i)\b(?:answer|step by step|letter|option|choice|reasoning|think)|\\boxed|####|</?\w+>|答案|选项|推理|回答|字母"
    );
    let find_instruction = |item: &str| {
        let starts = opening.find_iter(item).map(|found| found.start());
        starts.filter(|&at| !item[..at].trim().is_empty()).find(|&at| subject.is_match(&item[at..]))
    };
    // If other options read like instructions too, this one is an option.
    if let Some(start) = find_instruction(last).filter(|_| others.iter().all(|item| find_instruction(item).is_none())) {
        *last = &last[..start];
    }
}

/// A list begins at the start of a line, or after a sentence, a colon or a tag such as `<image>`.
fn can_precede_list(before: &str) -> bool {
    let trimmed = before.trim_end_matches([' ', '\t']);
    trimmed.is_empty() || trimmed.ends_with(['\n', '?', ':', '？', '：', '。', '>']) || before.ends_with(". ")
}

/// The lines without their markers, for as long as they are marked A, B, C and so on. Blank lines are skipped.
fn take_marked_lines<'a>(text: &'a str, style: &MarkerStyle) -> Vec<&'a str> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut items = Vec::new();
    for (index, line) in lines.take(LETTERS).enumerate() {
        let Some(item) = style.strip_marker(line, &letter(index)) else { break };
        items.push(item);
    }
    items
}

/// Splits what follows the marker of A at the markers of B, C and so on.
fn split_line<'a>(mut rest: &'a str, style: &MarkerStyle) -> Vec<&'a str> {
    let mut items = Vec::new();
    for index in 1..LETTERS {
        let marker = style.format_marker(index);
        let Some(start) = find_marker(rest, &marker) else { break };
        items.push(&rest[..start]);
        rest = &rest[start + marker.len()..];
    }
    items.push(rest);
    items
}

/// An ASCII marker must follow a separator, or `B.` would be found in `USB.`. Chinese text has no spaces, so its
/// markers may stand anywhere.
fn find_marker(line: &str, marker: &str) -> Option<usize> {
    let mut starts = line.match_indices(marker).map(|(start, _)| start);
    starts.find(|&start| !marker.is_ascii() || line[..start].ends_with([' ', '\t', ',', ';', '；']))
}

/// Rules out the lettered parts of a question, and initials as in `A. Smith and B. Jones`.
fn looks_like_option(item: &str) -> bool {
    let last_word = item.rsplit(' ').next();
    !item.is_empty() && !item.ends_with('?') && !matches!(last_word, Some("and" | "or"))
}

/// Finds each place where the text lists these options under their letters. Returns the bytes of each option's text.
pub(super) fn find_lists(text: &str, options: &[String]) -> Vec<Vec<Range<usize>>> {
    let mut lists: Vec<Vec<Range<usize>>> = Vec::new();
    let mut searched = 0;
    for (start, _) in text.match_indices(['A', '(', '（']) {
        if start < searched {
            continue;
        }
        if let Some(list) = MARKER_STYLES.iter().find_map(|style| locate_list(text, start, options, style)) {
            searched = list.last().map_or(start, |last| last.end);
            lists.push(list);
        }
    }
    lists
}

/// The bytes of each option's text, if a list of this style begins at `start`.
fn locate_list(text: &str, start: usize, options: &[String], style: &MarkerStyle) -> Option<Vec<Range<usize>>> {
    let is_separator = |c: char| c.is_whitespace() || matches!(c, ',' | ';' | '；');
    let mut places: Vec<Range<usize>> = Vec::new();
    let mut rest = &text[start..];
    for (index, option) in options.iter().enumerate() {
        let marked = style.strip_marker(rest.trim_start_matches(is_separator), &letter(index))?.trim_start();
        rest = marked.strip_prefix(option.as_str())?;
        places.push(text.len() - marked.len()..text.len() - rest.len());
    }
    // The list goes on after a line that was not understood, or its last option is wrapped.
    let next_marker = style.format_marker(options.len());
    let has_more_options = rest.lines().take(3).any(|line| line.trim_start().starts_with(&next_marker));
    if has_more_options || pattern!(r"^ *\r?\n *\p{Ll}").is_match(rest) {
        return None;
    }

    let (last, others) = options.split_last()?;
    let is_one_line = !text[start..places.last()?.start].contains('\n');
    (!is_one_line || !may_run_on(last, others)).then_some(places)
}

/// In a list on one line, a `last` option that is much longer than the others may include whatever follows the list.
fn may_run_on(last: &str, others: &[String]) -> bool {
    const SLACK_CHARS: usize = 12;

    let longest = others.iter().map(|option| option.chars().count()).max().unwrap_or_default();
    last.chars().count() > 2 * longest + SLACK_CHARS
}

/// Options on lines of their own, anywhere in the text; empty unless there are two or more, lettered from A on.
///
/// The grader falls back on this for rows without options.
pub(super) fn on_lines(question: &str) -> Vec<String> {
    let lines = pattern!(r"(?m)^(?i:options: |choices: )? *\(?([A-Z])[.):] +(\S.*)$").captures_iter(question);
    let mut options = Vec::new();
    for (line, expected_letter) in lines.zip('A'..='Z') {
        let (_, [letter, text]) = line.extract();
        if !letter.starts_with(expected_letter) {
            return Vec::new();
        }
        options.push(text);
    }
    drop_instruction(&mut options);
    if options.len() > 1 { options.iter().map(|option| option.trim().to_owned()).collect() } else { Vec::new() }
}

/// The options that a label may mean.
pub struct Readings {
    /// The index of the option whose letter the label gives.
    pub letter: Option<usize>,
    /// The index of the option whose text the label gives.
    pub text: Option<usize>,
    /// The label as the number of an option, which may be counted from 0 or from 1.
    pub position: Option<usize>,
}

/// An option's or label's value, if it is a plain number.
pub fn number(text: &str) -> Option<f64> {
    text.parse().ok()
}

impl Readings {
    pub fn new(label: &str, options: &[String]) -> Self {
        let label = label.trim();
        let letter = find_by_letter(label, options);
        let mut text = options.iter().position(|option| option == label);
        if text.is_none() && letter.is_none() {
            text = options.iter().position(|option| matches_loosely(option, label));
        }
        let whole_number: Option<usize> = label.trim_end_matches(".0").parse().ok();
        let position = whole_number.filter(|&position| position <= options.len());
        Self { letter, text, position }
    }
}

/// Reads a letter alone, as in `b`, `(B)` or `Option B`, or followed by its option's text, as in `B. cat`.
fn find_by_letter(label: &str, options: &[String]) -> Option<usize> {
    let bare_label = normalise(label).replace("option ", "").replace(['(', ')'], "");
    for (index, option) in options.iter().enumerate().take(LETTERS) {
        if bare_label.eq_ignore_ascii_case(&letter(index)) {
            return Some(index);
        }
        let small = split_small_letter(label).filter(|(own, _)| *own == letter(index)).map(|(_, text)| text);
        if after_letter(label, index).or(small).is_some_and(|text| normalise(text) == normalise(option)) {
            return Some(index);
        }
    }
    None
}

/// Whether the two differ only in case and final full stops, or are the same number.
fn matches_loosely(option: &str, label: &str) -> bool {
    normalise(option) == normalise(label) || number(option).is_some_and(|value| number(label) == Some(value))
}

/// The capital of the small letter that marks a text, as in `b) dog` or `(b) dog`, and the text after it.
pub(super) fn split_small_letter(text: &str) -> Option<(String, &str)> {
    let (_, [letter, rest]) = pattern!(r"(?s)^(?i:option )?[(\[]?([a-z])[.):\]] *(.+)$").captures(text)?.extract();
    Some((letter.to_uppercase(), rest))
}

pub(super) fn normalise(text: &str) -> String {
    text.trim_end_matches('.').to_lowercase()
}
