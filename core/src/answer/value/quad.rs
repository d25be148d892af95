//! Exact numbers a + b√c with small rational a, b and square-free c. Used to denest roots: √(7−4√3) = 2−√3.

use super::field::gcd;

/// A fraction in lowest terms with a positive denominator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::answer) struct Ratio {
    pub n: i64,
    pub d: i64,
}

/// Numerators and denominators stay below this.
const LIMIT: i128 = 1 << 40;

impl Ratio {
    pub const ZERO: Ratio = Ratio { n: 0, d: 1 };

    pub fn int(n: i64) -> Option<Ratio> {
        Ratio::new(i128::from(n), 1)
    }

    pub fn new(n: i128, d: i128) -> Option<Ratio> {
        if d == 0 || n.unsigned_abs() >= 1 << 100 || d.unsigned_abs() >= 1 << 100 {
            return None;
        }
        let mut a = n.unsigned_abs();
        let mut b = d.unsigned_abs();
        while b != 0 {
            (a, b) = if (a | b) >> 64 == 0 { (u128::from(gcd(a as u64, b as u64)), 0) } else { (b, a % b) };
        }
        let g = (a.max(1) as i128) * d.signum();
        let n = n / g;
        let d = d / g;
        (n.abs() < LIMIT && d < LIMIT).then_some(Ratio { n: n as i64, d: d as i64 })
    }

    pub fn add(self, o: Ratio) -> Option<Ratio> {
        let n = i128::from(self.n);
        let d = i128::from(self.d);
        let m = i128::from(o.n);
        let e = i128::from(o.d);
        Ratio::new(n * e + m * d, d * e)
    }

    pub fn mul(self, o: Ratio) -> Option<Ratio> {
        Ratio::new(i128::from(self.n) * i128::from(o.n), i128::from(self.d) * i128::from(o.d))
    }

    pub fn neg(self) -> Ratio {
        Ratio { n: -self.n, d: self.d }
    }

    pub fn inv(self) -> Option<Ratio> {
        Ratio::new(i128::from(self.d), i128::from(self.n))
    }

    pub fn is_zero(self) -> bool {
        self.n == 0
    }

    /// The square root, if it is rational.
    pub fn sqrt(self) -> Option<Ratio> {
        let whole = |n: i64| u64::try_from(n).ok().map(u64::isqrt).filter(|r| r * r == n as u64);
        Some(Ratio { n: whole(self.n)? as i64, d: whole(self.d)? as i64 })
    }
}

/// a + b√c; c is 1 where b is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::answer) struct Quad {
    pub a: Ratio,
    pub b: Ratio,
    pub c: u32,
}

impl Quad {
    pub fn rational(a: Ratio) -> Quad {
        Quad { a, b: Ratio::ZERO, c: 1 }
    }

    fn new(a: Ratio, b: Ratio, c: u32) -> Quad {
        if b.is_zero() { Quad::rational(a) } else { Quad { a, b, c } }
    }

    /// The radicand c that both numbers share; `None` if they have different ones.
    fn common(self, o: Quad) -> Option<u32> {
        if self.b.is_zero() { Some(o.c) } else { (o.b.is_zero() || o.c == self.c).then_some(self.c) }
    }

    pub fn add(self, o: Quad) -> Option<Quad> {
        let c = self.common(o)?;
        Some(Quad::new(self.a.add(o.a)?, self.b.add(o.b)?, c))
    }

    pub fn mul(self, o: Quad) -> Option<Quad> {
        let c = self.common(o)?;
        let square = self.b.mul(o.b)?.mul(Ratio::int(i64::from(c))?)?;
        Some(Quad::new(self.a.mul(o.a)?.add(square)?, self.a.mul(o.b)?.add(self.b.mul(o.a)?)?, c))
    }

    pub fn neg(self) -> Quad {
        Quad { a: self.a.neg(), b: self.b.neg(), c: self.c }
    }

    /// a² − b²c.
    pub fn norm(self) -> Option<Ratio> {
        let square = self.b.mul(self.b)?.mul(Ratio::int(i64::from(self.c))?)?;
        self.a.mul(self.a)?.add(square.neg())
    }

    pub fn inv(self) -> Option<Quad> {
        let scale = self.norm()?.inv()?;
        Some(Quad::new(self.a.mul(scale)?, self.b.neg().mul(scale)?, self.c))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_is_exact_and_refuses_to_overflow() {
        let q = |a, b, c| Quad::new(Ratio::int(a).unwrap(), Ratio::int(b).unwrap(), c);
        assert_eq!(q(2, -1, 3).mul(q(2, -1, 3)), Some(q(7, -4, 3)));
        assert_eq!(q(2, -1, 3).inv(), Some(q(2, 1, 3)));
        assert_eq!(q(1, 1, 2).mul(q(1, 1, 3)), None);
        assert_eq!(q(1 << 39, 1, 3).mul(q(1 << 39, 1, 3)), None);
        assert_eq!(Ratio::new(9, 4).unwrap().sqrt(), Ratio::new(3, 2));
    }
}
