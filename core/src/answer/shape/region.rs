//! Solution sets on the real line. Intervals, inequalities in one unknown, and their unions and intersections share one
//! representation. `x > 3` is `(3,∞)`, `(1,3) ∪ (2,4)` is `(1,4)`.

use super::set;
use std::cmp::Ordering;

/// An endpoint of an interval.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::answer) enum End {
    MinusInfinity,
    Finite { key: String, at: f64 },
    PlusInfinity,
}

impl End {
    /// Orders two endpoints; `None` if their estimates are too close to decide.
    fn compare(&self, o: &End) -> Option<Ordering> {
        match (self, o) {
            (End::Finite { key: a, .. }, End::Finite { key: b, .. }) if a == b => Some(Ordering::Equal),
            (End::Finite { at: a, .. }, End::Finite { at: b, .. }) => {
                let apart = (a - b).abs() > 1e-9 * (a.abs() + b.abs());
                a.partial_cmp(b).filter(|_| apart)
            }
            _ => Some(self.rank().cmp(&o.rank())),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            End::MinusInfinity => 0,
            End::Finite { .. } => 1,
            End::PlusInfinity => 2,
        }
    }

    fn key(&self) -> &str {
        match self {
            End::MinusInfinity => "-inf",
            End::Finite { key, .. } => key,
            End::PlusInfinity => "inf",
        }
    }
}

/// An interval. A closed interval with equal endpoints is a single number.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::answer) struct Piece {
    pub low: End,
    pub low_in: bool,
    pub high: End,
    pub high_in: bool,
}

impl Piece {
    pub fn all() -> Piece {
        Piece { low: End::MinusInfinity, low_in: false, high: End::PlusInfinity, high_in: false }
    }

    pub fn is_empty(&self) -> Option<bool> {
        Some(match self.low.compare(&self.high)? {
            Ordering::Less => false,
            Ordering::Equal => !(self.low_in && self.high_in),
            Ordering::Greater => true,
        })
    }
}

/// A set of numbers, and the variable that it constrains.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::answer) struct Region {
    pub pieces: Vec<Piece>,
    pub name: Option<String>,
}

/// Maximum number of intervals in a union or intersection.
const MAX_PIECES: usize = 40;

impl Region {
    /// The key of the interval, set of points or union; `None` if the endpoints cannot be ordered.
    pub fn key(&self) -> Option<String> {
        let pieces = joined(self.pieces.clone())?;
        let points = pieces.iter().all(|p| p.low == p.high);
        let key = if pieces.is_empty() {
            "{}".to_owned()
        } else if points {
            set(pieces.iter().map(|p| p.low.key().to_owned()).collect(), true)
        } else {
            let one = |p: &Piece| match p.low == p.high {
                true => p.low.key().to_owned(),
                false => {
                    let open = if p.low_in { '[' } else { '(' };
                    let close = if p.high_in { ']' } else { ')' };
                    format!("{open}{};{}{close}", p.low.key(), p.high.key())
                }
            };
            pieces.iter().map(one).collect::<Vec<_>>().join("∪")
        };
        Some(match self.name.as_deref() {
            // A condition on y or z describes a half-plane rather than a set of numbers, so the name is part of the
            // key.
            Some(name @ ("y" | "z")) => format!("{name}:{key}"),
            _ => key,
        })
    }

    fn with_same_name(self, o: &Region) -> Option<Region> {
        match (&self.name, &o.name) {
            (Some(a), Some(b)) if a != b => None,
            (None, Some(b)) => Some(Region { name: Some(b.clone()), ..self }),
            _ => Some(self),
        }
    }

    pub fn or(self, o: Region) -> Option<Region> {
        let mut out = self.with_same_name(&o)?;
        out.pieces.extend(o.pieces);
        (out.pieces.len() <= MAX_PIECES).then_some(out)
    }

    pub fn and(self, o: Region) -> Option<Region> {
        let out = self.with_same_name(&o)?;
        if out.pieces.len() * o.pieces.len() > MAX_PIECES {
            return None;
        }
        let mut pieces = Vec::new();
        for a in &out.pieces {
            for b in &o.pieces {
                let both = meet(a, b)?;
                if !both.is_empty()? {
                    pieces.push(both);
                }
            }
        }
        Some(Region { pieces, ..out })
    }

    /// The complement on the real line.
    pub fn complement(self) -> Option<Region> {
        let mut out = Region { pieces: vec![Piece::all()], name: self.name };
        for p in joined(self.pieces)? {
            let before = Piece { high: p.low, high_in: !p.low_in, ..Piece::all() };
            let after = Piece { low: p.high, low_in: !p.high_in, ..Piece::all() };
            let outside = Region { pieces: vec![before, after], name: None };
            out = out.and(outside)?;
        }
        Some(out)
    }
}

fn meet(a: &Piece, b: &Piece) -> Option<Piece> {
    let (low, low_in) = match a.low.compare(&b.low)? {
        Ordering::Less => (&b.low, b.low_in),
        Ordering::Greater => (&a.low, a.low_in),
        Ordering::Equal => (&a.low, a.low_in && b.low_in),
    };
    let (high, high_in) = match a.high.compare(&b.high)? {
        Ordering::Less => (&a.high, a.high_in),
        Ordering::Greater => (&b.high, b.high_in),
        Ordering::Equal => (&a.high, a.high_in && b.high_in),
    };
    Some(Piece { low: low.clone(), low_in, high: high.clone(), high_in })
}

/// Sorts the intervals, drops empty ones and merges those that touch or overlap.
fn joined(mut pieces: Vec<Piece>) -> Option<Vec<Piece>> {
    let mut sorted: Vec<Piece> = Vec::with_capacity(pieces.len());
    for p in pieces.drain(..) {
        if p.is_empty()? {
            continue;
        }
        let mut at = sorted.len();
        while at > 0 {
            let before = match p.low.compare(&sorted[at - 1].low)? {
                Ordering::Less => true,
                Ordering::Equal => p.low_in && !sorted[at - 1].low_in,
                Ordering::Greater => false,
            };
            if !before {
                break;
            }
            at -= 1;
        }
        sorted.insert(at, p);
    }
    let mut out: Vec<Piece> = Vec::with_capacity(sorted.len());
    for p in sorted {
        let Some(last) = out.last_mut() else {
            out.push(p);
            continue;
        };
        let touches = match p.low.compare(&last.high)? {
            Ordering::Less => true,
            Ordering::Equal => p.low_in || last.high_in,
            Ordering::Greater => false,
        };
        if !touches {
            out.push(p);
            continue;
        }
        match p.high.compare(&last.high)? {
            Ordering::Greater => {
                last.high = p.high;
                last.high_in = p.high_in;
            }
            Ordering::Equal => last.high_in |= p.high_in,
            Ordering::Less => {}
        }
    }
    Some(out)
}
