//! Short names for what is cached or stored.

/// Hashes `text` to 16 hexadecimal digits. Run directories and result files store them, so they must not change.
pub(crate) fn digest_text(text: &str) -> String {
    format!("{:.16}", blake3::hash(text.as_bytes()).to_hex())
}

/// [`digest_text`] of the compact JSON of `parts`.
pub(crate) fn digest_json(parts: &serde_json::Value) -> String {
    digest_text(&parts.to_string())
}
