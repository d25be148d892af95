//! Random tokens that give access to a cluster or a page.

use anyhow::{Context, ensure};
use std::fs;

/// Bytes of randomness in a token.
pub(crate) const TOKEN_BYTES: usize = 32;

/// Returns a random token from `/dev/urandom`, in hex.
pub(crate) fn generate_token() -> anyhow::Result<String> {
    let mut bytes = [0u8; TOKEN_BYTES];
    let mut random = fs::File::open("/dev/urandom").context("/dev/urandom")?;
    std::io::Read::read_exact(&mut random, &mut bytes).context("/dev/urandom")?;
    ensure!(bytes.iter().any(|b| *b != 0), "/dev/urandom gives zeros only");
    Ok(bytes.iter().map(|b| format!("{b:02x}")).collect())
}
