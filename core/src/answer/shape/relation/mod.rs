//! Equations and inequalities. A name before an equals sign only labels the value (`x = 5` is 5, `m+n = 293` is 293,
//! and a chain is its last side). Lines are solved for y, and other equations are compared up to a constant factor.

mod inequality;
mod name;

use super::super::expr::Expr;
use super::super::lex::{Token, TokenKind, plain};
use super::super::value::field::{E, PRIMES};
use super::super::value::{Env, POINTS, Value, digest, eval};
use super::{Reading, element, env, numbers, set, split, unwrap, value, value_key};
pub(super) use inequality::{Bound, bounds};
use name::{is_name, is_named_value};

/// A relation's keys (two with ±), and the name of the quantity that it assigns.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rel {
    pub name: Option<String>,
    pub keys: Vec<String>,
    /// Whether the value contains a variable, in which case the name is ignored.
    open: bool,
}

impl Rel {
    /// The key of a relation that is not part of a list.
    /// `y = 2` is a line, so y and z are retained; other names are dropped.
    pub fn standalone(self) -> String {
        let key = set(self.keys, true);
        match self.name {
            Some(name) if !self.open && matches!(name.as_str(), "y" | "z") => format!("{name}={key}"),
            _ => key,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Op {
    Equal,
    Approximately,
    Element,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    Unequal,
}

/// The relation sign at `i` and how many tokens it takes.
fn op(tokens: &[Token], i: usize) -> Option<(Op, usize)> {
    let then_equal = tokens.get(i + 1).is_some_and(|t| t.is('='));
    Some(match &tokens[i].kind {
        TokenKind::Sym('=') => (Op::Equal, 1),
        TokenKind::Sym('<') if then_equal => (Op::LessEqual, 2),
        TokenKind::Sym('>') if then_equal => (Op::GreaterEqual, 2),
        TokenKind::Sym('!') if then_equal && i > 0 && !matches!(tokens[i - 1].kind, TokenKind::Num(_)) => {
            (Op::Unequal, 2)
        }
        TokenKind::Sym('<') => (Op::Less, 1),
        TokenKind::Sym('>') => (Op::Greater, 1),
        TokenKind::Cmd(c) => match c.as_str() {
            "approx" | "simeq" => (Op::Approximately, 1),
            "equiv" => (Op::Equal, 1),
            "in" => (Op::Element, 1),
            "le" => (Op::LessEqual, 1),
            "ge" => (Op::GreaterEqual, 1),
            "ne" => (Op::Unequal, 1),
            _ => return None,
        },
        _ => return None,
    })
}

/// The sides and the signs between them; `None` if there is no sign outside brackets.
fn sides(tokens: &[Token]) -> Option<(Vec<&[Token]>, Vec<Op>)> {
    let mut second = usize::MAX;
    // Find the operators before calling `split`, so that the `=` of `<=` is not counted separately.
    let signs: Vec<Option<(Op, usize)>> = (0..tokens.len())
        .map(|i| {
            let found = if i == second { None } else { op(tokens, i) };
            if let Some((_, 2)) = found {
                second = i + 1;
            }
            found
        })
        .collect();
    if signs.iter().all(Option::is_none) {
        return None;
    }
    let parts = split(tokens, |_, i| signs[i].is_some())?;
    if parts.len() < 2 {
        return None;
    }
    let mut at = 0;
    let mut ops: Vec<(Op, usize)> = Vec::new();
    let mut sides: Vec<&[Token]> = Vec::with_capacity(parts.len());
    for (n, part) in parts.iter().enumerate() {
        let width: usize = if n == 0 { 0 } else { ops.last().map_or(1, |(_, w)| *w) };
        sides.push(part.get(width.saturating_sub(1)..).unwrap_or(&[]));
        at += part.len();
        if let Some(Some(o)) = signs.get(at) {
            ops.push(*o);
        }
        at += 1;
    }
    Some((sides, ops.into_iter().map(|(o, _)| o).collect()))
}

/// `None` if there is no relation sign outside brackets; `Some(None)` if the relation is malformed.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<Option<Rel>> {
    let (sides, ops) = sides(tokens)?;
    if r.work.spend(tokens.len()).is_none() {
        return Some(None);
    }
    Some(relation(&sides, &ops, r))
}

fn relation(sides: &[&[Token]], ops: &[Op], r: Reading<'_>) -> Option<Rel> {
    if ops.iter().all(|o| matches!(o, Op::Equal | Op::Approximately | Op::Element)) {
        return equation(sides, ops, r);
    }
    let mut keys = Vec::with_capacity(ops.len());
    for (pair, op) in sides.windows(2).zip(ops) {
        keys.push(inequality::key(pair[0], *op, pair[1], r)?);
    }
    keys.sort_unstable();
    keys.dedup();
    Some(Rel { name: None, keys: vec![keys.join("&")], open: true })
}

fn equation(sides: &[&[Token]], ops: &[Op], r: Reading<'_>) -> Option<Rel> {
    // In `5√2 ≈ 7.07`, use the exact value before the approximation.
    let exact = ops.iter().position(|o| *o == Op::Approximately).filter(|i| *i > 0 || !lone_name(sides[0]));
    let exact = exact.filter(|i| !sides[*i].is_empty());
    let (sides, ops) = exact.map_or((sides, ops), |i| (&sides[..=i], &ops[..i]));
    let (first, rest) = sides.split_first()?;
    if rest.iter().any(|s| s.is_empty()) {
        return None;
    }
    let Some(last) = rest.last() else { return value_of(first, None, r) };
    // `\approx 3.5`
    if first.is_empty() {
        return value_of(last, None, r);
    }
    if is_name(first) && !(is_name(last) && ops.last() != Some(&Op::Element)) {
        return value_of(last, Some(first), r);
    }
    if ops.contains(&Op::Element) {
        return None;
    }
    if is_name(last) && !is_name(first) && rest.len() == 1 {
        return value_of(first, Some(last), r);
    }
    if let Some(named) = closed_value(first, last, rest.len(), r) {
        return Some(named);
    }
    let (a, va) = value(first, r)?;
    let (b, _) = value(last, r)?;
    if sides.len() > 2 {
        return None;
    }
    solve(Expr::Sum(vec![a.clone(), Expr::Neg(b.into())]), &a, &va, r)
}

fn lone_name(side: &[Token]) -> bool {
    is_name(side) || side.is_empty()
}

fn value_of(side: &[Token], name: Option<&[Token]>, r: Reading<'_>) -> Option<Rel> {
    let several = side.iter().any(|t| matches!(t.cmd(), Some("pm" | "mp")));
    let keys = if several { numbers(unwrap(side), r) } else { None };
    let keys = keys.unwrap_or_else(|| vec![element(side, r)]);
    let name = name.map(plain);
    let open = match name.as_deref() {
        Some("y" | "z") => value(side, r).is_none_or(|(_, v)| !v.is_constant()),
        _ => false,
    };
    Some(Rel { name, keys, open })
}

/// Reads a named quantity and its constant value, possibly via a formula: `m+n = 293`, `\cos A = \frac35`,
/// `V = πr²h = 12π`.
fn closed_value(first: &[Token], last: &[Token], signs: usize, r: Reading<'_>) -> Option<Rel> {
    let (expr, v) = value(last, r)?;
    let named = is_named_value(first);
    // A longer chain may start with any formula, unless it is a condition on coordinates.
    if !v.is_constant() || !(named || (signs > 1 && !name::has_coordinates(first))) {
        return None;
    }
    Some(Rel { name: Some(plain(first)), keys: vec![value_key(&expr, &v, r)?], open: false })
}

/// Keys lhs − rhs = 0: by the common value if it has no variable; by the solution for y if it is linear in y and has
/// other variables (`y - 2x = 1` is the line `y = 2x + 1`); otherwise as a curve. An equation in one unknown does not
/// equal its solution.
fn solve(f: Expr, left: &Expr, left_value: &Value, r: Reading<'_>) -> Option<Rel> {
    let v = eval(&f, &env(r))?;
    let mut names = Vec::new();
    f.variables(&mut names);
    if names.is_empty() {
        return v.is_zero().then(|| value_key(left, left_value, r)).flatten().map(|key| Rel {
            name: None,
            keys: vec![key],
            open: true,
        });
    }
    let unknown = "y";
    if names.len() > 1
        && names.contains(&unknown)
        && let Some(solution) = linear_solution(&f, unknown, r)
    {
        let lone =
            names.iter().find(|n| eval(&Expr::Var((**n).to_owned()), &env(r)).is_some_and(|x| x.same(&solution)));
        let key = match lone {
            Some(n) if n.len() == 1 => n.to_ascii_lowercase(),
            Some(n) => format!("v:{n}"),
            None => solution.key()?,
        };
        return Some(Rel { name: Some(unknown.to_owned()), keys: vec![key], open: true });
    }
    Some(Rel { name: None, keys: vec![format!("eq:{}", shape_of(&v)?)], open: true })
}

/// Returns the root −f(0)/slope, if f(0), f(1) and f(2) lie on a line with a constant slope.
fn linear_solution(f: &Expr, unknown: &str, r: Reading<'_>) -> Option<Value> {
    let (slope, at_zero) = line(f, unknown, r)?;
    Some(at_zero.neg().mul(&slope.inv()?))
}

/// Returns the slope and intercept of `f`, if it is linear in `unknown` with a constant, non-zero slope.
fn line(f: &Expr, unknown: &str, r: Reading<'_>) -> Option<(Value, Value)> {
    let at = |n| eval(f, &Env { set: Some((unknown, n)), ..env(r) });
    let f0 = at(0)?;
    let f1 = at(1)?;
    let f2 = at(2)?;
    let slope = f1.sub(&f0);
    let bends = !f2.sub(&f1).sub(&slope).is_zero();
    (!bends && slope.is_constant() && !slope.is_zero()).then_some((slope, f0))
}

/// A digest of a function that ignores constant factors, made from the ratios of its values at the sample points.
fn shape_of(v: &Value) -> Option<String> {
    let mut quotients: Vec<E> = Vec::with_capacity(2 * POINTS);
    for (images, p) in v.at.iter().zip(PRIMES) {
        let scale = images[0].inv(p)?;
        quotients.extend(images[1..].iter().map(|e| e.mul(scale, p)));
    }
    let scale = v.real[0].inv();
    let cells: Vec<Option<i64>> = v.real[1..].iter().map(|x| x.mul(scale).cell()).collect();
    let digest = digest(&quotients, &cells);
    Some(if v.bars == 1 { digest } else { format!("|{:x}|{digest}", v.bars) })
}
