//! Rewrites the wide notation into the common one before parsing: Unicode symbols, numbers and times in words,
//! currencies, Markdown, CJK punctuation and magnitudes. This only substitutes characters and words, and interprets
//! nothing.

mod numbers;
mod signs;

pub(super) use numbers::spelt;

use super::lex::{Token, TokenKind, lex};

/// Tokens of an answer in the wide notation.
pub(super) fn tokens(answer: &str) -> Vec<Token> {
    let text = signs::rewritten(answer);
    let text = peeled(&text);
    let text = without_currency(text);
    if let Some(spelt) = numbers::spelt(text) {
        return lex(&spelt);
    }
    let mut tokens = lex(&text.replace("**", "^"));
    join_thousands(&mut tokens);
    rewrite_math_words(&mut tokens);
    tokens
}

/// Strips wrappers around the whole answer: dollar signs, braces, font commands, Markdown and a final full stop.
fn peeled(mut text: &str) -> &str {
    const PAIRS: &[(&str, &str)] = &[("$", "$"), ("\\(", "\\)"), ("\\[", "\\]"), ("{", "}")];
    const FONTS: &[&str] =
        &["\\textbf", "\\textit", "\\textrm", "\\text", "\\mathbf", "\\mathrm", "\\boxed", "\\mbox", "\\displaystyle "];
    const BLANKS: &[&str] = &["\\,", "\\;", "\\!", "\\ "];
    for _ in 0..8 {
        let before = text.len();
        text = text.trim().trim_matches(|c| matches!(c, '*' | '`' | '_' | '#')).trim();
        text = text.strip_suffix('.').filter(|t| !t.ends_with('.')).unwrap_or(text).trim();
        for blank in BLANKS {
            text = text.strip_prefix(blank).unwrap_or(text);
            text = text
                .strip_suffix(blank.trim_end())
                .filter(|t| blank.len() == 2 && !t.ends_with('\\') && *blank != "\\ ")
                .unwrap_or(text);
        }
        for (open, close) in PAIRS {
            let inner = text.strip_prefix(open).and_then(|t| t.strip_suffix(close));
            text = inner.filter(|t| is_whole(t)).unwrap_or(text);
        }
        for font in FONTS {
            let Some(rest) = text.strip_prefix(font) else { continue };
            let braced = rest.strip_prefix('{').and_then(|t| t.strip_suffix('}')).filter(|t| is_whole(t));
            text = if font.ends_with(' ') { rest } else { braced.unwrap_or(text) };
        }
        if text.len() == before {
            break;
        }
    }
    text
}

/// Whether the braces are balanced and the text has no delimiter that ends a formula.
fn is_whole(text: &str) -> bool {
    let mut depth = 0;
    let mut escaped = false;
    for c in text.chars() {
        match c {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            // `$1$ and $2$` and `\(1\) and \(2\)` are two formulas, not one.
            '$' if !escaped => return false,
            ')' | ']' if escaped => return false,
            '{' if !escaped => depth += 1,
            '}' if !escaped => depth -= 1,
            _ => {}
        }
        if depth < 0 {
            return false;
        }
        escaped = false;
    }
    depth == 0 && !escaped
}

/// Strips a currency name before the amount.
fn without_currency(text: &str) -> &str {
    const PREFIXES: &[&str] = &["usd", "us$", "us\\$", "eur", "rs.", "rs", "rmb", "approx."];
    for p in PREFIXES {
        let Some(head) = text.get(..p.len()) else { continue };
        let rest = &text[p.len()..];
        let ends =
            !p.ends_with(|c: char| c.is_ascii_alphabetic()) || rest.starts_with(|c: char| !c.is_ascii_alphabetic());
        if head.eq_ignore_ascii_case(p) && ends && rest.trim_start().starts_with(|c: char| c.is_ascii_digit()) {
            return rest.trim_start();
        }
    }
    text
}

/// Joins `1 000` and `1\,000` into one number.
fn join_thousands(tokens: &mut Vec<Token>) {
    let mut out: Vec<Token> = Vec::with_capacity(tokens.len());
    let mut first = true;
    for (i, t) in tokens.iter().enumerate() {
        let fraction = tokens.get(i + 1).is_some_and(|t| t.is('/'));
        let joined = match (out.last().map(|t| &t.kind), &t.kind) {
            (Some(TokenKind::Num(a)), TokenKind::Num(b)) => {
                let whole = |s: &str| s.bytes().all(|b| b.is_ascii_digit());
                let grouped = b.split('.').next().is_some_and(|g| g.len() == 3 && whole(g)) && !b.contains(['e', 'E']);
                let leads = first && whole(a) && !a.starts_with('0');
                (leads && grouped && !fraction && a.len() < 40).then(|| format!("{a}{b}"))
            }
            _ => None,
        };
        match (joined, out.last_mut()) {
            (Some(n), Some(last)) => last.kind = TokenKind::Num(n),
            _ => {
                first = !matches!((out.last().map(|t| &t.kind), &t.kind), (Some(TokenKind::Num(_)), TokenKind::Num(_)));
                out.push(t.clone());
            }
        }
    }
    *tokens = out;
}

/// Returns the power of ten for a magnitude word such as "million", and the rest of the word.
fn magnitude(w: &str) -> Option<(&'static str, &str)> {
    let power = match w.to_lowercase().as_str() {
        "thousand" => "3",
        "million" => "6",
        "billion" => "9",
        "trillion" => "12",
        _ => "",
    };
    if !power.is_empty() {
        return Some((power, ""));
    }
    [("亿", "8"), ("百万", "6"), ("万", "4")].iter().find_map(|(sign, power)| Some((*power, w.strip_prefix(sign)?)))
}

/// Rewrites magnitude words as powers of ten, `x` between numbers as a product, and `sqrt3` as a root.
fn rewrite_math_words(tokens: &mut Vec<Token>) {
    let mut out: Vec<Token> = Vec::with_capacity(tokens.len() + 4);
    let part = |kind| Token { kind, space: false, text: false };
    let is_number = |t: Option<&Token>| matches!(t, Some(Token { kind: TokenKind::Num(_), .. }));
    let mut close_root = false;
    for (i, t) in tokens.iter().enumerate() {
        if std::mem::take(&mut close_root) {
            out.push(part(TokenKind::Sym('{')));
            out.push(t.clone());
            out.push(part(TokenKind::Sym('}')));
            continue;
        }
        let after_number = i > 0 && is_number(tokens.get(i - 1));
        let before_number = is_number(tokens.get(i + 1));
        match t.word() {
            Some(w) if after_number && magnitude(w).is_some() => {
                let (power, rest) = magnitude(w).unwrap_or_default();
                let factor = [
                    TokenKind::Cmd("times".into()),
                    TokenKind::Num("10".into()),
                    TokenKind::Sym('^'),
                    TokenKind::Num(power.into()),
                ];
                out.extend(factor.map(part));
                if !rest.is_empty() {
                    out.push(Token { kind: TokenKind::Word(rest.to_owned()), space: true, text: true });
                }
            }
            Some("x" | "X") if after_number && before_number => out.push(part(TokenKind::Cmd("times".into()))),
            Some("sqrt") if before_number => {
                out.push(part(TokenKind::Cmd("sqrt".into())));
                close_root = true;
            }
            _ => out.push(t.clone()),
        }
    }
    *tokens = out;
}
