//! Seeded mutations of valid inputs, the same on every machine.

use crate::fuzz::DICTIONARY;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// Regression inputs, in one folder per target.
const FOUND: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/fuzz");
/// Number of mutated inputs per target.
const CASES: u32 = 192;
/// Time limit for one input of a few kilobytes; generous, because a loaded machine is slow.
const SLOW: Duration = Duration::from_secs(20);

/// One mutation. Positions are fractions of the length, in units of 2^-32.
#[derive(Debug, Clone)]
enum Edit {
    Bit(u32, u8),
    Byte(u32, u8),
    Word(u32, usize),
    Cut(u32),
    Drop(u32, usize),
    Twice(u32, usize),
}

fn edit() -> impl Strategy<Value = Edit> {
    let at = any::<u32>();
    let length = 1usize..40;
    prop_oneof![
        4 => (at, 0u8..8).prop_map(|(at, bit)| Edit::Bit(at, bit)),
        4 => (at, any::<u8>()).prop_map(|(at, byte)| Edit::Byte(at, byte)),
        6 => (at, 0..DICTIONARY.len()).prop_map(|(at, word)| Edit::Word(at, word)),
        1 => at.prop_map(Edit::Cut),
        3 => (at, length.clone()).prop_map(|(at, n)| Edit::Drop(at, n)),
        3 => (at, length).prop_map(|(at, n)| Edit::Twice(at, n)),
    ]
}

fn edited(whole: &[u8], edits: &[Edit]) -> Vec<u8> {
    let mut bytes = whole.to_vec();
    for edit in edits {
        let offset = |at: &u32| ((u64::from(*at) * bytes.len() as u64) >> 32) as usize;
        let range = |at: &u32, n: &usize| offset(at)..(offset(at) + n).min(bytes.len());
        match edit {
            Edit::Bit(at, bit) => {
                let at = offset(at);
                bytes.get_mut(at).into_iter().for_each(|b| *b ^= 1 << bit);
            }
            Edit::Byte(at, byte) => {
                let at = offset(at);
                bytes.get_mut(at).into_iter().for_each(|b| *b = *byte);
            }
            Edit::Word(at, word) => {
                let at = offset(at);
                bytes.splice(at..at, DICTIONARY[*word].iter().copied());
            }
            Edit::Cut(at) => bytes.truncate(offset(at)),
            Edit::Drop(at, n) => drop(bytes.drain(range(at, n))),
            Edit::Twice(at, n) => {
                let part = range(at, n);
                let again = bytes[part.clone()].to_vec();
                bytes.splice(part.end..part.end, again);
            }
        }
    }
    bytes
}

/// Runs `read` on the target's regression inputs, then on the valid inputs `whole`, unchanged and with up to seven
/// mutations each.
///
/// # Panics
/// The reader panicked or took too long. The message shows the smallest mutation found that causes it.
pub fn survives(target: &str, whole: &[Vec<u8>], read: impl Fn(&[u8])) {
    let read = |input: &[u8]| {
        let began = Instant::now();
        read(input);
        assert!(began.elapsed() < SLOW, "it took {:?}", began.elapsed());
    };
    for found in fs::read_dir(Path::new(FOUND).join(target)).into_iter().flatten().flatten() {
        println!("{}", found.path().display());
        read(&fs::read(found.path()).unwrap());
    }
    whole.iter().for_each(|input| read(input));
    let config = Config { cases: CASES, failure_persistence: None, max_shrink_iters: 500, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let damage = (0..whole.len(), prop::collection::vec(edit(), 1..8));
    let tried = runner.run(&damage, |(which, edits)| {
        read(&edited(&whole[which], &edits));
        Ok(())
    });
    if let Err(found) = tried {
        panic!("{target}: {found}");
    }
}

#[test]
fn every_case_reaches_the_reader() {
    let read = Cell::new(0);
    survives("counted", &[b"whole".to_vec()], |_| read.set(read.get() + 1));
    assert_eq!(read.get(), 1 + CASES);
}
