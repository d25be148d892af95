//! Learner ranks that communicate over NCCL, with one GPU each. `quorum_fabric::nccl` gives every wait its deadline.

mod operations;

use quorum_fabric::nccl::Communicator;

/// This rank's connection to the other ranks.
pub struct Nccl(pub Communicator);
