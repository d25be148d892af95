//! What ranks of the learner say when they meet, and what is known of their group.

use bytes::Bytes;
use std::collections::BTreeMap;

/// What a rank says when it asks to meet the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Meeting {
    pub rank: u32,
    pub world: u32,
    /// `one`, `mpi` or `nccl`.
    pub transport: String,
    /// From rank 0 of an NCCL group: what the others connect with.
    pub collective_id: Bytes,
}

/// Where the group stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Formation {
    /// These ranks have not asked yet.
    Pending { missing: Vec<u32> },
    /// All are there; caller ids by rank.
    Ready { collective_id: Bytes, members: Vec<String> },
    /// This process cannot take part.
    Refused(String),
}

/// The group of this epoch.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// Rises with every rank that joins, leaves or is lost.
    pub(super) generation: u64,
    /// Caller ids of the ranks that asked since they joined.
    pub(super) asked: BTreeMap<u32, String>,
    pub(super) transport: String,
    pub(super) collective_id: Bytes,
    pub(super) formed: bool,
}
