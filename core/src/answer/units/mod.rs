//! Units of measure and other words after a value. Units and counted nouns are dropped: "5 cm" is 5, and "7 cubes"
//! is 7. Words that change the meaning (million, north, increase, even) remain part of the answer.

mod table;

use super::lex::{Token, TokenKind, ends_in_degree};
use table::{Class, class, duration_unit, is_common_unit, is_letter_unit, is_short, is_unit_word};

/// Letters that the common notation reads as units.
const OLD_LETTERS: &[&str] = &["m", "g", "s", "h", "l", "t"];

/// A value, and any words after it that change its meaning.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Measured<'t> {
    pub value: &'t [Token],
    extra: Option<String>,
}

impl Measured<'_> {
    /// Whether nothing but a unit follows the value.
    pub fn is_plain(&self) -> bool {
        self.extra.is_none()
    }

    /// Appends the words that change the meaning to the value's key.
    pub fn key(&self, value: String) -> String {
        match &self.extra {
            Some(words) => format!("{value} {words}"),
            None => value,
        }
    }
}

/// The tokens without a trailing unit (`cm^2`, `\text{ apples}`, `km/h`, `square units`) if a value remains before it;
/// `None` if the words after it are a sentence.
pub(super) fn measured(tokens: &[Token], wide: bool) -> Option<Measured<'_>> {
    // Scan left over all tokens that can be part of a unit, and record the leftmost index at which a unit directly
    // follows a value.
    let mut end = tokens.len();
    let mut best = end;
    while end > 1 {
        let i = end - 1;
        let unit = is_unit(tokens, i, wide);
        if unit && value_ends(&tokens[i - 1]) {
            best = i;
        }
        if !(unit || is_glue(tokens, i)) {
            break;
        }
        end = i;
    }
    let mut extra: Vec<String> = Vec::new();
    for (i, t) in tokens.iter().enumerate().skip(best) {
        let Some(w) = bearing(tokens, i).or(t.word()) else { continue };
        match class(w, t.text) {
            Class::Unit => {}
            Class::Qualifier => extra.push(w.to_lowercase()),
            Class::Unknown => return None,
        }
    }
    Some(Measured { value: &tokens[..best], extra: (!extra.is_empty()).then(|| extra.join(" ")) })
}

/// Normalises a unit or counted noun, so that "feet" equals "ft" and "apples" equals "apple".
pub(super) fn one_name(words: &str) -> String {
    duration_unit(words).map_or_else(|| words.trim_end_matches('s').to_owned(), str::to_owned)
}

/// The key of a measurement in several different units: `2 hours 30 minutes`, `5 ft 6 in`.
pub(super) fn compound(tokens: &[Token]) -> Option<String> {
    let mut parts: Vec<String> = Vec::new();
    let mut rest = tokens;
    while let [number, tail @ ..] = rest {
        let TokenKind::Num(n) = &number.kind else {
            let joins = number.is(',') || number.word().is_some_and(|w| w == "and");
            if !joins || parts.is_empty() {
                return None;
            }
            rest = tail;
            continue;
        };
        let (unit, tail) = tail.split_first()?;
        let unit = duration_unit(unit.word()?)?;
        if parts.iter().any(|p| p.ends_with(&format!(" {unit}"))) {
            return None;
        }
        parts.push(format!("{} {unit}", n.trim_start_matches('0')));
        rest = match tail {
            [stop, tail @ ..] if stop.is('.') => tail,
            _ => tail,
        };
    }
    (parts.len() > 1).then(|| format!("measure:{}", parts.join("+")))
}

fn is_unit(tokens: &[Token], i: usize, wide: bool) -> bool {
    let t = &tokens[i];
    if t.text {
        return !matches!(t.kind, TokenKind::Num(_));
    }
    if t.cmd() == Some("Omega") {
        return wide;
    }
    let Some(w) = t.word() else { return false };
    let before = tokens[..i].last();
    let separated = t.space || before.is_some_and(|t| t.is('/'));
    if !wide && !is_common_unit(w) {
        let old = |t: &Token| t.text || t.word().is_none_or(|w| is_common_unit(w) || OLD_LETTERS.contains(&w));
        return OLD_LETTERS.contains(&w) && separated && tokens[..i].iter().all(old);
    }
    if is_unit_word(w) {
        return separated || !w.is_ascii() || !is_short(w) || before.is_some_and(|t| t.word().is_some());
    }
    // `25^\circ C`.
    if (matches!(w, "C" | "F") && ends_in_degree(&tokens[..i])) || bearing(tokens, i).is_some() {
        return true;
    }
    let bare = |t: &Token| t.text || t.word().is_none_or(|w| is_unit_word(w) || is_letter_unit(w));
    if is_letter_unit(w) {
        return separated && tokens[..i].iter().all(bare);
    }
    // Long words and non-ASCII words are never products of letters.
    let known = super::parse::is_function(w) || matches!(w, "pi" | "sqrt" | "inf" | "infinity" | "and" | "or" | "to");
    !known && (!w.is_ascii() || w.len() > 3 || (separated && matches!(class(w, false), Class::Qualifier)))
}

/// Returns the compass direction for a letter after degrees: the N of `40^\circ N` is north, not newtons.
fn bearing(tokens: &[Token], i: usize) -> Option<&'static str> {
    let points = [("N", "north"), ("S", "south"), ("E", "east"), ("W", "west")];
    let (_, word) = points.into_iter().find(|(letter, _)| tokens[i].word() == Some(letter))?;
    ends_in_degree(&tokens[..i]).then_some(word)
}

/// Exponents, slashes, points and braces between and after units.
fn is_glue(tokens: &[Token], i: usize) -> bool {
    match &tokens[i].kind {
        TokenKind::Sym('^' | '.' | '-' | '{' | '}') => true,
        TokenKind::Sym('/') => tokens.get(i + 1).is_some_and(|t| t.word().is_some()),
        TokenKind::Num(n) => n.len() == 1 && is_exponent(&tokens[..i]),
        TokenKind::Cmd(c) => c == "cdot",
        _ => false,
    }
}

fn is_exponent(before: &[Token]) -> bool {
    before.iter().rev().find(|t| !t.is('{') && !t.is('-')).is_some_and(|t| t.is('^'))
}

/// True if a value may end with this token: a number, a letter, a closed bracket, a percent or degree sign, π.
fn value_ends(t: &Token) -> bool {
    match &t.kind {
        TokenKind::Num(_) => true,
        TokenKind::Word(w) => !t.text && (w.chars().count() == 1 || w == "pi"),
        TokenKind::Sym(c) => !t.text && matches!(c, ')' | ']' | '}' | '%' | '!' | '|'),
        TokenKind::Cmd(c) => matches!(c.as_str(), "pi" | "circ" | "degree" | "}"),
    }
}
