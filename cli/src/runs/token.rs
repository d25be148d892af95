//! Random tokens that give access to a cluster or a page.

/// Bytes of randomness in a token.
pub(crate) const TOKEN_BYTES: usize = 32;

/// Returns a random token, in hex.
pub(crate) fn generate_token() -> anyhow::Result<String> {
    quorum_coordinator::authority::generate_hex(TOKEN_BYTES)
}
