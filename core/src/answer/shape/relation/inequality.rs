//! Inequalities. With one unknown they are compared by solution set; with several, up to a positive factor.

use super::super::super::expr::Expr;
use super::super::super::lex::Token;
use super::super::region::End;
use super::super::{Reading, value, value_key};
use super::{Op, line, shape_of, sides};

/// The bound that a linear inequality puts on its one unknown.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::answer) struct Bound {
    pub name: String,
    pub at: End,
    /// Whether the unknown is below `at`.
    pub below: bool,
    pub closed: bool,
    pub equal: bool,
    pub unequal: bool,
}

/// Returns the bounds set by a chain of relations, each linear in one unknown.
pub(in crate::answer) fn bounds(tokens: &[Token], r: Reading<'_>) -> Option<Vec<Bound>> {
    let (sides, ops) = sides(tokens)?;
    if ops.len() > 3 {
        return None;
    }
    sides.windows(2).zip(ops).map(|(pair, op)| bound(pair[0], op, pair[1], r)).collect()
}

fn bound(left: &[Token], op: Op, right: &[Token], r: Reading<'_>) -> Option<Bound> {
    let (flip, closed, equal, unequal) = match op {
        Op::Less => (false, false, false, false),
        Op::LessEqual => (false, true, false, false),
        Op::Greater => (true, false, false, false),
        Op::GreaterEqual => (true, true, false, false),
        Op::Equal => (false, true, true, false),
        Op::Unequal => (false, false, false, true),
        Op::Approximately | Op::Element => return None,
    };
    if let Some(bound) = beside_infinity(left, right, flip) {
        return (!equal && !unequal).then_some(bound);
    }
    let (a, _) = value(left, r)?;
    let (b, _) = value(right, r)?;
    let f = Expr::Sum(vec![a, Expr::Neg(b.into())]);
    let mut names = Vec::new();
    f.variables(&mut names);
    let [name] = names.as_slice() else { return None };
    let name = (*name).to_owned();
    if r.wide && name == "i" {
        return None;
    }
    let (slope, at_zero) = line(&f, &name, r)?;
    let at = at_zero.neg().mul(&slope.inv()?);
    let falling = slope.real[0].sign()? < 0;
    let at = End::Finite { key: value_key(&Expr::Pi, &at, r)?, at: at.real[0].is_known().then_some(at.real[0].v)? };
    Some(Bound { name, at, below: flip == falling, closed, equal, unequal })
}

/// `x < ∞`, `-∞ < x`.
fn beside_infinity(left: &[Token], right: &[Token], flip: bool) -> Option<Bound> {
    let infinite = |t: &[Token]| match t {
        [sign, one] if one.cmd() == Some("infty") && sign.is('-') => Some(End::MinusInfinity),
        [sign, one] if one.cmd() == Some("infty") && sign.is('+') => Some(End::PlusInfinity),
        [one] if one.cmd() == Some("infty") => Some(End::PlusInfinity),
        _ => None,
    };
    let bound = |name: &Token, at, below| {
        Some(Bound { name: name.word()?.to_owned(), at, below, closed: false, equal: false, unequal: false })
    };
    match (left, right) {
        ([x], _) if x.is_letter() && infinite(right).is_some() => bound(x, infinite(right)?, !flip),
        (_, [x]) if x.is_letter() && infinite(left).is_some() => bound(x, infinite(left)?, flip),
        _ => None,
    }
}

/// Normalises lhs < rhs to lhs − rhs < 0, up to a positive factor.
/// The estimate at a fixed point determines the factor's sign.
pub(super) fn key(left: &[Token], op: Op, right: &[Token], r: Reading<'_>) -> Option<String> {
    let f = value(left, r)?.1.sub(&value(right, r)?.1);
    let sign = f.real[0].sign()?;
    if f.is_constant() {
        return None;
    }
    let shape = shape_of(&f)?;
    let (flip, kind) = match op {
        Op::Less => (false, "lt"),
        Op::LessEqual => (false, "le"),
        Op::Greater => (true, "lt"),
        Op::GreaterEqual => (true, "le"),
        Op::Unequal => return Some(format!("ne:{shape}")),
        Op::Equal => return Some(format!("eq:{shape}")),
        Op::Approximately | Op::Element => return None,
    };
    let holds = (sign < 0) != flip;
    Some(format!("{kind}:{}:{shape}", if holds { "holds" } else { "fails" }))
}
