//! Parses the options of multiple-choice questions, and the labels that name them.
//! Readers of data and the grader both use this.

use super::pattern::pattern;

/// What stands before and after an option's letter.
const MARKS: [(&str, &str); 8] =
    [("(", ")"), ("", "."), ("", ")"), ("", ":"), ("（", "）"), ("", "、"), ("", "．"), ("", "：")];

/// A … Z, then 27, 28, …
pub fn letter(i: usize) -> String {
    u8::try_from(i).ok().filter(|i| *i < 26).map_or_else(|| (i + 1).to_string(), |i| char::from(b'A' + i).to_string())
}

/// Whether each item already begins with its letter: `A. 5`, `(B) 7`, `C: 9`.
pub fn lettered(items: &[String]) -> bool {
    let own = |(i, item): (usize, &String)| {
        let rest = item.trim_start().trim_start_matches('(').strip_prefix(letter(i).as_str());
        rest.is_some_and(|r| r.starts_with(['.', ')', ':']))
    };
    !items.is_empty() && items.iter().enumerate().all(own)
}

/// What follows `B.` or `(B)`, if the text begins with the letter of option `index`.
pub fn after_letter(text: &str, index: usize) -> Option<&str> {
    let letter = letter(index);
    MARKS
        .iter()
        .find_map(|(open, close)| text.strip_prefix(open)?.strip_prefix(&letter)?.strip_prefix(close))
        .map(str::trim)
}

/// Options lettered from A on, each on a line of its own, or all on one line after the end of a sentence.
pub fn in_text(text: &str) -> Vec<String> {
    let of_style = |(open, close): &(&str, &str)| {
        let mark = |i: usize| format!("{open}{}{close}", letter(i));
        let begins = |at: &usize| {
            let before = text[..*at].trim_end_matches([' ', '\t']);
            before.is_empty()
                || before.ends_with(['\n', '?', ':', '？', '：', '。', '>'])
                || text[..*at].ends_with(". ")
        };
        let rest = &text[text.rmatch_indices(&mark(0)).map(|(at, _)| at).find(begins)?..];
        let lines = rest.lines().map(str::trim).filter(|line| !line.is_empty());
        let mut options = Vec::from_iter(lines.zip(0..26).map_while(|(line, i)| line.strip_prefix(&mark(i))));
        if let [line] = options[..] {
            options = split_line(line, mark);
        }
        let options =
            Vec::from_iter(options.iter().map(|option| option.trim().trim_end_matches([',', ';', '；']).to_owned()));
        // Not the parts of a question, nor `A. Smith and B. Jones`.
        let is_option =
            |o: &String| !o.is_empty() && !o.ends_with('?') && !matches!(o.rsplit(' ').next(), Some("and" | "or"));
        (options.len() > 1 && options.iter().all(is_option)).then_some(options)
    };
    MARKS.iter().find_map(of_style).unwrap_or_default()
}

fn split_line(mut rest: &str, mark: impl Fn(usize) -> String) -> Vec<&str> {
    let mut options = Vec::new();
    for next in (1..26).map(mark) {
        let is_apart = |at: &usize| !next.is_ascii() || rest[..*at].ends_with([' ', '\t', ',', ';', '；']);
        let Some(at) = rest.match_indices(&next).map(|(at, _)| at).find(is_apart) else { break };
        options.push(&rest[..at]);
        rest = &rest[at + next.len()..];
    }
    options.push(rest);
    options
}

/// Options on lines of their own, anywhere in the text; empty unless there are two or more, lettered from A on.
///
/// The grader falls back on this for rows without options.
/// It is not [`in_text`] because `vote.rules` fixes what it finds, and `data.rules` the other.
pub(super) fn on_lines(question: &str) -> Vec<String> {
    let lines = pattern!(r"(?m)^(?i:options: |choices: )? *\(?([A-Z])[.):] +(\S.*)$").captures_iter(question);
    let text = |(line, letter): (regex::Captures, char)| line[1].starts_with(letter).then(|| line[2].trim().to_owned());
    let options: Option<Vec<String>> = lines.zip('A'..='Z').map(text).collect();
    options.filter(|options| options.len() > 1).unwrap_or_default()
}

/// The options that a label may mean.
pub struct Readings {
    pub letter: Option<usize>,
    pub text: Option<usize>,
    /// Counted from 0 or from 1.
    pub position: Option<usize>,
}

/// An option's or label's value, if it is a plain number.
pub fn number(text: &str) -> Option<f64> {
    text.parse().ok()
}

impl Readings {
    pub fn new(label: &str, options: &[String]) -> Self {
        let label = label.trim();
        let plain = |text: &str| text.trim_end_matches('.').to_lowercase();
        let is_alike =
            |option: &String| plain(option) == plain(label) || number(option).is_some_and(|n| number(label) == Some(n));
        let bare = plain(label).replace("option ", "").replace(['(', ')'], "");
        let is_letter = |(i, option): (usize, &String)| {
            bare.eq_ignore_ascii_case(&letter(i))
                || after_letter(label, i).is_some_and(|rest| plain(rest) == plain(option))
        };
        let letter = options.iter().enumerate().take(26).position(is_letter);
        let text = options.iter().position(|option| option == label);
        Self {
            letter,
            text: text.or_else(|| options.iter().position(is_alike).filter(|_| letter.is_none())),
            position: label.trim_end_matches(".0").parse().ok().filter(|n| *n <= options.len()),
        }
    }
}
