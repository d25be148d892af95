//! Expressions for the fuzz test: their LaTeX form, and their value to more than 200 digits.

use num_bigint::{BigInt, Sign};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Fractional bits of a value, about 230 decimal digits.
const FRACTION_BITS: u64 = 768;

/// A fixed-point number.
pub type Fixed = BigInt;

#[derive(Debug, Clone, PartialEq)]
pub enum Tree {
    Whole(i64),
    Letter(char),
    Pi,
    Add(Box<Tree>, Box<Tree>),
    Subtract(Box<Tree>, Box<Tree>),
    Multiply(Box<Tree>, Box<Tree>),
    Divide(Box<Tree>, Box<Tree>),
    Power(Box<Tree>, i32),
    Root(u32, Box<Tree>),
    Absolute(Box<Tree>),
    Exponential(i64, Box<Tree>),
    Logarithm(Box<Tree>),
    Sine(Box<Tree>),
    Cosine(Box<Tree>),
}

impl Tree {
    /// Formats the tree as LaTeX that does not depend on operator precedence.
    pub fn written(&self) -> String {
        match self {
            Tree::Whole(n) if *n < 0 => format!("({n})"),
            Tree::Whole(n) => n.to_string(),
            Tree::Letter(c) => c.to_string(),
            Tree::Pi => "\\pi ".into(),
            Tree::Add(a, b) => format!("({}+{})", a.written(), b.written()),
            Tree::Subtract(a, b) => format!("({}-{})", a.written(), b.written()),
            Tree::Multiply(a, b) => format!("{}\\cdot {}", a.factor(), b.factor()),
            Tree::Divide(a, b) => format!("\\frac{{{}}}{{{}}}", a.written(), b.written()),
            Tree::Power(a, n) => format!("({})^{{{n}}}", a.written()),
            Tree::Root(2, a) => format!("\\sqrt{{{}}}", a.written()),
            Tree::Root(n, a) => format!("\\sqrt[{n}]{{{}}}", a.written()),
            Tree::Absolute(a) => format!("|{}|", a.written()),
            Tree::Exponential(n, a) => format!("{n}^{{{}}}", a.written()),
            Tree::Logarithm(a) => format!("\\ln({})", a.written()),
            Tree::Sine(a) => format!("\\sin({})", a.written()),
            Tree::Cosine(a) => format!("\\cos({})", a.written()),
        }
    }

    /// Formats the tree in parentheses, for use where bars or products would be ambiguous.
    fn factor(&self) -> String {
        format!("({})", self.written())
    }

    /// The value; `None` where it is not real, not defined, or too large or close to a pole to be known to 200 digits.
    pub fn value(&self, letters: &BTreeMap<char, Fixed>) -> Option<Fixed> {
        let v = match self {
            Tree::Whole(n) => whole(*n),
            Tree::Letter(c) => letters.get(c)?.clone(),
            Tree::Pi => pi(),
            Tree::Add(a, b) => a.value(letters)? + b.value(letters)?,
            Tree::Subtract(a, b) => a.value(letters)? - b.value(letters)?,
            Tree::Multiply(a, b) => times(&a.value(letters)?, &b.value(letters)?),
            Tree::Divide(a, b) => over(&a.value(letters)?, &b.value(letters)?)?,
            Tree::Power(a, n) => power(&a.value(letters)?, *n)?,
            Tree::Root(n, a) => root(&a.value(letters)?, *n)?,
            Tree::Absolute(a) => magnitude(&a.value(letters)?),
            Tree::Exponential(n, a) => exponential(&times(&a.value(letters)?, &logarithm(&whole(*n))?))?,
            Tree::Logarithm(a) => logarithm(&a.value(letters)?)?,
            Tree::Sine(a) => sine(&a.value(letters)?)?,
            Tree::Cosine(a) => sine(&(a.value(letters)? + (pi() >> 1u32)))?,
        };
        (v.bits() < FRACTION_BITS + 64).then_some(v)
    }
}

pub fn whole(n: i64) -> Fixed {
    BigInt::from(n) << FRACTION_BITS
}

/// Whether two numbers agree to 200 digits: relative to the larger one, or absolutely below 1 to allow for
/// cancellation.
pub fn agree(a: &Fixed, b: &Fixed) -> bool {
    let size = magnitude(a).max(magnitude(b)).max(whole(1));
    magnitude(&(a - b)) <= size >> 665u32
}

fn magnitude(a: &Fixed) -> Fixed {
    BigInt::from(a.magnitude().clone())
}

fn times(a: &Fixed, b: &Fixed) -> Fixed {
    (a * b) >> FRACTION_BITS
}

/// `None` near a pole, where digits are lost.
fn over(a: &Fixed, b: &Fixed) -> Option<Fixed> {
    (b.bits() > FRACTION_BITS - 40).then(|| (a << FRACTION_BITS) / b)
}

fn power(a: &Fixed, n: i32) -> Option<Fixed> {
    let mut out = whole(1);
    for _ in 0..n.unsigned_abs() {
        out = times(&out, a);
        if out.bits() > FRACTION_BITS + 64 {
            return None;
        }
    }
    if n < 0 { over(&whole(1), &out) } else { Some(out) }
}

/// The real root; `None` near 0, where it loses digits.
fn root(a: &Fixed, n: u32) -> Option<Fixed> {
    if a.sign() == Sign::Minus && n.is_multiple_of(2) || (a.bits() < FRACTION_BITS - 40 && a.sign() != Sign::NoSign) {
        return None;
    }
    Some((a << (FRACTION_BITS * u64::from(n - 1))).nth_root(n))
}

fn exponential(x: &Fixed) -> Option<Fixed> {
    if x.bits() > FRACTION_BITS + 5 {
        return None;
    }
    // e^x = (e^(x/2^k))^(2^k).
    let halvings = 24u32;
    let small = x >> halvings;
    let mut term = whole(1);
    let mut sum = whole(1);
    for n in 1..200i64 {
        term = times(&term, &small) / n;
        if term.bits() == 0 {
            break;
        }
        sum += &term;
    }
    for _ in 0..halvings {
        sum = times(&sum, &sum);
    }
    (sum.bits() > FRACTION_BITS - 40).then_some(sum)
}

/// By Newton's method on the exponential.
fn logarithm(x: &Fixed) -> Option<Fixed> {
    if x.sign() != Sign::Plus || x.bits() < FRACTION_BITS - 40 || x.bits() > FRACTION_BITS + 40 {
        return None;
    }
    // Factor out a power of two, whose logarithm is a multiple of ln 2.
    let shift = x.bits() as i64 - FRACTION_BITS as i64;
    let near = if shift >= 0 { x >> shift as u64 } else { x << (-shift) as u64 };
    Some(log_near_one(&near) + two() * shift)
}

/// ln 2 = 2 artanh(1/3).
fn two() -> Fixed {
    static TWO: LazyLock<Fixed> = LazyLock::new(|| artanh(&(whole(1) / 3)) * 2);
    TWO.clone()
}

/// Logarithm of a number between 1/2 and 1: 2 artanh((x−1)/(x+1)).
fn log_near_one(x: &Fixed) -> Fixed {
    let ratio = ((x - whole(1)) << FRACTION_BITS) / (x + whole(1));
    artanh(&ratio) * 2
}

fn artanh(x: &Fixed) -> Fixed {
    let square = times(x, x);
    let mut power = x.clone();
    let mut sum = x.clone();
    for n in 1..600i64 {
        power = times(&power, &square);
        if power.bits() == 0 {
            break;
        }
        sum += &power / (2 * n + 1);
    }
    sum
}

/// π = 16 arctan(1/5) − 4 arctan(1/239).
fn pi() -> Fixed {
    static PI: LazyLock<Fixed> = LazyLock::new(|| {
        let arctan = |n: i64| {
            let mut power = whole(1) / n;
            let mut sum = whole(1) / n;
            for k in 1..400i64 {
                power = -power / (n * n);
                sum += &power / (2 * k + 1);
            }
            sum
        };
        arctan(5) * 16 - arctan(239) * 4
    });
    PI.clone()
}

fn sine(x: &Fixed) -> Option<Fixed> {
    if x.bits() > FRACTION_BITS + 20 {
        return None;
    }
    let turn = pi() << 1u32;
    let x = x % &turn;
    let square = times(&x, &x);
    let mut term = x.clone();
    let mut sum = x;
    for n in 1..200i64 {
        term = -times(&term, &square) / ((2 * n) * (2 * n + 1));
        if term.bits() == 0 {
            break;
        }
        sum += &term;
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_judge_is_right() {
        let digits = |v: Fixed| ((v * BigInt::from(10).pow(60)) >> FRACTION_BITS).to_string();
        assert!(digits(pi()).starts_with("314159265358979323846264338327950288419716939937510582097494"));
        assert!(
            digits(logarithm(&whole(10)).unwrap())
                .starts_with("230258509299404568401799145468436420760110148862877297603332")
        );
        assert!(
            digits(exponential(&whole(1)).unwrap())
                .starts_with("271828182845904523536028747135266249775724709369995957496696")
        );
        assert!(
            digits(sine(&whole(1)).unwrap()).starts_with("84147098480789650665250232163029899962256306079837106567275")
        );
        assert!(agree(&root(&whole(2), 2).map(|r| times(&r, &r)).unwrap(), &whole(2)));
    }
}
