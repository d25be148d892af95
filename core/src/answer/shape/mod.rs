//! The outer form of an answer: list, relation, interval, tuple, set, union, matrix, ratio, expression, word.
//! Each form has a canonical key.

mod bracket;
mod list;
mod matrix;
mod pair;
mod region;
mod relation;
mod solution;
mod words;

pub(super) use words::{choice, spoken};

use super::expr::Expr;
use super::lex::{Token, TokenKind, plain};
use super::units;
use super::value::{Env, Value, eval};
use super::work::Budget;

/// Maximum nesting depth of brackets.
const MAX_DEPTH: u32 = 12;

/// Parsing context: the notation, the current depth and the step budget.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading<'a> {
    /// The wide notation: i is the imaginary unit, degrees inside functions are converted, nested lists are matrices,
    /// options may have content.
    pub wide: bool,
    pub depth: u32,
    pub work: &'a Budget,
}

impl Reading<'_> {
    fn deeper(self) -> Option<Self> {
        (self.depth < MAX_DEPTH).then_some(Self { depth: self.depth + 1, ..self })
    }
}

/// The key of one element, falling back to a text key.
pub(super) fn element(tokens: &[Token], r: Reading<'_>) -> String {
    key(tokens, r).unwrap_or_else(|| text_key(&plain(tokens)))
}

/// The key of an answer that is not mathematics.
pub(super) fn text_key(plain: &str) -> String {
    if plain.len() <= 64 {
        format!("t:{plain}")
    } else {
        format!("t#{}", &blake3::hash(plain.as_bytes()).to_hex()[..32])
    }
}

/// The key of tokens that are mathematics or plain words; `None` for text.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<String> {
    let r = r.deeper()?;
    r.work.spend(1 + tokens.len())?;
    let tokens = words::without_qualifier(unwrap(tokens));
    if tokens.is_empty() {
        return None;
    }
    if r.wide
        && let Some(letter) = choice(tokens)
    {
        return Some(letter);
    }
    if let Some(k) = matrix::key(tokens, r) {
        return Some(k);
    }
    if let Some(region) = solution::read(tokens, r) {
        return region.key();
    }
    if let Some(k) = units::compound(tokens) {
        return Some(k);
    }
    if let Some(k) = words::phrase(tokens) {
        return Some(k);
    }
    if let Some(k) = list::key(tokens, r) {
        return k;
    }
    if let Some(k) = words::key(tokens, r) {
        return k;
    }
    if let Some(k) = relation::key(tokens, r) {
        return k.map(relation::Rel::standalone);
    }
    if let Some(k) = bracket::key(tokens, r) {
        return k;
    }
    if let Some(k) = pair::key(tokens, r) {
        return k;
    }
    number_or_infinity(tokens, r)
}

/// Strips outer braces and quotes.
pub(super) fn unwrap(mut tokens: &[Token]) -> &[Token] {
    loop {
        let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else { return tokens };
        let quoted = tokens.len() > 1 && ['"', '\''].iter().any(|q| first.is(*q) && last.is(*q));
        if !(quoted || (first.is('{') && closing(tokens) == Some(tokens.len() - 1))) {
            return tokens;
        }
        tokens = &tokens[1..tokens.len() - 1];
    }
}

/// +1 for an opening bracket, −1 for a closing one.
pub(super) fn nesting(t: &Token) -> i32 {
    match &t.kind {
        TokenKind::Sym('(' | '[' | '{') => 1,
        TokenKind::Sym(')' | ']' | '}') => -1,
        TokenKind::Cmd(c) => match c.as_str() {
            "{" | "langle" | "begin" => 1,
            "}" | "rangle" | "end" => -1,
            _ => 0,
        },
        _ => 0,
    }
}

/// Index of the token that closes the bracket opened by the first token.
pub(super) fn closing(tokens: &[Token]) -> Option<usize> {
    let mut depth = 0;
    tokens.iter().position(|t| {
        depth += nesting(t);
        depth <= 0
    })
}

/// Splits outside brackets; `None` if brackets do not match.
pub(super) fn split(tokens: &[Token], at: impl Fn(&[Token], usize) -> bool) -> Option<Vec<&[Token]>> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    for i in 0..tokens.len() {
        depth += nesting(&tokens[i]);
        if depth < 0 {
            return None;
        }
        if depth == 0 && at(tokens, i) {
            parts.push(&tokens[start..i]);
            start = i + 1;
        }
    }
    parts.push(&tokens[start..]);
    (depth == 0).then_some(parts)
}

pub(super) fn is_comma(t: &Token) -> bool {
    t.is(',') || t.is(';')
}

/// Combines keys into the key of an unordered set or list.
pub(super) fn set(mut keys: Vec<String>, dedup: bool) -> String {
    keys.sort_unstable();
    if dedup {
        keys.dedup();
    }
    match keys.as_slice() {
        [one] => one.clone(),
        _ => format!("{{{}}}", keys.join(";")),
    }
}

/// The keys of an expression: one, or two if it contains `±`.
pub(super) fn numbers(tokens: &[Token], r: Reading<'_>) -> Option<Vec<String>> {
    let (minus, rest) = match tokens {
        [t, rest @ ..] if t.is('-') => (true, rest),
        [t, rest @ ..] if t.is('+') => (false, rest),
        _ => (false, tokens),
    };
    if let [t] = rest {
        if t.cmd() == Some("infty") || matches!(t.word(), Some("inf" | "infinity" | "Infinity")) {
            return Some(vec![if minus { "-inf".into() } else { "inf".into() }]);
        }
        if t.cmd() == Some("emptyset") && !minus {
            return Some(vec!["{}".into()]);
        }
    }
    let signs: &[i8] = if tokens.iter().any(|t| matches!(t.cmd(), Some("pm" | "mp"))) { &[1, -1] } else { &[1] };
    let mut keys = Vec::with_capacity(signs.len());
    for sign in signs {
        let measured = units::measured(unwrap(tokens), r.wide)?;
        let (expr, v) = bare_value(measured.value, *sign, r)?;
        keys.push(measured.key(value_key(&expr, &v, r)?));
    }
    keys.sort_unstable();
    keys.dedup();
    Some(keys)
}

fn number_or_infinity(tokens: &[Token], r: Reading<'_>) -> Option<String> {
    Some(set(numbers(tokens, r)?, true))
}

/// Returns the expression without its unit, and its value; `None` if the words after the value are more than a unit.
pub(super) fn value(tokens: &[Token], r: Reading<'_>) -> Option<(Expr, Value)> {
    let measured = units::measured(unwrap(tokens), r.wide)?;
    if measured.is_plain() { bare_value(measured.value, 1, r) } else { None }
}

fn bare_value(tokens: &[Token], plus_minus: i8, r: Reading<'_>) -> Option<(Expr, Value)> {
    let expr = super::parse::parse(unwrap(tokens), plus_minus, r.wide, r.work)?;
    let v = eval(&expr, &env(r))?;
    Some((expr, v))
}

pub(super) fn env(r: Reading<'_>) -> Env<'_> {
    Env { imaginary: r.wide, set: None, work: r.work }
}

/// The key of a value; a lone variable is its own name (lower case for single letters, as option letters are).
pub(super) fn value_key(expr: &Expr, v: &Value, r: Reading<'_>) -> Option<String> {
    let mut names = Vec::new();
    expr.variables(&mut names);
    // `+C` and `+c` are the same constant of integration.
    if names.len() > 1 && names.contains(&"C") && !names.contains(&"c") && ends_with_constant(expr) {
        let renamed = renamed(expr);
        let v = eval(&renamed, &env(r))?;
        return value_key(&renamed, &v, r);
    }
    for name in names {
        r.work.spend(1)?;
        let same = eval(&Expr::Var(name.to_owned()), &env(r)).is_some_and(|x| x.same(v));
        if same {
            return Some(if name.len() == 1 { name.to_ascii_lowercase() } else { format!("v:{name}") });
        }
    }
    if v.rational().is_none() && v.is_constant() && eval(&Expr::Euler, &env(r)).is_some_and(|e| e.same(v)) {
        return Some("e".into());
    }
    v.key()
}

fn ends_with_constant(e: &Expr) -> bool {
    matches!(e, Expr::Sum(terms) if terms.iter().filter(|t| **t == Expr::Var("C".into())).count() == 1)
}

fn renamed(e: &Expr) -> Expr {
    match e {
        Expr::Sum(terms) => {
            let constant = Expr::Var("C".into());
            Expr::Sum(terms.iter().map(|t| if *t == constant { Expr::Var("c".into()) } else { t.clone() }).collect())
        }
        other => other.clone(),
    }
}
