//! Requests and state for forming the group of learner ranks.

use super::Seconds;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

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
    /// Whether the ranks have met, and none has left or restarted since. Some may be lost.
    pub(super) formed: bool,
    /// Caller ids of the ranks that may carry on after an outage. `None` while ranks of an earlier epoch still may.
    pub(super) founders: Option<BTreeSet<String>>,
    /// Whether the group was formed in an earlier epoch.
    pub(super) is_inherited: bool,
    /// By rank, the last process that asked for it while another held it.
    pub(super) rivals: BTreeMap<u32, Rival>,
}

/// A process that wants a rank which another holds.
#[derive(Debug)]
pub(super) struct Rival {
    pub(super) id: String,
    pub(super) since: Seconds,
}
