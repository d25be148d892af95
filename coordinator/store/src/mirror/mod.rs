//! Mirrors a run to S3 (`run.mirror = "s3://bucket/prefix"`). After a checkpoint commits, uploads its files, a
//! consistent copy of the ledger, the configuration, the evaluations and the review's decisions, then a manifest, which
//! is never overwritten. A copy without a manifest is ignored, so a torn upload is never used. A failed upload is a
//! warning, and the next checkpoint tries again.
//!
//! Keys below the prefix: `epochs/EEEEEEEEEE` (who may write: the newest), `snapshots/SSSSSSSSSS-EEEEEEEEEE/…` and
//! `snapshots/SSSSSSSSSS-EEEEEEEEEE.json` (S = steps, E = epoch). The network part is behind the cargo feature `s3`.
//!
//! Once a check finds the beginning of drift, each upload also has the checkpoint from before it. Only one coordinator
//! can use a prefix, so restoring a run stops the original at its next upload.

mod bucket;
#[cfg(feature = "s3")]
mod claim;
mod error;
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

pub use bucket::Bucket;
pub use error::MirrorError;
#[cfg(feature = "s3")]
pub use restore::restore;
#[cfg(feature = "s3")]
pub use upload::Mirror;

/// The longest that one copy may take. A stalled one fails much sooner, because each request has its own deadline.
pub const LONGEST_COPY: std::time::Duration = std::time::Duration::from_secs(24 * 3600);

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
