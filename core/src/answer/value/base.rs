//! Powers of variables and values, and their signs. Variables are simplified as if positive, so √x·√y = √(xy) and
//! x/√x = √x. Where two variables under one root are both negative, the root is still real, and the simplified product
//! may have the wrong sign: y√(x/y) is −√(xy) there.

use super::atoms::{euler, is_length, letter, pi, points};
use super::quad::Ratio;
use super::root::fraction_power;
use super::{POINTS, Value};

/// The base of a power.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant)] // few live at a time, and for as long as one answer is read
pub(super) enum Base {
    Letter(String),
    Pi,
    Euler,
    Value(Value),
}

/// |base|^exponent, times the sign of the base if `odd`.
#[derive(Debug, Clone)]
pub(super) struct Power {
    pub base: Base,
    pub exponent: Ratio,
    pub odd: bool,
    /// Whether an even root was taken of this base alone, so that it is positive wherever the expression is real.
    pub alone: bool,
}

/// Whether x^q is treated as an odd function of x.
/// Third, fifth, seventh, ninth and eleventh roots are odd, so x^(1/3) has the sign of x.
fn reads_odd(q: Ratio) -> bool {
    const ODD_ROOTS: i64 = 9 * 5 * 7 * 11;
    (q.n % (2 * q.d) * ODD_ROOTS).div_euclid(q.d) % 2 != 0
}

impl Power {
    /// A power whose parity follows from its exponent.
    pub fn new(base: Base, exponent: Ratio) -> Power {
        Power { base, exponent, odd: reads_odd(exponent), alone: false }
    }

    /// To the power n.
    pub fn powi(&self, n: i64) -> Option<Power> {
        let exponent = self.exponent.mul(Ratio::int(n)?)?;
        let odd = if n % 2 == 0 { exponent.d == 1 && reads_odd(exponent) } else { self.odd };
        Some(Power { base: self.base.clone(), exponent, odd, alone: self.alone })
    }

    /// Whether this factor can be negative, and so affects whether an even root of the product is real.
    pub fn turns(&self) -> bool {
        self.odd && self.may_be_negative()
    }

    fn may_be_negative(&self) -> bool {
        match &self.base {
            Base::Letter(name) => !is_length(name),
            Base::Pi | Base::Euler => false,
            Base::Value(v) => !v.is_positive(),
        }
    }

    /// Whether the base is negative, at each sample point.
    pub fn negative(&self) -> [bool; POINTS] {
        match &self.base {
            Base::Letter(name) if !is_length(name) => points(name).map(|r| r.sign() == Some(-1)),
            Base::Value(v) => v.real.map(|r| r.sign() == Some(-1)),
            _ => [false; POINTS],
        }
    }

    /// Whether the true sign may differ from the sign that the exponent implies.
    fn misread(&self) -> bool {
        let whole = self.exponent.d == 1;
        self.odd != reads_odd(self.exponent) && !(self.alone && whole) && self.may_be_negative()
    }

    pub fn value(&self) -> Option<Value> {
        let q = self.exponent;
        match &self.base {
            Base::Letter(name) => letter_power(name, q),
            Base::Pi => constant_power("pi", &pi(), q),
            Base::Euler => constant_power("e", &euler(), q),
            Base::Value(v) if q.d == 1 => v.powi(q.n),
            Base::Value(v) => fraction_power(v, q.n, q.d),
        }
    }
}

/// The sample points at which the simplified product has the wrong sign.
/// Even roots of one order count as one root, real if its radicand is positive.
pub(super) fn misread(powers: &[Power]) -> Option<[bool; POINTS]> {
    if !powers.iter().any(Power::misread) {
        return None;
    }
    let mut turned = [false; POINTS];
    let mut unreal = [0; POINTS];
    for power in powers {
        let even = power.exponent.d & power.exponent.d.wrapping_neg();
        let misread = power.misread();
        for (j, _) in power.negative().into_iter().enumerate().filter(|(_, negative)| *negative) {
            turned[j] ^= misread;
            unreal[j] ^= if even > 1 { even } else { 0 };
        }
    }
    Some(std::array::from_fn(|j| turned[j] && unreal[j] == 0))
}

fn letter_power(name: &str, q: Ratio) -> Option<Value> {
    if q.d == 1 {
        return letter(name, 24).powi(q.n);
    }
    if 24 % q.d != 0 {
        return fraction_power(&letter(name, 24), q.n, q.d);
    }
    let unit = letter(name, 24 / q.d as u64);
    let unit = if q.d % 2 == 1 {
        let estimates = points(name);
        unit.with_real(|j| estimates[j].root(q.d as u32))
    } else {
        unit.never_negative()
    };
    unit.powi(q.n)
}

fn constant_power(name: &str, whole: &Value, q: Ratio) -> Option<Value> {
    if q.d == 1 {
        return whole.powi(q.n);
    }
    if 24 % q.d != 0 {
        return fraction_power(whole, q.n, q.d);
    }
    let unit = Value::atom("constant", name, true, 24 / q.d as u64);
    unit.with_real(|_| whole.real[0].root(q.d as u32)).powi(q.n)
}
