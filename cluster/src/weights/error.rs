//! Errors in the content of received weights. Transport errors are `member::ClientError`.

use super::delta::DeltaError;

/// Why the received bytes are not the expected weights.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ContentError {
    #[error("it has {total} bytes but this model has {wanted}; does the coordinator use the same model?")]
    Size { total: u64, wanted: u64 },
    #[error("{have} of {wanted} values came")]
    Incomplete { have: usize, wanted: usize },
    #[error("{what} has SHA-256 {found}, the coordinator states {stated}")]
    Digest { what: &'static str, found: String, stated: String },
    /// A delta whose base this process does not hold.
    #[error("it starts from other weights than are held here")]
    OtherBase,
    #[error(transparent)]
    Delta(#[from] DeltaError),
    /// The error message of a sink that rejected the bytes.
    #[error("{0}")]
    Refused(String),
}
