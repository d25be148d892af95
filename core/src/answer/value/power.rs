//! Powers. Exponents are split into terms with rational coefficients, and rational bases into primes: 2^(n+1) = 2·2^n,
//! 4^x = 2^(2x).

use super::super::expr::Expr;
use super::linear::{Term, linear};
use super::monomial::{Monomial, monomial, plain_ratio};
use super::quad::Ratio;
use super::root::{factor, fraction_power};
use super::{Env, Real, Value, eval};

/// base^exponent.
pub(super) fn power(base: &Expr, exponent: &Expr, env: &Env<'_>) -> Option<Value> {
    if let Some((n, d)) = plain_ratio(exponent) {
        return rational(base, n, d, env);
    }
    // (b^x)^y = b^(xy) for a positive constant b.
    if let Expr::Pow(inner, x) = base
        && matches!(**inner, Expr::Num { .. } | Expr::Euler | Expr::Pi)
    {
        env.work.spend(8)?;
        return power(inner, &Expr::Product(vec![((**x).clone(), false), (exponent.clone(), false)]), env);
    }
    if let Some((a, rest)) = logarithm_among(base, exponent) {
        env.work.spend(8)?;
        return power(a, &rest, env);
    }
    let l = linear(exponent, env)?;
    if let Some((n, d)) = l.value.rational() {
        return rational(base, n, d, env);
    }
    let m = monomial(base, env)?;
    let value = m.value()?;
    let mut out = Value::int(1);
    for term in &l.terms {
        env.work.spend(2)?;
        out = out.mul(&raised(&m, &value, term)?);
    }
    Some(out)
}

/// For e^(x·ln a) = a^x, returns a and the exponent without the logarithm.
fn logarithm_among<'e>(base: &Expr, exponent: &'e Expr) -> Option<(&'e Expr, Expr)> {
    let Expr::Product(factors) = exponent else { return None };
    let of = |f: &'e (Expr, bool)| match f {
        (Expr::Log(b, a), false) if **b == *base => Some(&**a),
        _ => None,
    };
    let at = factors.iter().position(|f| of(f).is_some())?;
    let mut rest = factors.clone();
    rest.remove(at);
    Some((of(&factors[at])?, Expr::Product(rest)))
}

fn rational(base: &Expr, n: i64, d: i64, env: &Env<'_>) -> Option<Value> {
    // |u|² is u².
    let base = match base {
        Expr::Abs(inner) if d == 1 && n % 2 == 0 => inner,
        _ => base,
    };
    if d == 1 && !base.is_power() { eval(base, env)?.powi(n) } else { monomial(base, env)?.scaled(n, d)?.value() }
}

/// base^(factor·unit).
fn raised(m: &Monomial, base: &Value, term: &Term) -> Option<Value> {
    if term.factor.is_zero() {
        return Some(Value::int(1));
    }
    if let Some(one) = term.unit.rational() {
        let q = Ratio::new(one.0.into(), one.1.into())?.mul(term.factor)?;
        return m.scaled(q.n, q.d)?.value();
    }
    if let Some((b, a)) = &term.log
        && b.same(base)
    {
        return fraction_power(a, term.factor.n, term.factor.d);
    }
    match base.rational() {
        Some((0, _)) => None,
        Some((n, d)) => {
            let sign = (n < 0).then(|| atom("-1", &Value::int(-1), term));
            let mut out = sign.unwrap_or(Some(Value::int(1)))?;
            let over = factor(n.unsigned_abs()).into_iter();
            let under = factor(d.unsigned_abs()).into_iter().map(|(q, k)| (q, -k));
            for (q, k) in over.chain(under) {
                let one = Value::int(i64::try_from(q).ok()?);
                out = out.mul(&atom(&q.to_string(), &one, term)?.powi(i64::from(k))?);
            }
            Some(out)
        }
        None => atom(&base.key()?, base, term),
    }
}

/// An opaque atom for base^unit, raised to the term's factor.
fn atom(name: &str, base: &Value, term: &Term) -> Option<Value> {
    let down = term.unit.real[0].sign() == Some(-1);
    let (unit, q) = if down { (term.unit.neg(), term.factor.neg()) } else { (term.unit, term.factor) };
    let mut name = format!("{name}^{}", unit.key()?);
    let n = q.n.unsigned_abs();
    let order = if 24 % q.d == 0 {
        n.checked_mul(24 / q.d as u64)?
    } else {
        name.push_str(&format!(" / {}", q.d));
        n
    };
    let v = Value::atom("power", &name, base.is_constant() && unit.is_constant(), order);
    let v = if q.n < 0 { v.inv()? } else { v };
    let q = Real::rounded(q.n as f64 / q.d as f64);
    let v = v.with_real(|j| base.real[j].powf(unit.real[j].mul(q)));
    Some(if base.is_positive() { v.never_negative() } else { v })
}

/// sinh, cosh and tanh, computed from exponentials.
pub(super) fn hyperbolic(name: &str, a: &Expr, env: &Env<'_>) -> Option<Value> {
    let up = power(&Expr::Euler, a, env)?;
    let down = up.inv()?;
    let half = Value::ratio(1, 2)?;
    let sine = up.sub(&down).mul(&half);
    let cosine = up.add(&down).mul(&half);
    Some(match name {
        "sinh" => sine,
        "cosh" => cosine,
        _ => sine.mul(&cosine.inv()?),
    })
}
