//! Runs targets under libFuzzer, one per process. `tests/fuzz.sh` sets the environment variables.

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

/// Variants of a text that each set one of its first numbers to an extreme value, which single-byte mutations rarely
/// reach.
fn extremes(input: &[u8]) -> Vec<Vec<u8>> {
    let parts: Vec<&[u8]> = input.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).collect();
    let numbers = (0..parts.len()).filter(|at| parts[*at][0].is_ascii_digit() && str::from_utf8(input).is_ok());
    let with = |at: usize, n: u64| [parts[..at].concat(), n.to_string().into(), parts[at + 1..].concat()].concat();
    numbers.take(150).flat_map(|at| [0, u32::MAX.into(), u64::MAX >> 1, u64::MAX].map(|n| with(at, n))).collect()
}

/// Fuzzes the target until the process ends if `FUZZ_TARGET` names it.
/// If that is unset, writes its corpus, a dictionary and its test's name to `FUZZ_DIR`.
pub fn survives(target: &str, whole: &[Vec<u8>], read: impl Fn(&[u8])) {
    let Ok(selected) = env::var("FUZZ_TARGET") else {
        let dir = Path::new(&env::var("FUZZ_DIR").unwrap()).join(target);
        fs::create_dir_all(dir.join("corpus")).unwrap();
        fs::write(dir.join("test"), std::thread::current().name().unwrap()).unwrap();
        let quoted = |word: &[u8]| format!("\"{}\"\n", word.iter().map(|b| format!("\\x{b:02x}")).collect::<String>());
        fs::write(dir.join("words"), crate::fuzz::DICTIONARY.map(quoted).concat()).unwrap();
        for (i, input) in whole.iter().cloned().chain(whole.iter().flat_map(|input| extremes(input))).enumerate() {
            fs::write(dir.join(format!("corpus/whole-{i}")), input).unwrap();
        }
        return;
    };
    if selected == target {
        let read = AssertUnwindSafe(read);
        let read = &read;
        // By default bolero truncates inputs to 4 kB.
        bolero::check!()
            .with_max_len(usize::MAX)
            .with_shrink_time(Duration::ZERO)
            .for_each(move |input: &[u8]| read(input));
    }
}
