//! The value of an expression: its images in two finite fields at sample points, and floating-point estimates that
//! determine signs. Values with equal images and estimates are equal, so a value's key is a digest of them (or the
//! number itself, for a small rational).

mod arc;
mod atoms;
mod base;
mod eval;
pub(super) mod field;
mod linear;
mod monomial;
mod power;
mod quad;
mod real;
mod root;
mod trigonometry;

pub(super) use eval::{Env, eval};
use field::{E, PRIMES, rational};
use quad::{Quad, Ratio};
pub(super) use real::Real;

/// Number of sample points. Variables are positive at the first, and any two take every pair of signs among the others.
pub(super) const POINTS: usize = 6;

/// An evaluated expression.
#[derive(Debug, Clone, Copy)]
pub(super) struct Value {
    /// Images modulo each prime at each point.
    pub at: [[E; POINTS]; 2],
    /// Estimates at each point.
    pub real: [Real; POINTS],
    /// Whether the value is the same at all points.
    constant: bool,
    /// The exact value, where it is simple enough.
    exact: Option<Quad>,
    /// Whether it contains a root of unknown sign.
    /// If so, another value may have the same images, and only the estimates distinguish them.
    doubtful: bool,
    /// Fingerprint of the contents of its absolute values, up to constant factors and signs; 1 if none contains a
    /// variable. Distinguishes
    /// |u| from u even if u happens to be positive at every sample point.
    pub bars: u64,
    /// Whether the value is known to be non-negative wherever it is real, for all values of the variables.
    above: bool,
}

impl Value {
    /// Builds a value from its image for each prime and point; `None` if any image is undefined.
    fn build(constant: bool, f: impl Fn(usize, usize, u64) -> Option<E>) -> Option<Value> {
        let mut at = [[E::ZERO; POINTS]; 2];
        for (k, images) in at.iter_mut().enumerate() {
            images[0] = f(k, 0, PRIMES[k])?;
            for j in 1..POINTS {
                images[j] = if constant { images[0] } else { f(k, j, PRIMES[k])? };
            }
        }
        Some(Value { at, real: [Real::UNKNOWN; POINTS], constant, exact: None, doubtful: false, bars: 1, above: false })
    }

    /// Marks the value as constant if it is the same at all points (x − x).
    /// Exceptions: a value with |·| may be constant only at the sample points, and √(x²)/x has one image but two signs.
    fn settled(mut self) -> Value {
        let same = |images: &[E; POINTS]| images.iter().all(|e| *e == images[0]);
        let signs = |sign| self.real.iter().any(|r| r.sign() == Some(sign));
        if !self.constant && self.bars == 1 && self.at.iter().all(same) && !(self.doubtful && signs(1) && signs(-1)) {
            self.constant = true;
            let best = self.real.into_iter().filter(|r| r.is_known()).min_by(|a, b| a.err.total_cmp(&b.err));
            self.real = [best.unwrap_or(self.real[0]); POINTS];
        }
        self
    }

    fn with_real(mut self, real: impl Fn(usize) -> Real) -> Value {
        if self.constant {
            self.real = [real(0); POINTS];
        } else {
            (0..POINTS).for_each(|j| self.real[j] = real(j));
        }
        self
    }

    pub fn int(n: i64) -> Value {
        let mut v = Value {
            at: [[E::int(n, PRIMES[0]); POINTS], [E::int(n, PRIMES[1]); POINTS]],
            real: [Real::rounded(n as f64); POINTS],
            constant: true,
            exact: Ratio::int(n).map(Quad::rational),
            doubtful: false,
            bars: 1,
            above: false,
        };
        if n.unsigned_abs() < 1 << 52 {
            v.real = [Real::exact(n as f64); POINTS];
        }
        v
    }

    pub fn ratio(n: i64, d: i64) -> Option<Value> {
        if d == 1 { Some(Value::int(n)) } else { Value::int(n).mul(&Value::int(d).inv()?).into() }
    }

    /// An independent unknown identified by `tag` and `name`.
    /// It is a pseudo-random base raised to `power`, so that its roots can be taken.
    fn atom(tag: &str, name: &str, constant: bool, power: u64) -> Value {
        let mut h = blake3::Hasher::new_derive_key("quorum 2026 answer atom v2");
        h.update(&(tag.len() as u64).to_le_bytes());
        h.update(tag.as_bytes());
        h.update(name.as_bytes());
        let mut bytes = [0; 16 * POINTS];
        h.finalize_xof().fill(&mut bytes);
        let image = |k: usize, j: usize, p: u64| {
            let at = 8 * (k * POINTS + if constant { 0 } else { j });
            let word = bytes[at..at + 8].iter().fold(0u64, |n, b| (n << 8) | u64::from(*b));
            Some(E::real(field::pow(word % p, power, p)))
        };
        Value::build(constant, image).unwrap_or_else(|| Value::int(0))
    }

    pub fn add(&self, o: &Value) -> Value {
        let mut out = self.zip(o, E::add, Real::add);
        out.exact = self.exact.zip(o.exact).and_then(|(a, b)| a.add(b));
        out
    }

    pub fn sub(&self, o: &Value) -> Value {
        self.add(&o.neg())
    }

    pub fn mul(&self, o: &Value) -> Value {
        if [self, o].iter().any(|v| v.constant && v.is_zero()) {
            return Value::int(0);
        }
        let mut out = self.zip(o, E::mul, Real::mul);
        out.exact = self.exact.zip(o.exact).and_then(|(a, b)| a.mul(b));
        out
    }

    fn zip(&self, o: &Value, f: impl Fn(E, E, u64) -> E, g: impl Fn(Real, Real) -> Real) -> Value {
        let mut out = *self;
        out.doubtful |= o.doubtful;
        out.bars = field::mul(out.bars, o.bars, PRIMES[0]);
        // Holds for both sums and products.
        out.above = self.is_positive() && o.is_positive();
        out.constant &= o.constant;
        let points = if out.constant { 1 } else { POINTS };
        for (k, p) in PRIMES.into_iter().enumerate() {
            for j in 0..points {
                out.at[k][j] = f(self.at[k][j], o.at[k][j], p);
            }
        }
        (0..points).for_each(|j| out.real[j] = g(self.real[j], o.real[j]));
        if out.constant {
            out.at = out.at.map(|images| [images[0]; POINTS]);
            out.real = [out.real[0]; POINTS];
            return out;
        }
        out.settled()
    }

    pub fn neg(&self) -> Value {
        let mut out = Value { above: false, ..*self };
        for (k, p) in PRIMES.into_iter().enumerate() {
            out.at[k] = out.at[k].map(|e| e.neg(p));
        }
        out.real = out.real.map(Real::neg);
        out.exact = out.exact.map(Quad::neg);
        out
    }

    /// Negates the value at the sample points that `at` selects.
    fn turned(&self, at: impl Fn(usize) -> bool) -> Value {
        if self.constant {
            return if at(0) { self.neg() } else { *self };
        }
        let mut out = Value { above: false, ..*self };
        let opposite = self.neg();
        for j in (0..POINTS).filter(|j| at(*j)) {
            (0..PRIMES.len()).for_each(|k| out.at[k][j] = opposite.at[k][j]);
            out.real[j] = opposite.real[j];
        }
        out
    }

    /// The reciprocal; `None` if the value is zero at any sample point.
    pub fn inv(&self) -> Option<Value> {
        let v = Value::build(self.constant, |k, j, p| self.at[k][j].inv(p))?;
        let mut v = v.with_real(|j| self.real[j].inv());
        v.doubtful = self.doubtful;
        v.bars = self.bars;
        v.above = self.above;
        v.exact = self.exact.and_then(Quad::inv);
        Some(v.settled())
    }

    /// Integer power; `None` for 0 to a power that is not positive.
    pub fn powi(&self, n: i64) -> Option<Value> {
        if n <= 0 && self.is_zero() {
            return None;
        }
        let base = if n < 0 { self.inv()? } else { *self };
        let v = Value::build(self.constant, |k, j, p| Some(base.at[k][j].pow(n.unsigned_abs(), p)))?;
        let mut v = v.with_real(|j| self.real[j].powi(n));
        let square = n % 2 == 0 && self.real.iter().any(|r| r.is_known());
        v.doubtful = self.doubtful;
        v.bars = self.bars;
        v.above = self.above || square;
        if n.unsigned_abs() <= 64 {
            let one = Ratio::int(1).map(Quad::rational);
            v.exact = (0..n.unsigned_abs()).fold(one, |product, _| product?.mul(base.exact?));
        }
        Some(v.settled())
    }

    /// Whether the value is independent of all variables.
    pub fn is_constant(&self) -> bool {
        self.constant
    }

    pub fn is_zero(&self) -> bool {
        self.at.iter().flatten().all(|e| e.is_zero()) && !self.real.iter().any(|r| r.sign().is_some())
    }

    /// Whether the values are equal. Compares images, and also estimates if either contains a root of unknown sign.
    pub fn same(&self, o: &Value) -> bool {
        let sure = !self.doubtful && !o.doubtful;
        let near = || self.real.iter().zip(&o.real).all(|(a, b)| a.cell().is_some() && a.cell() == b.cell());
        self.at == o.at && self.bars == o.bars && (sure || near())
    }

    /// Records |v| in `bars`, as the squared ratio of v at two points.
    /// This is equal for |xy| and |x||y|, and for |2x−2| and 2|x−1|.
    fn barred(self, v: &Value) -> Value {
        let p = PRIMES[0];
        let quotient = v.at[0][0].inv(p).map_or(E::real(2), |inverse| v.at[0][1].mul(inverse, p));
        Value { bars: field::mul(self.bars, quotient.mul(quotient, p).re, p), ..self }
    }

    /// Returns the coefficient if this value is a rational multiple of `letter`.
    fn over_letter(&self, letter: &Value) -> Option<Value> {
        let p = PRIMES[0];
        let a = &self.at[0];
        let b = &letter.at[0];
        // Cross-multiplying rejects most values without a division.
        if self.bars != 1 || a[0].mul(b[1], p) != a[1].mul(b[0], p) {
            return None;
        }
        let factor = self.mul(&letter.inv()?);
        factor.rational().map(|_| factor)
    }

    /// Whether the value is known to be a positive constant, or non-negative for all values of the variables.
    pub fn is_positive(&self) -> bool {
        if self.constant { self.real[0].sign() == Some(1) } else { self.above }
    }

    /// Marks the value as non-negative everywhere.
    fn never_negative(self) -> Value {
        Value { above: true, ..self }
    }

    /// Numerator and denominator, if it is a rational with both below 2³⁰.
    pub fn rational(&self) -> Option<(i64, i64)> {
        const SMALL: i64 = 1 << 30;
        if !self.constant {
            return None;
        }
        if let Some(exact) = self.exact {
            return (exact.b.is_zero() && exact.a.n.abs() < SMALL && exact.a.d < SMALL)
                .then_some((exact.a.n, exact.a.d));
        }
        if self.at.iter().any(|images| images[0].im != 0) {
            return None;
        }
        let r = rational(self.at[0][0].re, PRIMES[0])?;
        let estimate = self.real[0];
        let near = !estimate.is_known() || {
            let v = r.0 as f64 / r.1 as f64;
            (estimate.v - v).abs() <= estimate.err * 2.0 + v.abs() * 1e-12
        };
        (near && Some(r) == rational(self.at[1][0].re, PRIMES[1])).then_some(r)
    }

    /// The value as an integer below 2³⁰.
    pub fn integer(&self) -> Option<i64> {
        self.rational().filter(|(_, d)| *d == 1).map(|(n, _)| n)
    }

    /// The canonical key: `3/2` for small rationals, otherwise a digest of images and estimates.
    /// `None` if the images are ambiguous and there is no usable estimate.
    pub fn key(&self) -> Option<String> {
        if let Some((n, d)) = self.rational() {
            return Some(if d == 1 { n.to_string() } else { format!("{n}/{d}") });
        }
        if self.constant && self.at.iter().all(|images| images[0] == E { re: 0, im: 1 }) {
            return Some("i".into());
        }
        let points = if self.constant { 1 } else { POINTS };
        let cells: Vec<Option<i64>> = self.real[..points].iter().map(|r| r.cell()).collect();
        if self.doubtful && cells.iter().all(Option::is_none) {
            return None;
        }
        let mark = if self.bars == 1 { "#".to_owned() } else { format!("|{:x}|", self.bars) };
        Some(format!("{mark}{}", digest(self.at.iter().flat_map(|images| &images[..points]), &cells)))
    }
}

/// 128 bits of a hash of field elements and cells, in hex.
pub(super) fn digest<'a>(elements: impl IntoIterator<Item = &'a E>, cells: &[Option<i64>]) -> String {
    let mut h = blake3::Hasher::new();
    for e in elements {
        h.update(&e.re.to_le_bytes());
        h.update(&e.im.to_le_bytes());
    }
    for cell in cells {
        h.update(&cell.unwrap_or(i64::MIN).to_le_bytes());
    }
    h.finalize().to_hex()[..32].to_owned()
}
