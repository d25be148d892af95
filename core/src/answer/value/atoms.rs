//! Atoms, which are opaque values identified only by name: π, e and variables.

use super::{POINTS, Real, Value};

pub(super) fn pi() -> Value {
    Value::atom("constant", "pi", true, 24).with_real(|_| Real::rounded(std::f64::consts::PI))
}

pub(super) fn euler() -> Value {
    Value::atom("constant", "e", true, 24).with_real(|_| Real::rounded(std::f64::consts::E))
}

/// The letter to the power n/24.
pub(super) fn letter(name: &str, n: u64) -> Value {
    let unit = Value::atom("variable", name, false, n);
    let estimates = points(name);
    if n == 24 {
        return unit.with_real(|j| estimates[j]);
    }
    let e = Real::rounded(n as f64 / 24.0);
    unit.with_real(|j| estimates[j].powf(e))
}

/// A variable's sample values, in general position: positive at the first point, negative at the second, and at the
/// others such that any two of x, y, z take every pair of signs. So no product, root or |·| has the same sign at all
/// points by chance. Lengths are positive at every point, and vary between larger and smaller than the other variables.
pub(super) fn points(name: &str) -> [Real; POINTS] {
    const POSITIVE: [[usize; 2]; 6] = [[2, 3], [4, 5], [2, 5], [3, 4], [2, 4], [3, 5]];
    let hash = blake3::hash(name.as_bytes());
    let part = |i: usize| (f64::from(hash.as_bytes()[2 * i]) * 256.0 + f64::from(hash.as_bytes()[2 * i + 1])) / 65536.0;
    // Three magnitudes: above 1, below 1, and far above 1.
    // The last is the only positive range in which the sine is negative.
    let size = |kind: usize, part: f64| match kind {
        0 => 1.05 + part,
        1 => 0.07 + 0.85 * part,
        _ => std::f64::consts::TAU * (3.0 + (part * 1024.0) % 16.0).floor() + 3.3 + 2.8 * part,
    };
    let kind = name.bytes().map(usize::from).sum::<usize>();
    let mut seen = [0; 2];
    std::array::from_fn(|j| {
        if is_length(name) {
            return Real::exact(size((j + kind) % 3, part(j)));
        }
        let positive = j == 0 || POSITIVE[kind % POSITIVE.len()].contains(&j);
        let nth = &mut seen[usize::from(positive)];
        let size = size(*nth, part(j));
        *nth += 1;
        Real::exact(if positive { size } else { -size })
    })
}

/// Letters that usually are lengths or other positive quantities: √(a²) is a, while √(x²) is |x|.
pub(super) fn is_length(name: &str) -> bool {
    matches!(name.chars().next(), Some('a'..='d' | 'h' | 'l' | 'r' | 's' | 'p' | 'q' | 'R' | 'S' | 'L'))
}
