//! Fuzzes answer comparison: work is bounded by input length, nothing panics, equivalence is symmetric and, apart from
//! units, transitive, and equivalent answers agree to 200 digits wherever both are real. `ANSWERS` sets the number of
//! answers (10,000,000 in the long checks), and `ANSWERS_SEED` sets the seed.

mod hostile;
mod real;

use hostile::hostile;
use quorum_core::answer::{Canonical, Grader, Notation, canonical_counted, canonical_in, equivalent, most_steps};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use real::{Fixed, Tree, agree, whole};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

/// A setting of the test from the environment.
fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |n| n.parse().unwrap_or_else(|_| panic!("{name} is a whole number")))
}

/// Number of answers that a test generates.
fn many() -> u64 {
    setting("ANSWERS", 20_000)
}

fn seed() -> u64 {
    setting("ANSWERS_SEED", 11)
}

fn below(rng: &mut ChaCha8Rng, n: usize) -> usize {
    (rng.next_u64() % n as u64) as usize
}

fn pick<'a>(rng: &mut ChaCha8Rng, list: &[&'a str]) -> &'a str {
    list[below(rng, list.len())]
}

#[test]
fn work_is_bounded_by_length_and_verdicts_are_an_equivalence() {
    let mut rng = ChaCha8Rng::seed_from_u64(seed());
    let mut last = String::from("\\frac{1}{2}");
    let mut window: Vec<(Option<Canonical>, String)> = Vec::new();
    let mut wrong: Vec<String> = Vec::new();
    for _ in 0..many() {
        let answer = hostile(&mut rng, &last);
        let padded = format!(" {answer}\n");
        for notation in [Notation::Common, Notation::Wide] {
            let (key, steps) = canonical_counted(&answer, notation);
            if steps > most_steps(answer.len()) {
                wrong.push(format!("{steps} steps for {answer:?}"));
            }
            if key != canonical_in(&padded, notation) {
                wrong.push(format!("blanks around {answer:?} change its key in the notation {notation:?}"));
            }
            if notation == Notation::Wide {
                window.push((key, answer.clone()));
            }
        }
        if window.len() == 64 {
            equivalence(&mut window);
            window.clear();
        }
        last = answer;
    }
    assert_none(wrong);
}

/// Asserts that there are no failures, listing the shortest first.
fn assert_none(mut wrong: Vec<String>) {
    wrong.sort_by_key(String::len);
    assert!(wrong.is_empty(), "{} failures, among them\n{}", wrong.len(), wrong[..wrong.len().min(40)].join("\n"));
}

#[test]
fn a_bare_number_may_equal_two_answers_whose_units_conflict() {
    assert!(equivalent("1%", "1"));
    assert!(equivalent("1", "1% km/h"));
    assert!(!equivalent("1%", "1% km/h"));
    equivalence(&mut ["1%", "1", "1% km/h", "1.0", "2"].map(|answer| (None, answer.to_owned())));
}

/// Asserts that equivalence is symmetric on five answers, including an equal pair if there is one, and transitive
/// unless units conflict.
fn equivalence(answers: &mut [(Option<Canonical>, String)]) {
    answers.sort();
    let equal = answers.windows(2).position(|pair| pair[0].0.is_some() && pair[0].0 == pair[1].0);
    let start = equal.unwrap_or(0).min(answers.len() - 5);
    let some: Vec<&String> = answers[start..start + 5].iter().map(|(_, answer)| answer).collect();
    let same: Vec<Vec<bool>> = some.iter().map(|a| some.iter().map(|b| equivalent(a, b)).collect()).collect();
    let unit = |i: usize| Grader::from(Notation::default()).read(some[i]).map_or(String::new(), |answer| answer.unit);
    let has_other_unit = |i: usize, than: usize| !unit(i).is_empty() && unit(i) != unit(than);
    for (i, row) in same.iter().enumerate() {
        for (j, ij) in row.iter().enumerate() {
            assert_eq!(*ij, same[j][i], "{:?} and {:?}", some[i], some[j]);
            for k in 0..some.len() {
                let holds = !(*ij && same[j][k]) || same[i][k] || [i, k].iter().all(|&end| has_other_unit(end, j));
                assert!(holds, "{:?}, {:?}, {:?}", some[i], some[j], some[k]);
            }
        }
    }
}

/// A random expression of `size` nodes.
fn tree(rng: &mut ChaCha8Rng, size: usize) -> Tree {
    if size <= 1 {
        return match below(rng, 9) {
            0..=3 => Tree::Whole(below(rng, 10) as i64),
            4 => Tree::Pi,
            5 | 6 => Tree::Letter('x'),
            7 => Tree::Letter('y'),
            _ => Tree::Letter('a'),
        };
    }
    let left = 1 + below(rng, size - 1);
    let mut part = |n: usize| Box::new(tree(rng, n.max(1)));
    let a = part(left);
    let b = part(size - left);
    match below(rng, 16) {
        0..=2 => Tree::Add(a, b),
        3 | 4 => Tree::Subtract(a, b),
        5..=7 => Tree::Multiply(a, b),
        8 => Tree::Divide(a, b),
        9 => Tree::Power(a, [2, 3, -1, -2][below(rng, 4)]),
        10 => Tree::Root(2, a),
        11 => Tree::Root([2, 3, 4][below(rng, 3)], a),
        12 => Tree::Absolute(a),
        13 => Tree::Exponential([2, 3, 4][below(rng, 3)], a),
        14 => Tree::Logarithm(a),
        _ => [Tree::Sine(a.clone()), Tree::Cosine(a)][below(rng, 2)].clone(),
    }
}

/// Values for the variables: x and y take either sign, and `a` is positive.
fn letters(k: usize) -> BTreeMap<char, Fixed> {
    let r = |n: i64, d: i64| whole(n) / d;
    let values = [
        (r(17, 12), r(5, 7), r(13, 8)),
        (r(-23, 9), r(11, 3), r(3, 11)),
        (r(2, 13), r(-19, 6), r(7, 2)),
        (r(-41, 10), r(-1, 3), r(1, 5)),
    ];
    let (x, y, a) = values[k].clone();
    [('x', x), ('y', y), ('a', a)].into_iter().collect()
}

/// The `n`-th random expression, regenerated on demand rather than stored.
fn nth(n: u64) -> Tree {
    let mut rng = ChaCha8Rng::seed_from_u64((seed() << 40) + n);
    let size = 1 + below(&mut rng, 7);
    tree(&mut rng, size)
}

/// Evaluates expressions to 200 digits, and caches values that are used repeatedly.
struct Judge {
    points: Vec<BTreeMap<char, Fixed>>,
    known: HashMap<u64, Vec<Option<Fixed>>>,
}

impl Judge {
    fn worth(&self, tree: &Tree) -> Vec<Option<Fixed>> {
        self.points.iter().map(|p| tree.value(p)).collect()
    }

    /// The first point where both are real and differ.
    fn difference(&mut self, key: u64, first: &Tree, other: &Tree) -> Option<usize> {
        const KNOWN: usize = 100_000;
        if !self.known.contains_key(&key) && self.known.len() < KNOWN {
            self.known.insert(key, self.worth(first));
        }
        let theirs = self.known.get(&key).cloned().unwrap_or_else(|| self.worth(first));
        let pairs = self.worth(other).into_iter().zip(theirs);
        pairs.into_iter().position(|pair| matches!(pair, (Some(a), Some(b)) if !agree(&a, &b)))
    }
}

#[test]
fn equal_answers_agree_in_200_digits() {
    let mut judge = Judge { points: (0..4).map(letters).collect(), known: HashMap::new() };
    let hash = RandomState::new();
    // The first answer of every key, and the others that were compared with it.
    let mut first: HashMap<u64, u32> = HashMap::new();
    let mut compared: HashSet<u64> = HashSet::new();
    let mut wrong: Vec<String> = Vec::new();
    for n in 0..many() {
        let tree = nth(n);
        let written = tree.written();
        // A text key says nothing about the expression's value.
        let key =
            canonical_in(&written, Notation::Wide).map(|key| key.into_string()).filter(|key| !key.starts_with('t'));
        let Some(key) = key.map(|key| hash.hash_one(key)) else { continue };
        let other = match first.entry(key) {
            Entry::Vacant(free) => {
                free.insert(u32::try_from(n).expect("fewer than 2^32 answers"));
                continue;
            }
            Entry::Occupied(n) => nth(u64::from(*n.get())),
        };
        if other != tree
            && compared.insert(hash.hash_one(&written))
            && let Some(point) = judge.difference(key, &other, &tree)
        {
            wrong.push(format!("{written} and {} differ at point {point}", other.written()));
        }
    }
    println!("{} equal pairs agree, {} keys", compared.len() - wrong.len(), first.len());
    assert_none(wrong);
    assert!(compared.len() > 100, "{}", compared.len());
}
