//! Lists without brackets. Order is ignored, and the names in assignments matter only if they differ.

use super::super::lex::{Token, plain};
use super::{Reading, element, is_comma, numbers, relation, set, split, units, unwrap};
use std::collections::BTreeSet;

/// The separator between two entries.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Mark {
    None,
    Comma,
    Or,
}

fn joins(t: &Token) -> Option<Mark> {
    let w = t.word()?;
    match w.to_ascii_lowercase().as_str() {
        "and" | "和" | "与" => Some(Mark::Comma),
        "or" | "或" => Some(Mark::Or),
        _ => None,
    }
}

/// The separator at `i`: a comma, an ampersand, or an inner "and" or "or" (", and" counts once).
fn mark(tokens: &[Token], i: usize) -> Mark {
    let t = &tokens[i];
    if is_comma(t) {
        return if tokens.get(i + 1).and_then(joins).is_some() { Mark::None } else { Mark::Comma };
    }
    match t.cmd() {
        Some("land" | "wedge") => return Mark::Comma,
        Some("lor" | "vee") => return Mark::Or,
        _ => {}
    }
    if i == 0 || i + 1 >= tokens.len() {
        return Mark::None;
    }
    if t.is('&') { Mark::Comma } else { joins(t).unwrap_or(Mark::None) }
}

/// `None` if the answer is not a list; `Some(None)` if it is a malformed list.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<Option<String>> {
    let parts = split(tokens, |all, i| mark(all, i) != Mark::None)?;
    if parts.len() < 2 {
        return None;
    }
    let ors = (0..tokens.len()).filter(|&i| mark(tokens, i) == Mark::Or).count();
    Some(entries(&parts, ors, r))
}

struct Entry {
    name: Option<String>,
    keys: Vec<String>,
    /// Whether the entry is a value rather than text, a letter or an inequality.
    /// Between values, "or" means the same as "and".
    counts: bool,
    /// The unit or counted noun. It is part of the key only if the entries differ in it.
    unit: String,
}

/// Returns the key of a list. `ors` is the number of "or" separators in it.
fn entries(parts: &[&[Token]], ors: usize, r: Reading<'_>) -> Option<String> {
    let hedged = ors > 0;
    let mut entries = Vec::with_capacity(parts.len());
    for part in parts {
        // The comma of ", and" is still attached to the preceding entry.
        let part = if part.last().is_some_and(is_comma) { &part[..part.len() - 1] } else { part };
        let part = unwrap(part);
        if part.is_empty() {
            return None;
        }
        r.work.spend(part.len())?;
        entries.push(entry(part, r));
    }
    let names: Vec<&String> = entries.iter().filter_map(|e| e.name.as_ref()).collect();
    let all_named = names.len() == entries.len();
    let distinct = names.iter().any(|n| *n != names[0]);
    if all_named && distinct {
        if let Some(points) = solutions(&entries, ors) {
            return Some(points);
        }
        if let Some(tuple) = coordinates(&entries).filter(|_| !hedged) {
            return Some(tuple);
        }
    }
    let counted: BTreeSet<&str> = entries.iter().map(|e| e.unit.as_str()).filter(|unit| !unit.is_empty()).collect();
    let units_differ = counted.len() > 1;
    let common = if distinct { None } else { names.first().filter(|n| matches!(n.as_str(), "y" | "z")).copied() };
    let keys = entries.iter().flat_map(|e| {
        e.keys.iter().map(move |k| match &e.name {
            Some(n) if distinct => format!("{n}={k}"),
            _ if units_differ => format!("{k} {}", e.unit),
            _ => k.clone(),
        })
    });
    let list = set(keys.collect(), false);
    Some(if hedged && (distinct || !entries.iter().all(|e| e.counts)) {
        format!("or{list}")
    } else if let Some(name) = common {
        format!("{name}={list}")
    } else {
        list
    })
}

fn entry(part: &[Token], r: Reading<'_>) -> Entry {
    match relation::key(part, r) {
        Some(Some(rel)) => {
            // An inequality's key begins with a letter.
            let counts =
                rel.name.is_some() || rel.keys.iter().all(|k| !k.starts_with(|c: char| c.is_ascii_alphabetic()));
            Entry { name: rel.name.map(|n| unnumbered(&n)), keys: rel.keys, counts, unit: String::new() }
        }
        // A malformed relation is compared as text.
        Some(None) => {
            Entry { name: None, keys: vec![super::text_key(&plain(part))], counts: false, unit: String::new() }
        }
        None => {
            let several = part.iter().any(|t| matches!(t.cmd(), Some("pm" | "mp")));
            let keys = if several { numbers(part, r) } else { None };
            let keys = keys.unwrap_or_else(|| vec![element(part, r)]);
            let counts = keys.iter().all(|k| !k.starts_with("t:") && !k.starts_with(|c: char| c.is_ascii_alphabetic()));
            let value = units::measured(part, r.wide).map_or(part.len(), |measured| measured.value.len());
            let mut unit = units::one_name(&part.get(value..).map(plain).unwrap_or_default());
            let last = part.iter().rev().find(|t| !t.is('}'));
            // The degree sign was parsed as part of the value.
            if unit.is_empty() && last.is_some_and(|t| matches!(t.cmd(), Some("circ" | "degree"))) {
                "degree".clone_into(&mut unit);
            }
            Entry { name: None, keys, counts, unit }
        }
    }
}

/// Strips a numeric subscript: `x_1` becomes `x`.
fn unnumbered(name: &str) -> String {
    name.trim_end_matches(|c: char| c.is_ascii_digit()).trim_end_matches('_').to_owned()
}

/// The key of a system's solutions, `x=1, y=2 or x=3, y=4`, each with every name once.
/// `None` if there are more "or"s than gaps between solutions.
fn solutions(entries: &[Entry], ors: usize) -> Option<String> {
    let kinds = entries.iter().map(|e| &e.name).collect::<BTreeSet<_>>().len();
    let all = entries.chunks(kinds.max(1));
    if kinds >= entries.len() || ors >= all.len() {
        return None;
    }
    let solution = |part: &[Entry]| {
        let whole = part.iter().map(|e| &e.name).collect::<BTreeSet<_>>().len() == kinds;
        let named = |e: &Entry| format!("{}={}", e.name.as_deref().unwrap_or_default(), set(e.keys.clone(), false));
        whole.then(|| coordinates(part).unwrap_or_else(|| set(part.iter().map(named).collect(), false)))
    };
    all.map(solution).collect::<Option<Vec<_>>>().map(|points| set(points, false))
}

/// Reads `x=1, y=2` as the point (1,2). The names must be single letters that are consecutive in the alphabet.
fn coordinates(entries: &[Entry]) -> Option<String> {
    let mut named: Vec<(char, &String)> = Vec::with_capacity(entries.len());
    for e in entries {
        let name = e.name.as_ref()?;
        let [key] = e.keys.as_slice() else { return None };
        let mut letters = name.chars();
        let (Some(letter), None) = (letters.next(), letters.next()) else { return None };
        named.push((letter, key));
    }
    named.sort_unstable();
    let follows = named.windows(2).all(|w| u32::from(w[0].0) + 1 == u32::from(w[1].0));
    let keys: Vec<&str> = named.iter().map(|(_, k)| k.as_str()).collect();
    follows.then(|| format!("({})", keys.join(";")))
}
