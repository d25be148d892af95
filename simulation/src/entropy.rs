//! Chance, made to repeat.

use quorum_core::seed::Stream;
use std::ops::Range;
use std::time::Duration;

/// Overrides the C library's `getrandom`, which the standard library supports. It determines the order of hash maps and
/// of tokio's `select!` and wake-ups. tokio also has process-wide counters, so each seed runs in its own process.
///
/// # Safety
/// `buffer` must be valid for writing `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    // SAFETY: the caller's promise.
    unsafe { buffer.write_bytes(0x5a, length) };
    length as isize
}

/// Numbers by seed.
pub struct Dice {
    stream: Stream,
    thrown: u64,
}

impl Dice {
    pub fn new(name: &str, seed: u64) -> Self {
        Self { stream: Stream::named(name, &[seed]), thrown: 0 }
    }

    pub fn within(&mut self, range: Range<u64>) -> u64 {
        self.thrown += 1;
        range.start + self.stream.below(range.end - range.start, self.thrown)
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.within(0..n) == 0
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.within(0..all.len() as u64) as usize]
    }

    pub fn millis(&mut self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.within(range))
    }
}
