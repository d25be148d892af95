//! Mirrors a run to S3 (`run.mirror = "s3://bucket/prefix"`). After a checkpoint commits, uploads its files, a consistent
//! copy of the ledger, the configuration and the evaluations, then a manifest, which is never overwritten. A copy without a
//! manifest is ignored, so a torn upload is never used. A failed upload is a warning, and the next checkpoint tries again.
//!
//! Keys below the prefix: `epochs/EEEEEEEEEE` (who may write: the newest), `snapshots/SSSSSSSSSS-EEEEEEEEEE/…` and `snapshots/SSSSSSSSSS-EEEEEEEEEE.json`
//! (S = steps, E = epoch). The network part is behind the cargo feature `s3`.

mod bucket;
#[cfg(feature = "s3")]
mod claim;
#[cfg(feature = "s3")]
mod manifest;
#[cfg(feature = "s3")]
mod restore;
#[cfg(feature = "s3")]
mod store;
#[cfg(all(test, feature = "s3"))]
mod tests;
#[cfg(feature = "s3")]
mod upload;

pub use crate::deprecated::mirror::*;
#[cfg(feature = "s3")]
pub use restore::restore;
#[cfg(feature = "s3")]
pub use upload::Mirror;

pub use bucket::Bucket;

/// The longest that one copy may take. A stalled one fails much sooner, because each request has its own deadline.
pub const LONGEST_COPY: std::time::Duration = std::time::Duration::from_secs(24 * 3600);

/// Why the mirror cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MirrorError {
    #[error("`{0}` is not a valid mirror location; give s3://BUCKET/PREFIX")]
    Address(String),
    #[error(
        "this coordinator was built without S3: build it with `cargo build --release --features quorum-coordinator/s3`"
    )]
    NotBuilt,
    #[error(
        "{place}: {action}: {reason}; are AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, for another server, AWS_ENDPOINT_URL set?"
    )]
    Store { place: Bucket, action: String, reason: String },
    #[error(
        "{place}: another coordinator writes there under epoch {theirs}, this one has epoch {own}: stop one of them; then run coordinator resume {place} --run-dir DIR"
    )]
    Fenced { place: Bucket, own: u64, theirs: u64 },
    #[error("{place} holds run {theirs}, this is run {own}: choose another run.mirror, or remove what is there")]
    Foreign { place: Bucket, own: String, theirs: String },
    #[error("{place} holds no complete copy of a run{passed_over}")]
    Nothing { place: Bucket, passed_over: String },
    #[error("{path}: {reason}")]
    Local { path: String, reason: String },
}

/// Parses `run.mirror`. `None` if it is empty.
///
/// # Errors
/// The location is invalid, or this build lacks S3 support.
pub fn configured_bucket(text: &str) -> Result<Option<Bucket>, MirrorError> {
    match text {
        "" => Ok(None),
        _ if cfg!(not(feature = "s3")) => Err(MirrorError::NotBuilt),
        _ => Bucket::parse(text).map(Some),
    }
}

/// Uninhabited without the `s3` feature. The error from `start` explains how to enable it.
#[cfg(not(feature = "s3"))]
#[derive(Debug, Clone)]
pub enum Mirror {}

#[cfg(not(feature = "s3"))]
impl Mirror {
    /// Always refuses.
    ///
    /// # Errors
    /// `NotBuilt`.
    pub async fn start(_: Bucket, _: &crate::rundir::RunDir, _: &str, _: u64, _: u32) -> Result<Self, MirrorError> {
        Err(MirrorError::NotBuilt)
    }

    /// Never called: there is no value.
    pub fn offer(&self, _: &crate::ledger::CheckpointRow) {
        match *self {}
    }

    /// Never called: there is no value.
    pub async fn fenced(&self) -> String {
        match *self {}
    }

    /// Never called: there is no value.
    pub async fn finish(&self, _: std::time::Duration) {
        match *self {}
    }
}

/// Always refuses.
///
/// # Errors
/// `NotBuilt`.
#[cfg(not(feature = "s3"))]
pub async fn restore(_: &Bucket, _: &std::path::Path) -> Result<u64, MirrorError> {
    Err(MirrorError::NotBuilt)
}
