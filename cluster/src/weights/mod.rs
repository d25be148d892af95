//! Policy versions on their way to a member: where they are to be had, streams that go on from another source, deltas, broadcasts.

mod cache;
pub mod delta;
mod error;
mod fetch;
mod incoming;
mod locate;
mod shards;
mod transfer;

pub use cache::ByteCache;
pub use error::ContentError;
pub use fetch::{
    Both, Fetched, PolicyVersion, fetch_blob, fetch_frozen, fetch_into, fetch_teacher, fetch_weights, report_frozen,
};
pub use incoming::Incoming;
pub use locate::{Delivery, Stream};
pub use shards::{Shards, WEIGHTS};
pub use transfer::Sink;
