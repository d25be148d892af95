//! Weight transfer to a member: locating sources, streams that resume from another source, deltas and broadcasts.

mod blobs;
mod cache;
pub mod delta;
mod error;
mod fetch;
mod incoming;
mod locate;
mod shards;
mod transfer;

pub use blobs::fetch_blob;
pub use blobs::{FetchedBlobs, fetch_blobs};
pub use cache::ByteCache;
pub use error::ContentError;
pub use fetch::{Both, Fetched, PolicyVersion, fetch_frozen, fetch_into, fetch_teacher, fetch_weights, report_frozen};
pub use incoming::IncomingVersion;
pub use locate::{Delivery, Stream};
pub use shards::{Shards, WEIGHTS};
pub use transfer::Sink;
