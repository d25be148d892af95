//! Linear combinations with rational coefficients, used to decompose exponents and angles: 2^(x/2+1) = 2·(2^x)^(1/2),
//! sin 2x = 2 sin x cos x.

use super::super::expr::Expr;
use super::quad::Ratio;
use super::{Env, Value, eval, monomial};

/// One term: factor times unit.
pub(super) struct Term {
    pub factor: Ratio,
    pub unit: Value,
    /// `(base, argument)` if the unit is a logarithm.
    pub log: Option<(Value, Value)>,
}

/// An expression's value and its terms.
pub(super) struct Linear {
    pub value: Value,
    pub terms: Vec<Term>,
}

/// Evaluates an expression and separates out the rational coefficient of each term.
pub(super) fn linear(e: &Expr, env: &Env<'_>) -> Option<Linear> {
    env.work.spend(1)?;
    match e {
        Expr::Neg(a) => {
            let mut l = linear(a, env)?;
            l.value = l.value.neg();
            l.terms.iter_mut().for_each(|t| t.factor = t.factor.neg());
            Some(l)
        }
        Expr::Sum(parts) => {
            let (first, rest) = parts.split_first()?;
            let mut l = linear(first, env)?;
            for part in rest {
                let next = linear(part, env)?;
                l.value = l.value.add(&next.value);
                l.terms.extend(next.terms);
            }
            Some(l)
        }
        Expr::Product(factors) => product(factors, env),
        Expr::Log(base, of) => {
            let b = eval(base, env)?;
            let a = eval(of, env)?;
            let value = monomial::log(of, env)?.mul(&monomial::log(base, env)?.inv()?);
            Some(Linear { value, terms: vec![Term { factor: Ratio::int(1)?, unit: value, log: Some((b, a)) }] })
        }
        _ => single(eval(e, env)?),
    }
}

/// A value as one term.
fn single(value: Value) -> Option<Linear> {
    let (factor, unit) = match value.rational() {
        Some((n, d)) => (Ratio::new(i128::from(n), i128::from(d))?, Value::int(1)),
        None => (Ratio::int(1)?, value),
    };
    Some(Linear { value, terms: vec![Term { factor, unit, log: None }] })
}

/// Rational factors scale the terms of the remaining factor. Several non-rational factors form a single term.
fn product(factors: &[(Expr, bool)], env: &Env<'_>) -> Option<Linear> {
    let mut scale = Value::int(1);
    let mut others: Option<Linear> = None;
    let mut many: Option<Value> = None;
    for (factor, divides) in factors {
        let l = if *divides { single(eval(factor, env)?.inv()?)? } else { linear(factor, env)? };
        if l.value.rational().is_some() {
            scale = scale.mul(&l.value);
        } else if let Some(v) = &many {
            many = Some(v.mul(&l.value));
        } else if let Some(one) = others.take() {
            many = Some(one.value.mul(&l.value));
        } else {
            others = Some(l);
        }
    }
    if let Some(v) = many {
        // A product of non-rational factors may be rational.
        if v.rational().is_some() {
            return single(v.mul(&scale));
        }
        others = single(v);
    }
    let Some(mut l) = others else { return single(scale) };
    let Some((n, d)) = scale.rational() else { return single(l.value.mul(&scale)) };
    let ratio = Ratio::new(i128::from(n), i128::from(d))?;
    if ratio.is_zero() {
        return single(Value::int(0));
    }
    env.work.spend(l.terms.len())?;
    l.value = l.value.mul(&scale);
    for t in &mut l.terms {
        t.factor = t.factor.mul(ratio)?;
    }
    Some(l)
}
