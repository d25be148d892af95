//! Requests and state for forming the group of learner ranks.

use bytes::Bytes;
use std::collections::BTreeMap;

/// A rank's request to form the group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Meeting {
    pub rank: u32,
    pub world: u32,
    /// `one`, `mpi` or `nccl`.
    pub transport: String,
    /// The id that the other ranks connect with; sent by rank 0 of an NCCL group.
    pub collective_id: Bytes,
}

/// The status of group formation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Formation {
    /// These ranks have not sent their request yet.
    Pending { missing: Vec<u32> },
    /// All ranks are present; `members` holds their caller ids in rank order.
    Ready { collective_id: Bytes, members: Vec<String> },
    /// This process cannot take part.
    Refused(String),
}

/// The learner group of this epoch.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// Increases whenever a rank joins, leaves or is lost.
    pub(super) generation: u64,
    /// Caller ids, by rank, of the ranks that have requested to form the group since joining.
    pub(super) arrived: BTreeMap<u32, String>,
    pub(super) transport: String,
    pub(super) collective_id: Bytes,
    pub(super) formed: bool,
}
