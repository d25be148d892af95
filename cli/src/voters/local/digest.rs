//! Digests that tell whether a voter's stored answers still apply.

/// The digest of plain data, which JSON can always hold.
pub(super) fn digest(value: &impl serde::Serialize) -> String {
    blake3::hash(&serde_json::to_vec(value).unwrap_or_default()).to_hex().to_string()
}
