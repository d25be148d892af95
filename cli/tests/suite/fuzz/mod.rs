//! Input from users, members and browsers may be rejected, but must neither crash a process nor take long.
//!
//! A target is a call of `survives` with a name, valid inputs and their reader. In normal test runs it reads seeded
//! mutations and all regression inputs (`damage`); `tests/fuzz.sh` searches for new failures, guided by coverage
//! (`guided`).

mod calls;
#[cfg(not(fuzzing))]
mod damage;
mod files;
#[allow(dead_code, reason = "the model's tests use the rest")]
#[path = "../../../../model/tests/suite/gguf/builder.rs"]
mod gguf;
#[cfg(fuzzing)]
mod guided;
mod ports;

#[cfg(not(fuzzing))]
use damage::survives;
#[cfg(fuzzing)]
use guided::survives;

/// The fuzzing dictionary: tokens most likely to break numbers, lengths and structure.
const DICTIONARY: [&[u8]; 19] = [
    b"\0",
    b"-1",
    b"0",
    b"1e999",
    b"18446744073709551616",
    b"18446744073709551615",
    b"4294967295",
    b"{",
    b"}",
    b"[",
    b"]",
    b"\"",
    b"null",
    b"\\u0000",
    b"{{",
    b"%}",
    b"\xff\xff\xff\xff",
    b"\xff\xff\xff\xff\xff\xff\xff\x7f",
    b"\n",
];

fn bytes(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
