//! Recognises the name of a quantity before an equals sign.

use super::super::super::lex::{Token, TokenKind};
use super::super::super::parse::{is_function, is_greek};

/// Whether the tokens only name a quantity: `x`, `BC`, `x_1`, `f(x)`, `f'(x)`, `f^{-1}(x)`, `\angle A`, `Area of ABC`,
/// `(x,y)`, `|AB|`.
pub(super) fn is_name(tokens: &[Token]) -> bool {
    let mut letters = false;
    let mut depth = 0;
    for (i, t) in tokens.iter().enumerate() {
        let before = i.checked_sub(1).map(|j| &tokens[j]);
        let ok = match &t.kind {
            TokenKind::Word(w) => {
                letters = true;
                w != "pi" && !is_function(w) && w != "sqrt"
            }
            TokenKind::Cmd(c) => {
                letters |= is_greek(c);
                is_greek(c)
                    || matches!(
                        c.as_str(),
                        "angle"
                            | "measuredangle"
                            | "triangle"
                            | "overline"
                            | "vec"
                            | "hat"
                            | "bar"
                            | "widehat"
                            | "overrightarrow"
                            | "mathbf"
                            | "prime"
                            | "circ"
                    )
            }
            TokenKind::Sym('(' | '[') => {
                depth += 1;
                true
            }
            TokenKind::Sym(')' | ']') => {
                depth -= 1;
                true
            }
            TokenKind::Sym('_' | '{' | '}' | '\'' | '|') => true,
            TokenKind::Sym(',') => depth > 0,
            TokenKind::Sym('^') => is_mark(tokens, i),
            TokenKind::Sym('-') => before.is_some_and(|b| b.is('{')) && i >= 2 && tokens[i - 2].is('^'),
            TokenKind::Sym('+') => depth > 0,
            TokenKind::Sym(_) => false,
            TokenKind::Num(_) => {
                depth > 0
                    || (before.is_some_and(|b| b.word().is_some()) && !t.space)
                    || before.is_some_and(|b| b.is('_') || b.is('{') || b.is('-'))
            }
        };
        if !ok {
            return false;
        }
    }
    letters && depth == 0
}

/// Whether the `^` at `i` starts `^{-1}`, `^{\prime}` or `^{\circ}`, which are part of a name rather than powers.
fn is_mark(tokens: &[Token], i: usize) -> bool {
    let inner = match &tokens[i + 1..] {
        [open, rest @ ..] if open.is('{') => rest,
        rest => rest,
    };
    match inner {
        [c, ..] if matches!(c.cmd(), Some("prime" | "circ")) => true,
        [minus, one, ..] => minus.is('-') && one.kind == TokenKind::Num("1".into()),
        _ => false,
    }
}

/// Whether the tokens contain a coordinate: x, y or z. With a subscript, these letters are ordinary quantities.
pub(super) fn has_coordinates(tokens: &[Token]) -> bool {
    (0..tokens.len()).any(|i| {
        let numbered =
            tokens.get(i + 1).is_some_and(|t| t.is('_') || (matches!(t.kind, TokenKind::Num(_)) && !t.space));
        tokens[i].word().is_some_and(|w| w.len() <= 3 && !is_function(w) && w.contains(['x', 'y', 'z']) && !numbered)
    })
}

/// True for quantities that a question asks the value of: sums of letters (`m+n`, `100a+10b+c`), functions of an angle
/// that is named by a point (`\cos A`), limits, sums, integrals, greatest common divisors.
pub(super) fn is_named_value(tokens: &[Token]) -> bool {
    let Some(first) = tokens.first() else { return false };
    if let Some("lim" | "int" | "sum" | "prod" | "gcd" | "det" | "max" | "min" | "operatorname") = first.cmd() {
        return true;
    }
    if matches!(first.word(), Some("gcd" | "lcm" | "det" | "max" | "min" | "LCM" | "GCD" | "lim")) {
        return true;
    }
    if first.cmd().or(first.word()).is_some_and(is_function) {
        return is_angle(&tokens[1..]);
    }
    is_sum_of_letters(tokens)
}

/// `A`, `(A)`, `\angle ABC`: capital letters, which name points.
fn is_angle(tokens: &[Token]) -> bool {
    let letters: Vec<&Token> = tokens
        .iter()
        .filter(|t| {
            !matches!(&t.kind, TokenKind::Sym('(' | ')' | '{' | '}')) && !matches!(t.cmd(), Some("angle" | "widehat"))
        })
        .collect();
    let capitals = |t: &&Token| t.word().is_some_and(|w| w.len() <= 3 && w.bytes().all(|b| b.is_ascii_uppercase()));
    matches!(letters.as_slice(), [one] if capitals(one))
}

/// Whether the tokens are a sum of letters other than x, y and z, with integer coefficients.
fn is_sum_of_letters(tokens: &[Token]) -> bool {
    let ok = tokens.iter().enumerate().all(|(i, t)| match &t.kind {
        TokenKind::Word(w) => w.len() <= 3 && !is_function(w) && !t.text,
        TokenKind::Num(n) => n.bytes().all(|b| b.is_ascii_digit()) && i + 1 < tokens.len() || i > 0,
        TokenKind::Sym(c) => matches!(c, '+' | '_' | '{' | '}' | '^' | '*') || (*c == '|' && tokens.len() > 2),
        TokenKind::Cmd(c) => matches!(c.as_str(), "cdot" | "angle" | "overline") || is_greek(c),
    });
    ok && tokens.iter().any(|t| t.word().is_some() || t.cmd().is_some_and(is_greek)) && !has_coordinates(tokens)
}
