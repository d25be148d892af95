//! Inverse trigonometric functions, exact where the angle is a multiple of π/12, and every other named function.

use super::atoms::pi;
use super::root::root;
use super::{Real, Value};

pub(super) fn call(name: &str, v: &Value) -> Option<Value> {
    match name {
        "arcsin" => arcsine(v),
        "arccos" => Some(pi().mul(&Value::ratio(1, 2)?).sub(&arcsine(v)?)),
        "arctan" => arctangent(v),
        _ => Some(Value::atom(name, &v.key()?, v.is_constant(), 24)),
    }
}

/// Evaluates an odd function, f(−v) = −f(v). `known` lists arguments whose result is n/d · π; any other gives an opaque
/// atom.
fn odd(name: &str, v: &Value, known: &[(Value, i64, i64)], estimate: impl Fn(Real) -> Real) -> Option<Value> {
    let down = v.real[0].sign() == Some(-1);
    let u = if down { v.neg() } else { *v };
    let found = known.iter().find(|(at, _, _)| at.same(&u) && u.is_constant());
    let angle = match found {
        Some((_, n, d)) => pi().mul(&Value::ratio(*n, *d)?),
        None => Value::atom(name, &u.key()?, u.is_constant(), 24).with_real(|j| estimate(u.real[j])),
    };
    Some(if down { angle.neg() } else { angle })
}

fn arcsine(v: &Value) -> Option<Value> {
    let half = Value::ratio(1, 2)?;
    let known = [
        (Value::int(0), 0, 1),
        (half, 1, 6),
        (root(&Value::int(2), 2)?.mul(&half), 1, 4),
        (root(&Value::int(3), 2)?.mul(&half), 1, 3),
        (Value::int(1), 1, 2),
    ];
    odd("arcsin", v, &known, |r| {
        if r.is_known() && r.v.abs() > 1.0 + r.err {
            return Real::NONE;
        }
        // The slope 1/√(1−v²) is unbounded at ±1.
        let inside = (1.0 - r.v * r.v).max(0.0);
        if r.is_known() && inside < 1e-6 { Real::UNKNOWN } else { r.map(r.v.asin(), 2.0 / inside.sqrt()) }
    })
}

fn arctangent(v: &Value) -> Option<Value> {
    let three = root(&Value::int(3), 2)?;
    let known = [(Value::int(0), 0, 1), (three.mul(&Value::ratio(1, 3)?), 1, 6), (Value::int(1), 1, 4), (three, 1, 3)];
    odd("arctan", v, &known, |r| r.map(r.v.atan(), 1.0))
}
