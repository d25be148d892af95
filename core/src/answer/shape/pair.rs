//! Numbers joined by a separator: ratios, ranges and times of day.

use super::super::lex::{Token, TokenKind};
use super::super::value::Value;
use super::{Reading, split, text_key, value};

/// `None` if the answer is none of these.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<Option<String>> {
    if let Some(k) = clock(tokens) {
        return Some(Some(k));
    }
    if let Some(k) = range(tokens, r.wide) {
        return Some(Some(k));
    }
    ratio(tokens, r).map(Some)
}

fn whole(t: &Token) -> Option<&str> {
    match &t.kind {
        TokenKind::Num(n) if n.bytes().all(|b| b.is_ascii_digit()) => Some(n),
        _ => None,
    }
}

/// Splits off a trailing AM or PM marker (`PM`, `p.m.`), and returns the tokens before it and the marker.
fn half_of_day(tokens: &[Token]) -> (&[Token], Option<&'static str>) {
    let is = |t: &Token, w: &str| t.word().is_some_and(|x| x.eq_ignore_ascii_case(w));
    let tokens = match tokens {
        [rest @ .., stop] if stop.is('.') => rest,
        _ => tokens,
    };
    for (half, first) in [("am", "a"), ("pm", "p")] {
        match tokens {
            [rest @ .., w] if is(w, half) => return (rest, Some(half)),
            [rest @ .., a, stop, m] if is(a, first) && stop.is('.') && is(m, "m") => return (rest, Some(half)),
            _ => {}
        }
    }
    (tokens, None)
}

/// `3:30`, `15:30`, `3:30 p.m.`, `3 PM`, `3 o'clock`. Two numbers are a time of day if the second has two digits and is
/// a multiple of five or less than ten; otherwise they are a ratio, `12:18`.
fn clock(tokens: &[Token]) -> Option<String> {
    let (time, half) = half_of_day(tokens);
    let (time, oclock) = match time {
        [hour, o, quote, clock] if o.word() == Some("o") && quote.is('\'') && clock.word() == Some("clock") => {
            (std::slice::from_ref(hour), true)
        }
        _ => (time, false),
    };
    let parts = split(time, |all, i| all[i].is(':'))?;
    let numbers: Vec<&str> = parts.iter().map(|p| if let [t] = p { whole(t) } else { None }).collect::<Option<_>>()?;
    let (hour, rest) = numbers.split_first()?;
    let h: u32 = hour.parse().ok().filter(|h| *h <= 24)?;
    if hour.len() > 2 || rest.len() > 2 || !rest.iter().all(|m| m.len() == 2 && m.parse::<u32>().is_ok_and(|m| m < 60))
    {
        return None;
    }
    match rest {
        [] if half.is_none() && !oclock => return None,
        [m] if half.is_none() => {
            let minutes: u32 = m.parse().ok()?;
            if !(minutes.is_multiple_of(5) || minutes < 10 || hour.starts_with('0')) {
                return None;
            }
        }
        _ => {}
    }
    let (h, half) = match h {
        13..=23 if half.is_none() => (h - 12, "pm"),
        0 if half.is_none() => (12, "am"),
        h => (h, half.unwrap_or("")),
    };
    let rest = if rest.is_empty() { "00".to_owned() } else { rest.join(":") };
    Some(format!("clock:{h}:{rest}{half}"))
}

/// `10-20`, `10 to 20`, `Monday to Friday`. Two plain numbers with a dash are a range, not a subtraction: a final
/// answer is not left as 20−10, and 2014–2015 must differ from 2015–2016.
fn range(tokens: &[Token], wide: bool) -> Option<String> {
    let tokens = match tokens {
        [from, rest @ ..] if from.word().is_some_and(|w| w.eq_ignore_ascii_case("from")) => rest,
        _ => tokens,
    };
    let bare: Vec<&Token> = tokens.iter().filter(|t| !t.is('%')).collect();
    if let [a, dash, b] = bare.as_slice() {
        let to = wide && dash.word().is_some_and(|w| matches!(w, "to" | "TO" | "至" | "到"));
        if let (TokenKind::Num(x), TokenKind::Num(y)) = (&a.kind, &b.kind)
            && (dash.is('-') || (to && !is_proportion(x, y)))
        {
            return Some(format!("range:{}:{}", end(x), end(y)));
        }
        // `Monday-Friday`. Variable names in a subtraction are shorter.
        if let (Some(x), Some(y)) = (a.word(), b.word())
            && dash.is('-')
            && is_long(x)
            && is_long(y)
        {
            return Some(text_key(&format!("{}-{}", x.to_lowercase(), y.to_lowercase())));
        }
    }
    None
}

/// Whether a word has at least four letters, or three in title case like an abbreviated month or day.
fn is_long(w: &str) -> bool {
    let lower = w.bytes().skip(1).all(|b| b.is_ascii_lowercase());
    w.len() > 3 || (w.len() == 3 && lower && w.starts_with(|c: char| c.is_ascii_uppercase()))
}

fn end(n: &str) -> &str {
    let n = if n.contains('.') { n.trim_end_matches('0').trim_end_matches('.') } else { n };
    let n = n.trim_start_matches('0');
    if n.is_empty() { "0" } else { n }
}

/// `3 to 4` is a ratio: small and in lowest terms; `10 to 20` is a range.
fn is_proportion(a: &str, b: &str) -> bool {
    match (a.parse::<u64>(), b.parse::<u64>()) {
        (Ok(a @ 1..=12), Ok(b @ 1..=12)) => super::super::value::field::gcd(a, b) == 1,
        _ => false,
    }
}

/// `1:2` has the key of the quotient; `2:3:4` is compared up to a common factor.
fn ratio(tokens: &[Token], r: Reading<'_>) -> Option<String> {
    let mark = |t: &Token| t.is(':') || (r.wide && matches!(t.word(), Some("to")));
    let parts = split(tokens, |all, i| mark(&all[i]))?;
    if parts.len() < 2 || parts.len() > 10 {
        return None;
    }
    let values: Vec<Value> =
        parts.iter().map(|p| value(p, r).filter(|(_, v)| v.is_constant()).map(|(_, v)| v)).collect::<Option<_>>()?;
    if let [a, b] = values.as_slice() {
        return a.mul(&b.inv()?).key();
    }
    let scale = values.first()?.inv()?;
    let keys: Vec<String> = values.iter().map(|v| v.mul(&scale).key()).collect::<Option<_>>()?;
    Some(format!("ratio:{}", keys.join(":")))
}
