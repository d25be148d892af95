//! Tuples, intervals and sets in brackets.

use super::super::lex::{Token, plain};
use super::{Reading, closing, element, is_comma, key as key_of, nesting, numbers, set, split};

/// Intervals and tuples keep their order and brackets; sets do not.
/// A single element has its own key. A point's name before a tuple is ignored.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<Option<String>> {
    let tokens = match tokens {
        [name, rest @ ..] if r.wide && name.is_letter() && !is_number(name) && is_tuple(rest) => rest,
        _ => tokens,
    };
    let first = tokens.first()?;
    let last = tokens.last()?;
    if nesting(first) <= 0 || first.is('{') || closing(tokens)? != tokens.len() - 1 {
        return None;
    }
    let inner = &tokens[1..tokens.len() - 1];
    let braces = first.cmd() == Some("{");
    if braces && inner.is_empty() {
        return Some(Some("{}".into()));
    }
    let parts = split(inner, |all, i| is_comma(&all[i]))?;
    if parts.iter().any(|p| p.is_empty()) {
        return Some(None);
    }
    if braces != (last.cmd() == Some("}")) {
        return Some(None);
    }
    if parts.len() == 1 {
        let plain_pair = (first.is('(') && last.is(')')) || (first.is('[') && last.is(']')) || braces;
        return if plain_pair && (braces || no_signs_needed(inner)) { Some(key_of(inner, r)) } else { None };
    }
    if braces {
        let mut keys = Vec::with_capacity(parts.len());
        for p in &parts {
            let several = p.iter().any(|t| matches!(t.cmd(), Some("pm" | "mp")));
            match if several { numbers(p, r) } else { None } {
                Some(both) => keys.extend(both),
                None => keys.push(element(p, r)),
            }
        }
        return Some(Some(set(keys, true)));
    }
    let keys: Vec<String> = parts.iter().map(|p| element(p, r)).collect();
    if r.wide
        && let Some(rows) = nested_rows(&keys, first, last)
    {
        return Some(Some(rows));
    }
    // A vector in angle brackets equals the corresponding tuple.
    let sign = |t: &Token| match t.cmd() {
        Some("langle") if r.wide => "(".into(),
        Some("rangle") if r.wide => ")".into(),
        _ => plain(std::slice::from_ref(t)),
    };
    Some(Some(format!("{}{}{}", sign(first), keys.join(";"), sign(last))))
}

/// Whether the letter is the imaginary unit or Euler's number, neither of which can name a point.
fn is_number(t: &Token) -> bool {
    matches!(t.word(), Some("e" | "i"))
}

fn is_tuple(tokens: &[Token]) -> bool {
    tokens.first().is_some_and(|t| t.is('(') && !t.space)
        && closing(tokens) == Some(tokens.len() - 1)
        && split(&tokens[1..tokens.len() - 1], |all, i| all[i].is(',')).is_some_and(|p| p.len() > 1)
}

/// Whether the content of a bracket is itself one bracketed group, rather than an expression.
fn no_signs_needed(inner: &[Token]) -> bool {
    inner.first().is_some_and(|t| nesting(t) > 0 && !t.is('{')) && closing(inner) == Some(inner.len() - 1)
}

/// `[[1,2],[3,4]]` as a matrix.
fn nested_rows(keys: &[String], first: &Token, last: &Token) -> Option<String> {
    if !(first.is('[') && last.is(']')) {
        return None;
    }
    let rows: Option<Vec<&str>> = keys.iter().map(|k| k.strip_prefix('[')?.strip_suffix(']')).collect();
    let rows: Vec<String> = rows?.iter().map(|r| r.replace(';', ",")).collect();
    Some(format!("M[{}]", rows.join(";")))
}
