//! The wire contract `quorum.v1`, and what its messages mean.
//! The code is generated: `QUORUM_REGENERATE=1 cargo test -p quorum-proto`.

pub mod wire;

/// `quorum.v1`.
#[allow(clippy::all, clippy::too_many_lines, missing_docs)]
pub mod v1 {
    include!("generated/quorum.v1.rs");
}

/// Version of the contract; a process that speaks another one is refused at Join.
pub const PROTOCOL_VERSION: u32 = 2;

/// Most submissions of one `SubmitBatch`.
pub const SUBMISSIONS: usize = 256;

/// Maximum blobs in one FetchBlob call.
pub const BLOBS_PER_CALL: usize = 512;

/// How long a member waits for a coordinator that it has lost, unless `--reconnect-seconds` says otherwise.
pub const RECONNECT_SECONDS: f64 = 600.0;
