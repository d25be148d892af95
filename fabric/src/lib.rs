//! Collective operations between the ranks of a group: timeouts, errors and the NCCL transport between GPUs.

pub mod collective;
#[cfg(feature = "nccl")]
pub mod nccl;
pub mod ranks;
