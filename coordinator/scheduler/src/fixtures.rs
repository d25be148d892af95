//! Shared test fixtures: the terms of a small run, learner ranks and digests.

use super::{Meeting, Terms};
use std::collections::BTreeMap;

pub(super) const LEARNER: &str = "l";
pub(super) const RANKS: [&str; 3] = ["l", "l1", "l2"];

pub(super) fn terms() -> Terms {
    Terms {
        steps: 3,
        ranks: 1,
        leased_slots: 4,
        max_lag: 0,
        refill: 0,
        blind: 0,
        drift: Default::default(),
        clear_anchors: 0,
        spelled: 0,
        questions: 2,
        eval_every: 2,
        teacher_questions: BTreeMap::new(),
        lease_seconds: 10.0,
        heartbeat_seconds: 1.0,
        join_seconds: 60.0,
        step_seconds: 60.0,
    }
}

pub(super) const ID: &[u8] = b"id";

pub(super) fn meeting(rank: usize, world: usize) -> Meeting {
    let collective_id = if rank == 0 { ID.into() } else { bytes::Bytes::new() };
    Meeting { rank: rank as u32, world: world as u32, transport: "nccl".into(), collective_id }
}

pub(super) fn digest(version: u64) -> String {
    format!("digest-{version}")
}
