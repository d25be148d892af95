//! Trigonometric functions of linear combinations. Each unit angle is an opaque point on the unit circle, so the
//! addition, multiple-angle and half-angle identities hold. Multiples of π/12 and π/10 are exact.

use super::super::expr::Expr;
use super::atoms::pi;
use super::linear::linear;
use super::quad::Ratio;
use super::root::root;
use super::{Env, Value};

/// A point of the circle: cosine and sine.
#[derive(Clone, Copy)]
struct Turn {
    cosine: Value,
    sine: Value,
}

impl Turn {
    fn none() -> Turn {
        Turn { cosine: Value::int(1), sine: Value::int(0) }
    }

    fn then(&self, o: &Turn) -> Turn {
        Turn {
            cosine: self.cosine.mul(&o.cosine).sub(&self.sine.mul(&o.sine)),
            sine: self.sine.mul(&o.cosine).add(&self.cosine.mul(&o.sine)),
        }
    }

    fn times(self, n: i64) -> Turn {
        let mut base = if n < 0 { Turn { sine: self.sine.neg(), ..self } } else { self };
        let mut out = Turn::none();
        let mut n = n.unsigned_abs();
        while n > 0 {
            if n & 1 == 1 {
                out = out.then(&base);
            }
            base = base.then(&base);
            n >>= 1;
        }
        out
    }
}

pub(super) fn call(name: &str, angle: &Expr, env: &Env<'_>) -> Option<Value> {
    let l = linear(angle, env)?;
    let half_turn = pi();
    let mut turn = Turn::none();
    let mut of_pi = Ratio::ZERO;
    for term in l.terms.iter().filter(|t| !t.factor.is_zero()) {
        env.work.spend(12)?;
        if term.unit.same(&half_turn) {
            of_pi = of_pi.add(term.factor)?;
        } else {
            turn = turn.then(&unknown(&term.unit, term.factor)?);
        }
    }
    turn = turn.then(&fraction_of_pi(of_pi)?);
    if !(l.terms.len() == 1 && turn.cosine.rational().is_some()) {
        let estimate = |f: fn(f64) -> f64| move |j: usize| l.value.real[j].map(f(l.value.real[j].v), 1.0);
        if turn.cosine.rational().is_none() {
            turn.cosine = turn.cosine.with_real(estimate(f64::cos));
        }
        if turn.sine.rational().is_none() {
            turn.sine = turn.sine.with_real(estimate(f64::sin));
        }
    }
    let sine = turn.sine;
    let cosine = turn.cosine;
    Some(match name {
        "sin" => sine,
        "cos" => cosine,
        "tan" => sine.mul(&cosine.inv()?),
        "cot" => cosine.mul(&sine.inv()?),
        "sec" => cosine.inv()?,
        _ => sine.inv()?,
    })
}

/// The rotation by factor·unit. With t = tan(half the angle): cosine (1−t²)/(1+t²), sine 2t/(1+t²).
fn unknown(unit: &Value, factor: Ratio) -> Option<Turn> {
    let down = unit.real[0].sign() == Some(-1);
    let (unit, factor) = if down { (unit.neg(), factor.neg()) } else { (*unit, factor) };
    let mut name = unit.key()?;
    let times = if 24 % factor.d == 0 {
        factor.n.checked_mul(24 / factor.d)?
    } else {
        name.push_str(&format!(" / {}", factor.d));
        factor.n
    };
    let t = Value::atom("half-angle", &name, unit.is_constant(), 1);
    let square = t.mul(&t);
    let under = Value::int(1).add(&square).inv()?;
    let turn = Turn { cosine: Value::int(1).sub(&square).mul(&under), sine: t.add(&t).mul(&under) };
    Some(turn.times(times))
}

/// The rotation by r·π.
fn fraction_of_pi(r: Ratio) -> Option<Turn> {
    let n = r.n.rem_euclid(2 * r.d);
    let d = r.d;
    // Reduce to the first quadrant by reflecting over the x-axis, then the y-axis.
    let (n, under) = if n > d { (2 * d - n, true) } else { (n, false) };
    let (n, back) = if 2 * n > d { (d - n, true) } else { (n, false) };
    let mut turn = first_quarter(Ratio::new(n.into(), d.into())?)?;
    if back {
        turn.cosine = turn.cosine.neg();
    }
    if under {
        turn.sine = turn.sine.neg();
    }
    Some(turn)
}

fn first_quarter(r: Ratio) -> Option<Turn> {
    let cosine = if 12 % r.d == 0 {
        cosine_of_twelfth(r.n * (12 / r.d))
    } else if 10 % r.d == 0 {
        cosine_of_tenth(r.n * (10 / r.d))
    } else {
        None
    };
    if let Some(cosine) = cosine {
        let sine =
            if 12 % r.d == 0 { cosine_of_twelfth(6 - r.n * (12 / r.d)) } else { cosine_of_tenth(5 - r.n * (10 / r.d)) };
        return Some(Turn { cosine, sine: sine? });
    }
    let t = Value::atom("half-angle of pi", &r.d.to_string(), true, 1);
    let square = t.mul(&t);
    let under = Value::int(1).add(&square).inv()?;
    let turn = Turn { cosine: Value::int(1).sub(&square).mul(&under), sine: t.add(&t).mul(&under) };
    Some(turn.times(r.n))
}

/// cos(kπ/12), k from 0 to 6.
fn cosine_of_twelfth(k: i64) -> Option<Value> {
    let r = |n: i64| root(&Value::int(n), 2);
    let quarter = Value::ratio(1, 4)?;
    Some(match k {
        0 => Value::int(1),
        1 => r(6)?.add(&r(2)?).mul(&quarter),
        2 => r(3)?.mul(&Value::ratio(1, 2)?),
        3 => r(2)?.mul(&Value::ratio(1, 2)?),
        4 => Value::ratio(1, 2)?,
        5 => r(6)?.sub(&r(2)?).mul(&quarter),
        6 => Value::int(0),
        _ => return None,
    })
}

/// cos(kπ/10), k from 0 to 5.
fn cosine_of_tenth(k: i64) -> Option<Value> {
    let five = root(&Value::int(5), 2)?;
    let quarter = Value::ratio(1, 4)?;
    let nested = |sign: &Value| root(&Value::int(10).add(&sign.mul(&Value::int(2))), 2).map(|v| v.mul(&quarter));
    Some(match k {
        0 => Value::int(1),
        1 => nested(&five)?,
        2 => five.add(&Value::int(1)).mul(&quarter),
        3 => nested(&five.neg())?,
        4 => five.sub(&Value::int(1)).mul(&quarter),
        5 => Value::int(0),
        _ => return None,
    })
}
