//! Extracts final answers from responses (`extract`) and decides which of them are equivalent (`canonical`).
//!
//! Two answers are equivalent if their canonical keys are equal and their units do not contradict each other.
//! A [`Grader`] reads both.
//!
//! # What counts as the same
//!
//! A vote does not depend on the order of the responses. There is no numerical tolerance, because tolerance is not
//! transitive. Doubtful cases are kept apart: a false split costs a vote, but a false merge rewards a wrong answer.
//!
//! An expression's key comes from evaluating it at sample points in finite fields. Other answers, including any over
//! 2,000 bytes or 600 tokens, are compared as text without spaces, case and articles.
//!
//! - Numbers: `2/4`, `0.5` and `5e-1` are equal. `0.333` is not `1/3`, but `0.\overline{3}` is.
//! - Separators: `1,000` and `1{,}000` are 1000. Inside brackets, a comma separates items unless the next group starts
//!   with 0.
//! - Mixed numbers: `1 1/2` is 3/2, and `-1 1/2` is −3/2.
//! - Measures: `2 hours 30 minutes` is a single answer whose parts are not converted.
//! - Units: Units and counted nouns may be left out, and are not converted: `5 cm` equals `5` but not `5 m`, and `20%`
//!   equals 20 rather than 0.2. In `5m`, the letter is a variable. A group with several units splits by unit, and a
//!   bare `5` joins the most frequent one unless they tie.
//! - Qualifiers: The words in `3 million`, `5 more` and `20 km north` are significant.
//! - Variables: They may have either sign, except that common names for lengths are positive under a root: `√(a²)` is
//!   `a`, but `√(x²)` is not `x`.
//! - Lists: Bare lists and sets are unordered, while `(…)` and `[…]` are ordered. `\pm 2` is the list 2, −2, and
//!   `x=1, y=2` is the point (1,2).
//! - Equations: `x = 5` is 5, but `y = 2` is a line. Equations are equal up to a factor. The last side of a chain
//!   counts, unless it follows `≈`.
//! - Intervals: `x > 3` equals `(3,∞)`. Unions and intersections are evaluated.
//! - Ratios: `1:2` is `1/2`, but `3:30` is a time and `10-20` is a range.
//! - Words: Short strings such as `AB` and `xyz` are products, so `AB` equals `BA`. `BMW` and `XK42B` are text.
//! - Matrices: Round and square brackets are equivalent. A row is not a column.
//!
//! Quorum does not solve nonlinear equations or inequalities, apply inverse trigonometric identities, evaluate floor
//! brackets or convert number bases.
//!
//! # Everyday answers
//!
//! These are recognised before anything is computed. `vote.notation=common` reads only dates and telephone numbers. In
//! each item, the examples after the slash are kept apart.
//!
//! - Dates: `2021-03-15`, `15 March 2021` / `3/4/1998` is neither in March nor in April.
//! - Telephone numbers: `(555) 201-0144`, `555-201-0144`.
//! - Yes and no: "Yes. It is red.", "是的", "yes" / "No parking", "No. 5".
//! - Counts: "There are four apples.", "四个", `4` / "There are 4 or 5".
//! - Scales: `45K`, `45,000` / `300 K`, `2k`.
//! - Angles: `30°15'`, `30.25°`.
//! - Lost backslashes: `frac{1}{2}`, `\frac{1}{2}`.
//! - Several options: `**A** and **C**`, `A. red, C. blue` / `A or C`.
//! - Initials: `J. Smith`, `J Smith` / `E. coli` is not option E.
//!
//! Initials are told from options by lists of common surnames, species and endings. A rare name such as `B. Okafor`
//! matches the bare letter B, but never another name.
//!
//! # Short answers
//!
//! With `vote.notation=text`, answers are compared as words. Numbers keep their signs and decimal points, and the
//! option "A" is not an article. Everyday answers and units are recognised, but `M` and `B` are scales only after a
//! currency.
//!
//! # Multiple choice
//!
//! `b`, `(B) 12`, "Option B" and the text of option B are one vote. Options come from the row's choices, or else from
//! lines such as `A. cat` in its question; `grade` and `vote` take `"choices": ["cat", "dog"]`.

pub mod benchmark;
mod choices;
mod expr;
mod extract;
mod grade;
mod grader;
mod label;
mod lex;
pub mod options;
mod orders;
mod parse;
pub(crate) mod pattern;
mod prose;
mod shape;
mod text;
mod units;
mod value;
mod wide;
mod work;

pub use choices::Choices;
pub use extract::{ExtractRule, asks_for_format, closes_thought, extract, opened_thought};
pub use grade::{GradeError, grade, grade_by, grade_response, grade_response_by, grader_of_line};
pub use grader::{Answer, Grader};
pub use label::Label;
pub use orders::OptionOrders;
pub(crate) use prose::unit::covers;

use serde::{Deserialize, Serialize};
use work::Budget;

/// Which ways of writing an answer are read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Notation {
    /// LaTeX and plain ASCII mathematics, as the public graders read it.
    Common,
    /// Also Unicode (`60°`, `√2`), number words, options with their content (`B. 12`), units, Markdown and CJK
    /// punctuation.
    #[default]
    Wide,
    /// Words: case, punctuation, articles and English plurals do not count ("The apples." is "apple"), and nothing is
    /// computed (1/2 is not 0.5).
    Text,
}

/// The canonical key of an answer: equal keys mean equivalent answers, units aside.
///
/// Readable for numbers (`3/2`), letters (`a`), text (`t:redcircle`) and structures of these; a digest for other
/// expressions.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Canonical(String);

impl Canonical {
    /// The key as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The key as text.
    pub fn into_string(self) -> String {
        self.0
    }
}

/// Longer answers are only compared as text.
const MAX_BYTES: usize = 2000;
/// Answers with more tokens are only compared as text.
const MAX_TOKENS: usize = 600;

/// The key in the default notation; `None` for an empty answer, which is equivalent to nothing.
pub fn canonical(answer: &str) -> Option<Canonical> {
    canonical_in(answer, Notation::default())
}

/// The key in a notation. Time and memory are linear in the answer's length.
pub fn canonical_in(answer: &str, notation: Notation) -> Option<Canonical> {
    canonical_counted(answer, notation).0
}

/// Returns the key and the number of elementary steps used, which is at most [`most_steps`] of the answer's length.
pub fn canonical_counted(answer: &str, notation: Notation) -> (Option<Canonical>, u64) {
    let (answer, steps) = Grader::from(notation).read_alone(answer);
    (answer.map(|answer| Canonical(answer.key)), steps)
}

/// Computes the key from the notation alone, within the step budget for `bytes` bytes.
/// Votes are stored with these keys.
fn key_as_written(answer: &str, notation: Notation, bytes: usize) -> (Option<String>, u64) {
    // Surrounding whitespace does not count towards the answer's length.
    let answer = answer.trim();
    if notation == Notation::Text {
        return (text::key(answer), answer.len() as u64);
    }
    if answer.len() > MAX_BYTES {
        let plain: String = answer.chars().filter(|c| !c.is_whitespace()).flat_map(char::to_lowercase).collect();
        return (shows_something(answer, notation).then(|| shape::text_key(&plain)), answer.len() as u64);
    }
    let work = Budget::for_bytes(bytes);
    let key = read(answer, notation, &work);
    (key, work.used())
}

/// The most steps that an answer of `bytes` bytes may take before it is compared as text.
pub fn most_steps(bytes: usize) -> u64 {
    work::STEPS_FREE + 1 + work::STEPS_A_BYTE * bytes as u64
}

/// False for a long answer that has only whitespace, font commands and quotes.
fn shows_something(answer: &str, notation: Notation) -> bool {
    let shown = |part: &str| lex::plain(&tokens(part, notation)).chars().filter(|c| !is_quote(*c)).count();
    // The prefix nearly always decides. The threshold allows for a truncated command, which can look like letters.
    let start = &answer[..answer.floor_char_boundary(MAX_BYTES)];
    shown(start) > MAX_BYTES / 4 || shown(answer) > 0
}

fn is_quote(c: char) -> bool {
    matches!(c, '"' | '\'')
}

/// Tokenises an answer and drops trailing line breaks.
fn tokens(answer: &str, notation: Notation) -> Vec<lex::Token> {
    let mut tokens = if notation == Notation::Wide { wide::tokens(answer) } else { lex::lex(answer) };
    // Ignore a `\text{…}` around the whole answer (`\text{5 cm}`): it does not show which parts are text.
    if tokens.iter().all(|t| t.text) {
        tokens.iter_mut().for_each(|t| t.text = false);
    }
    // Ignore leading whitespace.
    if let Some(first) = tokens.first_mut() {
        first.space = false;
    }
    // `\\` at the end is a line break.
    let line_breaks = tokens.iter().rev().take_while(|t| t.cmd() == Some("\\")).count();
    tokens.truncate(tokens.len() - line_breaks);
    tokens
}

fn read(answer: &str, notation: Notation, work: &Budget) -> Option<String> {
    // Fast path: in most runs, most answers are plain integers.
    if let Some(n) = plain_integer(answer) {
        return Some(n);
    }
    let wide = notation == Notation::Wide;
    let tokens = &*tokens(answer, notation);
    let tokens = if wide { shape::spoken(shape::unwrap(tokens)) } else { tokens };
    let plain = lex::plain(tokens);
    if plain.chars().all(is_quote) {
        return None;
    }
    if tokens.len() > MAX_TOKENS || work.spend(answer.len() / 8 + tokens.len()).is_none() {
        return Some(shape::text_key(&plain));
    }
    let reading = shape::Reading { wide, depth: 0, work };
    let key = shape::key(without_full_stop(tokens), reading);
    Some(key.filter(|_| !work.is_over()).unwrap_or_else(|| shape::text_key(&plain)))
}

/// The key of an integer with up to nine digits and an optional minus sign.
fn plain_integer(answer: &str) -> Option<String> {
    let digits = answer.strip_prefix('-').unwrap_or(answer);
    (digits.len() <= 9 && !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()))
        .then(|| answer.parse::<i64>().ok().map(|n| n.to_string()))
        .flatten()
}

/// Drops a final full stop after a formula, where it only ends the sentence. Keeps it after words and in `...`.
fn without_full_stop(tokens: &[lex::Token]) -> &[lex::Token] {
    match shape::unwrap(tokens) {
        [.., a, b, c] if [a, b, c].iter().all(|t| t.is('.')) => tokens,
        [rest @ .., stop] if stop.is('.') && rest.iter().any(|t| t.word().is_none()) => rest,
        _ => tokens,
    }
}

/// True if both answers are the same (in the default notation).
pub fn equivalent(a: &str, b: &str) -> bool {
    Grader::from(Notation::default()).same(a, b)
}
