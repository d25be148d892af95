//! Products of powers, whose roots and logarithms are taken factor by factor: √(12x) = 2√3·√x, ln x² = 2 ln x, √(x²) =
//! |x|.

use super::super::expr::Expr;
use super::atoms::{euler, is_length, letter, pi};
use super::base::{Base, Power, misread};
use super::eval::absolute;
use super::quad::Ratio;
use super::root::{factor, fraction_power, is_seen_positive, rational_root};
use super::{Env, POINTS, Value, eval, power};

/// coefficient · Π powers.
#[derive(Debug, Clone)]
pub(super) struct Monomial {
    coefficient: Value,
    powers: Vec<Power>,
    /// The sample points at which a root of several variables is not real.
    unreal: [bool; POINTS],
}

/// A fraction written with digits alone.
pub(super) fn plain_ratio(e: &Expr) -> Option<(i64, i64)> {
    match e {
        Expr::Num { digits, exponent: 0 } if digits.len() <= 9 => Some((digits.parse().ok()?, 1)),
        Expr::Num { digits, exponent: e @ -6..=-1 } if digits.len() <= 9 => {
            let r = Ratio::new(digits.parse().ok()?, 10i128.pow(e.unsigned_abs() as u32))?;
            Some((r.n, r.d))
        }
        Expr::Neg(a) => plain_ratio(a).map(|(n, d)| (-n, d)),
        Expr::Product(parts) => match parts.as_slice() {
            [(a, false), (b, true)] => match (plain_ratio(a)?, plain_ratio(b)?) {
                ((n, 1), (d, 1)) => Ratio::new(n.into(), d.into()).map(|r| (r.n, r.d)),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    }
}

/// Decomposes an expression into a monomial, evaluating each node once.
pub(super) fn monomial(e: &Expr, env: &Env<'_>) -> Option<Monomial> {
    env.work.spend(1)?;
    let single = |base| Monomial::new(Value::int(1), Some(base));
    match e {
        Expr::Var(name) if env.set.is_none_or(|(set, _)| set != name) && !(env.imaginary && name == "i") => {
            single(Base::Letter(name.clone()))
        }
        Expr::Pi => single(Base::Pi),
        Expr::Euler => single(Base::Euler),
        Expr::Neg(a) => {
            let mut m = monomial(a, env)?;
            m.coefficient = m.coefficient.neg();
            Some(m)
        }
        Expr::Product(factors) => {
            let mut out = Monomial::new(Value::int(1), None)?;
            for (factor, divides) in factors {
                out.times(monomial(factor, env)?, *divides)?;
            }
            Some(out)
        }
        Expr::Root(n, a) => monomial(a, env)?.scaled(1, i64::from(*n)),
        Expr::Pow(a, x) => match plain_ratio(x) {
            Some((n, d)) => monomial(a, env)?.scaled(n, d),
            None => to_monomial(power::power(a, x, env)?),
        },
        _ => to_monomial(eval(e, env)?),
    }
}

fn to_monomial(v: Value) -> Option<Monomial> {
    if v.rational().is_some() { Monomial::new(v, None) } else { Monomial::new(Value::int(1), Some(Base::Value(v))) }
}

impl Monomial {
    fn new(coefficient: Value, base: Option<Base>) -> Option<Monomial> {
        let one = Ratio::int(1)?;
        let powers = base.into_iter().map(|base| Power::new(base, one)).collect();
        Some(Monomial { coefficient, powers, unreal: [false; POINTS] })
    }

    fn times(&mut self, o: Monomial, divides: bool) -> Option<()> {
        let c = if divides { o.coefficient.inv()? } else { o.coefficient };
        self.coefficient = self.coefficient.mul(&c);
        (0..POINTS).for_each(|j| self.unreal[j] |= o.unreal[j]);
        for mut power in o.powers {
            if let Some((factor, name)) = self.letter_in(&power) {
                let factor = factor.powi(if divides { -power.exponent.n } else { power.exponent.n })?;
                self.coefficient = self.coefficient.mul(&factor);
                power.base = Base::Letter(name);
            }
            if divides {
                power.exponent = power.exponent.neg();
            }
            let same = self.powers.iter_mut().find(|old| match (&old.base, &power.base) {
                (Base::Letter(a), Base::Letter(b)) => a == b,
                (Base::Pi, Base::Pi) | (Base::Euler, Base::Euler) => true,
                _ => false,
            });
            match same {
                Some(old) => {
                    old.exponent = old.exponent.add(power.exponent)?;
                    old.odd ^= power.odd;
                    old.alone |= power.alone;
                }
                None => self.powers.push(power),
            }
        }
        Some(())
    }

    /// If `power` is an integer power of a multiple of a variable already in this product, returns the multiple and the
    /// name: x(x+x) is 2x².
    fn letter_in(&self, power: &Power) -> Option<(Value, String)> {
        let Base::Value(v) = &power.base else { return None };
        if power.exponent.d != 1 || v.is_constant() {
            return None;
        }
        self.powers.iter().find_map(|old| match &old.base {
            Base::Letter(name) => v.over_letter(&letter(name, 24)).map(|factor| (factor, name.clone())),
            _ => None,
        })
    }

    pub fn value(&self) -> Option<Value> {
        let mut out = self.coefficient;
        for power in &self.powers {
            out = out.mul(&power.value()?);
        }
        Some(match misread(&self.powers) {
            Some(turned) => out.turned(|j| turned[j] && !self.unreal[j]),
            None => out,
        })
    }

    /// To the power n/d.
    pub fn scaled(&self, n: i64, d: i64) -> Option<Monomial> {
        let by = Ratio::new(n.into(), d.into())?;
        if by.d == 1 {
            let powers = self.powers.iter().map(|p| p.powi(n)).collect::<Option<_>>()?;
            return Some(Monomial { coefficient: self.coefficient.powi(n)?, powers, unreal: self.unreal });
        }
        let negative = self.coefficient.rational().is_none_or(|(n, _)| n < 0);
        if by.d % 2 == 0 && negative && !self.powers.is_empty() {
            return to_monomial(fraction_power(&self.value()?, by.n, by.d)?);
        }
        let coefficient = match self.coefficient.rational() {
            Some((0, _)) if by.n <= 0 => return None,
            Some((0, _)) => Value::int(0),
            Some((n, d)) => rational_root(n, d, u32::try_from(by.d).ok().filter(|d| *d <= 1000)?)?.powi(by.n)?,
            None => fraction_power(&self.coefficient, by.n, by.d)?,
        };
        let mut out = Monomial { coefficient, powers: Vec::new(), unreal: self.unreal };
        let alone = by.d % 2 == 0 && out.narrowed(&self.powers);
        out.take_roots(&self.powers, by, alone)?;
        Some(out)
    }

    /// Records the points at which an even root of these powers is not real. Returns true if exactly one of them can be
    /// negative.
    fn narrowed(&mut self, powers: &[Power]) -> bool {
        let turning: Vec<&Power> = powers.iter().filter(|p| p.turns()).collect();
        if turning.len() > 1 {
            let signs: Vec<_> = turning.iter().map(|p| p.negative()).collect();
            (0..POINTS).for_each(|j| self.unreal[j] |= signs.iter().filter(|s| s[j]).count() % 2 == 1);
        }
        turning.len() == 1
    }

    /// Multiplies by the powers, each to the power `by`, which is a fraction.
    fn take_roots(&mut self, powers: &[Power], by: Ratio, alone: bool) -> Option<()> {
        let mut radicand: Option<Value> = None;
        // Normalise √(1/u) to 1/√u, so that both have the same key.
        let mut values = powers.iter().filter(|p| matches!(p.base, Base::Value(_))).peekable();
        let below = values.peek().is_some() && values.all(|p| p.exponent.n < 0);
        for power in powers {
            let base = &power.base;
            let q = power.exponent;
            let new = q.mul(by)?;
            let plain = by.d % 2 == 1 || q.d % 2 == 0 || q.n % 2 != 0;
            let odd = by.d % 2 == 1 && by.n % 2 != 0 && power.odd;
            let rooted = || Power { base: base.clone(), exponent: new, odd, alone: alone || power.alone };
            match base {
                // The root needs an absolute value for √(x²), but not for √(x⁴), √(a²) or √x.
                Base::Letter(name) if plain || is_length(name) => self.powers.push(rooted()),
                Base::Letter(name) if new.d == 1 => {
                    let v = letter(name, 24);
                    let v = if new.n % 2 == 0 { v } else { absolute(&v)? };
                    self.coefficient = self.coefficient.mul(&v.powi(new.n)?);
                }
                Base::Pi | Base::Euler => self.powers.push(rooted()),
                Base::Value(v) if !plain && new.d == 1 => {
                    let v = if new.n % 2 == 0 { *v } else { absolute(v)? };
                    self.powers.push(Power::new(Base::Value(v), new));
                }
                _ => {
                    let v = if below { power.powi(-1)?.value()? } else { power.value()? };
                    radicand = Some(radicand.map_or(v, |r| r.mul(&v)));
                }
            }
        }
        if let Some(v) = radicand {
            // The radicand may contain a variable that is also a separate factor: √(x·(x+0)) is |x|.
            if by.d % 2 == 0 && self.powers.iter().any(|p| matches!(p.base, Base::Letter(_))) {
                self.coefficient = self.coefficient.barred(&v);
            }
            // Keep it as a power, because a later exponent may cancel the root: (√u)² = u.
            let by = if below { by.neg() } else { by };
            let power = Power { alone, odd: by.d % 2 == 1 && by.n % 2 != 0, base: Base::Value(v), exponent: by };
            self.powers.push(power);
        }
        Some(())
    }
}

/// Whether a product has several even roots, which are then combined: √x/√y is √(x/y).
pub(super) fn joins_roots(factors: &[(Expr, bool)]) -> bool {
    fn roots(e: &Expr, depth: u32) -> usize {
        match e {
            Expr::Root(n, a) => usize::from(n % 2 == 0 && !matches!(**a, Expr::Num { .. })),
            Expr::Pow(a, x) if !matches!(**a, Expr::Num { .. }) => {
                usize::from(plain_ratio(x).is_some_and(|(_, d)| d % 2 == 0))
            }
            Expr::Neg(a) => roots(a, depth),
            Expr::Product(factors) if depth < 3 => factors.iter().map(|(f, _)| roots(f, depth + 1)).sum(),
            _ => 0,
        }
    }
    factors.iter().map(|(f, _)| roots(f, 0)).sum::<usize>() > 1
}

/// The n-th root of an expression.
pub(super) fn root(e: &Expr, n: u32, env: &Env<'_>) -> Option<Value> {
    if let Expr::Pow(base, x) = e
        && matches!(**base, Expr::Num { .. } | Expr::Euler | Expr::Pi)
        && plain_ratio(x).is_none()
    {
        env.work.spend(8)?;
        let x = Expr::Product(vec![((**x).clone(), false), (Expr::int(n), true)]);
        return power::power(base, &x, env);
    }
    monomial(e, env)?.scaled(1, i64::from(n))?.value()
}

/// The natural logarithm.
pub(super) fn log(e: &Expr, env: &Env<'_>) -> Option<Value> {
    if let Expr::Pow(base, x) = e
        && matches!(**base, Expr::Num { .. } | Expr::Euler | Expr::Pi | Expr::Var(_))
        && plain_ratio(x).is_none()
    {
        return Some(eval(x, env)?.mul(&log(base, env)?));
    }
    let m = monomial(e, env)?;
    let negative = m.coefficient.rational().is_none_or(|(n, _)| n <= 0);
    let values = m.powers.iter().filter(|p| matches!(p.base, Base::Value(_))).count();
    if negative || values > 1 {
        return log_of(&m.value()?);
    }
    let mut sum = log_of(&m.coefficient)?;
    for power in &m.powers {
        let q = power.exponent;
        let q_value = Value::ratio(q.n, q.d)?;
        let log = match &power.base {
            Base::Euler => Value::int(1),
            // ln (x−1)² is 2 ln |x−1|.
            Base::Value(v) if q.n % 2 == 0 && !is_seen_positive(v) => log_of(&absolute(v)?)?,
            Base::Value(v) => log_of(v)?,
            Base::Letter(name) => log_of(&letter(name, 24))?,
            Base::Pi => log_of(&pi())?,
        };
        sum = sum.add(&log.mul(&q_value));
    }
    Some(sum)
}

/// The logarithm of an evaluated value. Only rationals are decomposed, into prime factors.
fn log_of(v: &Value) -> Option<Value> {
    if v.is_zero() {
        return None;
    }
    if v.same(&euler()) {
        return Some(Value::int(1));
    }
    match v.rational() {
        Some((n, d)) if n > 0 => {
            let of = |x: i64| {
                factor(x.unsigned_abs()).into_iter().fold(Value::int(0), |sum, (q, k)| {
                    let l = Value::atom("log", &q.to_string(), true, 24)
                        .with_real(|_| super::Real::rounded((q as f64).ln()));
                    sum.add(&l.mul(&Value::int(i64::from(k))))
                })
            };
            Some(of(n).sub(&of(d)))
        }
        Some(_) => None,
        None => Some(Value::atom("log", &v.key()?, v.is_constant(), 24).with_real(|j| v.real[j].ln())),
    }
}
