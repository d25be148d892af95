//! Parses solution sets: intervals, sets, inequalities in one unknown, and their combinations.

use super::super::lex::Token;
use super::region::{End, Piece, Region};
use super::relation::{self, Bound};
use super::{Reading, closing, element, is_comma, nesting, split, unwrap, value, value_key};

/// Parses a solution set; `None` if the answer is not written as one.
/// A lone interval or set is left to the `bracket` module.
pub(super) fn read(tokens: &[Token], r: Reading<'_>) -> Option<Region> {
    let is_set_operator = |t: &Token| {
        t.is('<')
            || t.is('>')
            || matches!(t.cmd(), Some("cup" | "cap" | "le" | "ge" | "ne" | "mathbb" | "setminus" | "backslash"))
            || t.word() == Some("U")
    };
    let joined = |t: &Token| matches!(t.cmd(), Some("cup" | "cap")) || t.word() == Some("U");
    // The public graders treat an inequality and its interval as different.
    if !tokens.iter().any(|t| if r.wide { is_set_operator(t) } else { joined(t) }) {
        return None;
    }
    r.work.spend(tokens.len())?;
    combined(tokens, r, 0)
}

fn combined(tokens: &[Token], r: Reading<'_>, depth: u32) -> Option<Region> {
    if depth > 6 {
        return None;
    }
    r.work.spend(1 + tokens.len())?;
    let tokens = unwrap(tokens);
    let word = |t: &Token, w: &str| t.word().is_some_and(|x| x.eq_ignore_ascii_case(w));
    let cup = |all: &[Token], i: usize| {
        all[i].cmd() == Some("cup")
            || (all[i].word() == Some("U")
                && i > 0
                && nesting(&all[i - 1]) < 0
                && all.get(i + 1).is_some_and(|t| nesting(t) > 0))
    };
    let or = |all: &[Token], i: usize| {
        word(&all[i], "or") || all[i].word() == Some("或") || all[i].cmd() == Some("lor") || cup(all, i)
    };
    if let Some(all) = parts_of(tokens, r, depth, |all, i| or(all, i))? {
        return all.into_iter().reduce(|a, b| a.and_then(|a| a.or(b?)))?;
    }
    let and = |all: &[Token], i: usize| {
        word(&all[i], "and") || all[i].word() == Some("且") || matches!(all[i].cmd(), Some("cap" | "land"))
    };
    if let Some(all) = parts_of(tokens, r, depth, |all, i| and(all, i))? {
        return all.into_iter().reduce(|a, b| a.and_then(|a| a.and(b?)))?;
    }
    if let Some(all) = parts_of(tokens, r, depth, |all, i| is_comma(&all[i]))? {
        // A comma means intersection (`x>1, x<3`), or union if the intersection is empty (`x<1, x>3`).
        let all: Vec<Region> = all.into_iter().collect::<Option<_>>()?;
        let both = all.iter().cloned().map(Some).reduce(|a, b| a.and_then(|a| a.and(b?)))??;
        if !both.pieces.is_empty() {
            return Some(both);
        }
        return all.into_iter().map(Some).reduce(|a, b| a.and_then(|a| a.or(b?)))?;
    }
    if let Some(minus) = tokens.iter().position(|t| matches!(t.cmd(), Some("setminus" | "backslash"))) {
        let from = combined(&tokens[..minus], r, depth + 1)?;
        return from.and(combined(&tokens[minus + 1..], r, depth + 1)?.complement()?);
    }
    single(tokens, r, depth)
}

/// Splits at the separators that `at` selects and parses each part; `Some(None)` if there is only one part.
fn parts_of(
    tokens: &[Token],
    r: Reading<'_>,
    depth: u32,
    at: impl Fn(&[Token], usize) -> bool,
) -> Option<Option<Vec<Option<Region>>>> {
    let parts = split(tokens, at)?;
    if parts.len() < 2 {
        return Some(None);
    }
    let trimmed = |p: &'_ [Token]| if p.last().is_some_and(is_comma) { p.len() - 1 } else { p.len() };
    Some(Some(parts.iter().map(|p| combined(&p[..trimmed(p)], r, depth + 1)).collect()))
}

fn single(tokens: &[Token], r: Reading<'_>, depth: u32) -> Option<Region> {
    let region = |pieces: Vec<Piece>| Some(Region { pieces, name: None });
    if let [reals, open, letter, close] = tokens
        && reals.cmd() == Some("mathbb")
        && open.is('{')
        && close.is('}')
    {
        return if letter.word() == Some("R") { region(vec![Piece::all()]) } else { None };
    }
    match tokens {
        [reals, letter] if reals.cmd() == Some("mathbb") && letter.word() == Some("R") => {
            return region(vec![Piece::all()]);
        }
        [one] if one.cmd() == Some("emptyset") => return region(vec![]),
        [letter, member, set @ ..] if letter.is_letter() && member.cmd() == Some("in") => {
            let mut inner = combined(set, r, depth + 1)?;
            inner.name = inner.name.or_else(|| letter.word().map(str::to_owned));
            return Some(inner);
        }
        _ => {}
    }
    if let (Some(first), Some(last)) = (tokens.first(), tokens.last())
        && nesting(first) > 0
        && closing(tokens) == Some(tokens.len() - 1)
    {
        let inner = &tokens[1..tokens.len() - 1];
        return if first.cmd() == Some("{") {
            read_set(inner, r, depth)
        } else {
            interval(first, inner, last, r, depth)
        };
    }
    statement(tokens, r)
}

/// `{1, 2}`, `{x | x > 3}`, `{x : x > 3}`.
fn read_set(inner: &[Token], r: Reading<'_>, depth: u32) -> Option<Region> {
    if let Some(mark) = inner.iter().position(|t| t.is('|') || t.is(':')) {
        let binder = &inner[..mark];
        let about = matches!(binder, [x] if x.is_letter())
            || matches!(binder, [x, member, reals, ..] if x.is_letter() && member.cmd() == Some("in") && reals.cmd() == Some("mathbb"));
        return if about { combined(&inner[mark + 1..], r, depth + 1) } else { None };
    }
    let points = split(inner, |all, i| is_comma(&all[i]))?;
    let pieces = points.iter().map(|p| {
        let at = end(p, r)?;
        Some(Piece { low: at.clone(), low_in: true, high: at, high_in: true })
    });
    Some(Region { pieces: pieces.collect::<Option<_>>()?, name: None })
}

fn interval(open: &Token, inner: &[Token], close: &Token, r: Reading<'_>, depth: u32) -> Option<Region> {
    let ends = split(inner, |all, i| is_comma(&all[i]))?;
    let [low, high] = ends.as_slice() else {
        // Brackets around a whole set: `((1,2) ∪ (3,4))`.
        return if open.is('(') && ends.len() == 1 { combined(inner, r, depth + 1) } else { None };
    };
    let piece = Piece { low: end(low, r)?, low_in: open.is('['), high: end(high, r)?, high_in: close.is(']') };
    if piece.is_empty()? {
        return None;
    }
    Some(Region { pieces: vec![piece], name: None })
}

fn end(tokens: &[Token], r: Reading<'_>) -> Option<End> {
    match element_infinity(tokens, r) {
        Some(end) => Some(end),
        None => {
            let (expr, v) = value(tokens, r)?;
            let at = v.real[0];
            (v.is_constant() && at.is_known()).then_some(())?;
            Some(End::Finite { key: value_key(&expr, &v, r)?, at: at.v })
        }
    }
}

fn element_infinity(tokens: &[Token], r: Reading<'_>) -> Option<End> {
    if tokens.len() > 2 {
        return None;
    }
    match element(tokens, r).as_str() {
        "inf" => Some(End::PlusInfinity),
        "-inf" => Some(End::MinusInfinity),
        _ => None,
    }
}

/// A chain of inequalities, `≠` or an equation in one unknown.
fn statement(tokens: &[Token], r: Reading<'_>) -> Option<Region> {
    let bounds = relation::bounds(tokens, r)?;
    let mut out: Option<Region> = None;
    for Bound { name, at, below, closed, equal, unequal } in bounds {
        let piece = |low, low_in, high, high_in| Piece { low, low_in, high, high_in };
        let pieces = if equal {
            vec![piece(at.clone(), true, at, true)]
        } else if unequal {
            vec![piece(End::MinusInfinity, false, at.clone(), false), piece(at, false, End::PlusInfinity, false)]
        } else if below {
            vec![piece(End::MinusInfinity, false, at, closed)]
        } else {
            vec![piece(at, closed, End::PlusInfinity, false)]
        };
        let next = Region { pieces, name: Some(name) };
        out = Some(match out {
            None => next,
            Some(before) => before.and(next)?,
        });
    }
    out
}
