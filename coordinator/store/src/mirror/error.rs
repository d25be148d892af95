//! The errors of a mirror.

use super::bucket::Bucket;

/// Why the mirror cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MirrorError {
    #[error("`{0}` is not a valid mirror location; give s3://BUCKET/PREFIX")]
    Address(String),
    #[error("this coordinator was built without S3: build or install it with `--features s3`")]
    NotBuilt,
    #[error(
        "{place}: {action}: {reason}; are AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, for another \
         server, AWS_ENDPOINT_URL set?"
    )]
    Store { place: Bucket, action: String, reason: String },
    #[error(
        "{place}: another coordinator writes there under epoch {theirs}, this one has epoch {own}: stop one of them; \
         then run quorum resume {place} --run-dir DIR"
    )]
    Fenced { place: Bucket, own: u64, theirs: u64 },
    #[error("{place} holds run {theirs}, this is run {own}: choose another run.mirror, or remove what is there")]
    Foreign { place: Bucket, own: String, theirs: String },
    #[error("{place} holds no complete copy of a run{passed_over}")]
    Nothing { place: Bucket, passed_over: String },
    #[error("{path}: {reason}")]
    Local { path: String, reason: String },
}
