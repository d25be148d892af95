//! Roots of values. Rationals are factored into primes, so √12 = 2√3. Roots of a + b√c are denested if they are sums of
//! roots. Any other root is taken in the finite field, where only the estimate shows whether it is the positive one.

use super::field::{E, gcd};
use super::quad::{Quad, Ratio};
use super::{POINTS, Value};

/// The n-th root (principal where that is real).
pub(super) fn root(v: &Value, n: u32) -> Option<Value> {
    if n == 0 {
        return None;
    }
    if n == 1 || v.is_zero() {
        return Some(*v);
    }
    if let Some((num, den)) = v.rational() {
        return rational_root(num, den, n);
    }
    if n.is_multiple_of(2)
        && let Some(inner) = v.exact.and_then(denested)
    {
        return root(&inner, n / 2);
    }
    let mut out = field_root(v, n).or_else(|| unknown(v, n))?.with_real(|j| v.real[j].root(n));
    out.doubtful = v.doubtful || n.is_multiple_of(2);
    out.bars = v.bars;
    out.above = v.above || n.is_multiple_of(2);
    Some(out)
}

/// An opaque atom, identified by its radicand, for a root that does not exist in the field.
fn unknown(v: &Value, n: u32) -> Option<Value> {
    Some(Value::atom("root", &format!("{n} {}", v.key()?), v.is_constant(), 24))
}

/// √(a + b√c) = √((a+q)/2) ± √((a−q)/2), if q² = a² − b²c with rational q.
fn denested(v: Quad) -> Option<Value> {
    let q = v.norm()?.sqrt()?;
    let half = Ratio::new(1, 2)?;
    let first = v.a.add(q)?.mul(half)?;
    let second = v.a.add(q.neg())?.mul(half)?;
    if first.n < 0 || second.n < 0 {
        return None;
    }
    let root = |r: Ratio| if r.is_zero() { Some(Value::int(0)) } else { rational_root(r.n, r.d, 2) };
    let first = root(first)?;
    let second = root(second)?;
    Some(if v.b.n < 0 { first.sub(&second) } else { first.add(&second) })
}

/// (n/d)^(1/order), factor by factor.
pub(super) fn rational_root(n: i64, d: i64, order: u32) -> Option<Value> {
    let mut out = if n >= 0 {
        Value::int(1)
    } else if order % 2 == 1 {
        Value::int(-1)
    } else if order == 2 {
        Value::build(true, |_, _, _| Some(E { re: 0, im: 1 }))?.with_real(|_| super::Real::NONE)
    } else {
        return None;
    };
    let mut factors = factor(n.unsigned_abs());
    factors.extend(factor(d.unsigned_abs()).into_iter().map(|(q, k)| (q, -k)));
    for (q, k) in &factors {
        // q^(k/order) in lowest terms.
        let g = gcd(u64::from(k.unsigned_abs()), u64::from(order)).max(1) as i64;
        let k = i64::from(*k) / g;
        let r = i64::from(order) / g;
        out = out.mul(&whole_root(*q, r as u32)?.powi(k)?);
    }
    if out.exact.is_none() && order == 2 && n > 0 {
        out.exact = square_root(&factors);
    }
    Some(out)
}

/// √(Π q^k) as b√c.
fn square_root(factors: &[(u64, i32)]) -> Option<Quad> {
    let mut b = Ratio::int(1)?;
    let mut c = 1i64;
    for (q, k) in factors {
        let q = i64::try_from(*q).ok()?;
        // An odd power leaves one q below the root.
        let even = k.div_euclid(2);
        for _ in 0..even.unsigned_abs() {
            b = b.mul(if even < 0 { Ratio::new(1, i128::from(q))? } else { Ratio::int(q)? })?;
        }
        if k.rem_euclid(2) == 1 {
            c = c.checked_mul(q)?;
        }
    }
    let c = u32::try_from(c).ok()?;
    Some(if c == 1 { Quad::rational(b) } else { Quad { a: Ratio::ZERO, b, c } })
}

/// The root of a prime or of a cofactor left by `factor`.
/// Uses the field's canonical root, so equal expressions get the same image.
fn whole_root(q: u64, order: u32) -> Option<Value> {
    let v = Value::int(i64::try_from(q).ok()?);
    if order == 1 {
        return Some(v);
    }
    Some(field_root(&v, order).or_else(|| unknown(&v, order))?.with_real(|j| v.real[j].root(order)))
}

fn field_root(v: &Value, order: u32) -> Option<Value> {
    let twos = order.trailing_zeros();
    let odd = u64::from(order >> twos);
    Value::build(v.is_constant(), |k, j, p| {
        // A square root may leave F_p, where odd roots are unique; so the odd root comes first.
        let mut e = if odd == 1 { v.at[k][j] } else { v.at[k][j].odd_root(odd, p)? };
        for _ in 0..twos {
            e = e.sqrt(p)?;
        }
        Some(e)
    })
}

/// Returns (factor, exponent) pairs: the primes below 1,000, then the remaining cofactor.
pub(super) fn factor(mut n: u64) -> Vec<(u64, i32)> {
    let mut out = Vec::new();
    let mut q = 2;
    while q < 1000 && q * q <= n {
        let mut k = 0;
        while n.is_multiple_of(q) {
            n /= q;
            k += 1;
        }
        if k > 0 {
            out.push((q, k));
        }
        q += if q == 2 { 1 } else { 2 };
    }
    let r = n.isqrt();
    if n > 1 && r * r == n {
        out.push((r, 2));
    } else if n > 1 {
        out.push((n, 1));
    }
    out
}

/// v^(n/d), taking the root of `v` as a whole rather than factor by factor.
pub(super) fn fraction_power(v: &Value, n: i64, d: i64) -> Option<Value> {
    root(v, u32::try_from(d).ok().filter(|d| *d <= 1000)?)?.powi(n)
}

/// True if the value is negative at no sample point.
pub(super) fn is_seen_positive(v: &Value) -> bool {
    (0..POINTS).all(|j| v.real[j].sign() != Some(-1))
}
