//! Evaluates expressions, visiting each node once.

use super::super::expr::Expr;
use super::super::work::Budget;
use super::atoms::{euler, letter, pi};
use super::field::{E, mul, pow};
use super::quad::{Quad, Ratio};
use super::{POINTS, Real, Value, arc, monomial, power, trigonometry};

/// Evaluation context: the meaning of i, an optional substitution of a number for one variable, and the step budget.
#[derive(Debug, Clone, Copy)]
pub(in crate::answer) struct Env<'a> {
    /// The letter i is the imaginary unit.
    pub imaginary: bool,
    pub set: Option<(&'a str, i64)>,
    pub work: &'a Budget,
}

/// Evaluates; `None` where it is undefined (division by zero) or out of scope (a huge factorial).
pub(in crate::answer) fn eval(e: &Expr, env: &Env<'_>) -> Option<Value> {
    env.work.spend(1)?;
    match e {
        Expr::Num { digits, exponent } => literal(digits, *exponent, env),
        Expr::Var(name) => variable(name, env),
        Expr::Pi => Some(pi()),
        Expr::Euler => Some(euler()),
        Expr::Neg(a) => Some(eval(a, env)?.neg()),
        Expr::Sum(terms) => sum(terms, env),
        Expr::Product(factors) if monomial::joins_roots(factors) => monomial::monomial(e, env)?.value(),
        Expr::Product(factors) => product(factors, env),
        Expr::Pow(base, exponent) => power::power(base, exponent, env),
        Expr::Root(n, a) => monomial::root(a, *n, env),
        // An even power or an absolute value is already non-negative.
        Expr::Abs(a) if is_even_power(a) => eval(a, env),
        Expr::Abs(a) => absolute(&eval(a, env)?),
        Expr::Factorial(a) => factorial(eval(a, env)?.integer()?, env),
        Expr::Binomial(n, k) => binomial(eval(n, env)?.integer()?, eval(k, env)?.integer()?, env),
        Expr::Log(b, a) => logarithm(b, a, env),
        Expr::Call(name, a) => call(name, a, env),
    }
}

fn is_even_power(e: &Expr) -> bool {
    match e {
        Expr::Abs(_) => true,
        Expr::Pow(_, n) => monomial::plain_ratio(n).is_some_and(|(n, d)| n % 2 == 0 && d == 1),
        _ => false,
    }
}

fn sum(terms: &[Expr], env: &Env<'_>) -> Option<Value> {
    let (first, rest) = terms.split_first()?;
    let mut total = eval(first, env)?;
    for t in rest {
        total = total.add(&eval(t, env)?);
    }
    Some(total)
}

fn product(factors: &[(Expr, bool)], env: &Env<'_>) -> Option<Value> {
    let mut total: Option<Value> = None;
    for (factor, divides) in factors {
        let mut v = eval(factor, env)?;
        if *divides {
            v = v.inv()?;
        }
        total = Some(total.map_or(v, |t| t.mul(&v)));
    }
    total
}

fn literal(digits: &str, exponent: i64, env: &Env<'_>) -> Option<Value> {
    env.work.spend(digits.len() / 16 + 1)?;
    if let Ok(n) = digits.parse::<i64>()
        && n < 1 << 40
        && (-12..=0).contains(&exponent)
    {
        return Value::ratio(n, 10i64.pow(exponent.unsigned_abs() as u32));
    }
    let image = |_: usize, _: usize, p: u64| {
        let n = digits
            .bytes()
            .fold(0u64, |n, b| ((u128::from(n) * 10 + u128::from(b.wrapping_sub(b'0'))) % u128::from(p)) as u64);
        Some(E::real(mul(n, pow(10, exponent.rem_euclid((p - 1) as i64) as u64, p), p)))
    };
    let estimate = format!("{digits}e{exponent}").parse().map_or(Real::UNKNOWN, Real::rounded);
    let estimate = if estimate.v == 0.0 && digits != "0" { Real::UNKNOWN } else { estimate };
    let mut v = Value::build(true, image)?.with_real(|_| estimate);
    let scale = u32::try_from(exponent.unsigned_abs()).ok().and_then(|e| 10i128.checked_pow(e));
    v.exact = digits.parse::<i64>().ok().zip(scale).and_then(|(n, scale)| {
        let n = i128::from(n);
        let r = if exponent < 0 { Ratio::new(n, scale) } else { Ratio::new(n.checked_mul(scale)?, 1) };
        r.map(Quad::rational)
    });
    Some(v)
}

fn variable(name: &str, env: &Env<'_>) -> Option<Value> {
    if let Some((set, n)) = env.set
        && set == name
    {
        return Some(Value::int(n));
    }
    if env.imaginary && name == "i" {
        return Some(Value::build(true, |_, _, _| Some(E { re: 0, im: 1 }))?.with_real(|_| Real::NONE));
    }
    Some(letter(name, 24))
}

/// |v| at each sample point. Where v is not real there is nothing to compare, so the image is 0.
pub(super) fn absolute(v: &Value) -> Option<Value> {
    if v.is_positive() {
        return Some(*v);
    }
    let mut out = v.never_negative();
    if !v.constant {
        out = out.barred(v);
    }
    if let Some(quad) = v.exact {
        out.exact = Some(if v.real[0].sign() == Some(-1) { quad.neg() } else { quad });
    }
    // Not real at any sample point: all-zero images would be mistaken for 0.
    if v.real.iter().all(|r| r.is_none()) {
        return None;
    }
    for j in 0..POINTS {
        let zero = v.at.iter().all(|images| images[j].is_zero());
        match v.real[j].sign() {
            Some(1) => {}
            Some(_) => {
                for (k, p) in super::PRIMES.into_iter().enumerate() {
                    out.at[k][j] = v.at[k][j].neg(p);
                }
                out.real[j] = v.real[j].neg();
            }
            None if zero => {}
            None if v.real[j].is_none() => out.at.iter_mut().for_each(|images| images[j] = E::ZERO),
            None => return None,
        }
    }
    Some(out)
}

fn factorial(n: i64, env: &Env<'_>) -> Option<Value> {
    if !(0..=2000).contains(&n) {
        return None;
    }
    env.work.spend(1 + n as usize / 8)?;
    let mut at = [1u64; 2];
    for (k, p) in super::PRIMES.into_iter().enumerate() {
        at[k] = (1..=n as u64).fold(1, |product, m| mul(product, m, p));
    }
    let estimate = (1..=n).fold(Real::exact(1.0), |product, m| product.mul(Real::exact(m as f64)));
    let mut v = Value::build(true, |k, _, _| Some(E::real(at[k])))?.with_real(|_| estimate);
    if n <= 12 {
        v.exact = Ratio::int((1..=n).product()).map(Quad::rational);
    }
    Some(v)
}

fn binomial(n: i64, k: i64, env: &Env<'_>) -> Option<Value> {
    if !(0..=2000).contains(&n) || !(0..=n).contains(&k) {
        return None;
    }
    let under = factorial(k, env)?.mul(&factorial(n - k, env)?);
    Some(factorial(n, env)?.mul(&under.inv()?))
}

fn logarithm(base: &Expr, of: &Expr, env: &Env<'_>) -> Option<Value> {
    let top = monomial::log(of, env)?;
    if *base == Expr::Euler { Some(top) } else { Some(top.mul(&monomial::log(base, env)?.inv()?)) }
}

fn call(name: &str, a: &Expr, env: &Env<'_>) -> Option<Value> {
    match name {
        "sin" | "cos" | "tan" | "cot" | "sec" | "csc" => trigonometry::call(name, a, env),
        "exp" => power::power(&Expr::Euler, a, env),
        "sinh" | "cosh" | "tanh" => power::hyperbolic(name, a, env),
        _ => arc::call(name, &eval(a, env)?),
    }
}
