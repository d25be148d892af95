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

/// An argument for which a function gives exactly `numerator` / `denominator` · π.
struct KnownAngle {
    argument: Value,
    numerator: i64,
    denominator: i64,
}

impl KnownAngle {
    fn new(argument: Value, numerator: i64, denominator: i64) -> Self {
        Self { argument, numerator, denominator }
    }
}

/// Evaluates an odd function, f(−v) = −f(v). An argument that is not `known` gives an opaque atom.
fn odd(name: &str, v: &Value, known: &[KnownAngle], estimate: impl Fn(Real) -> Real) -> Option<Value> {
    let down = v.real[0].sign() == Some(-1);
    let u = if down { v.neg() } else { *v };
    let found = known.iter().find(|angle| angle.argument.same(&u) && u.is_constant());
    let angle = match found {
        Some(angle) => pi().mul(&Value::ratio(angle.numerator, angle.denominator)?),
        None => Value::atom(name, &u.key()?, u.is_constant(), 24).with_real(|j| estimate(u.real[j])),
    };
    Some(if down { angle.neg() } else { angle })
}

fn arcsine(v: &Value) -> Option<Value> {
    let half = Value::ratio(1, 2)?;
    let known = [
        KnownAngle::new(Value::int(0), 0, 1),
        KnownAngle::new(half, 1, 6),
        KnownAngle::new(root(&Value::int(2), 2)?.mul(&half), 1, 4),
        KnownAngle::new(root(&Value::int(3), 2)?.mul(&half), 1, 3),
        KnownAngle::new(Value::int(1), 1, 2),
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
    let known = [
        KnownAngle::new(Value::int(0), 0, 1),
        KnownAngle::new(three.mul(&Value::ratio(1, 3)?), 1, 6),
        KnownAngle::new(Value::int(1), 1, 4),
        KnownAngle::new(three, 1, 3),
    ];
    odd("arctan", v, &known, |r| r.map(r.v.atan(), 1.0))
}
