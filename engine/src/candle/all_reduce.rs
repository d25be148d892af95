//! How the shards of an engine add their activations: through the memory of the host, or over NCCL between GPUs.

use super::Result;
use super::group::Peer;
#[cfg(all(feature = "cuda", feature = "nccl"))]
use super::nccl::Ring;
use crate::device::{Device, Devices};
use crate::error::EngineError;
use candle_core::Tensor;
use std::sync::Arc;

/// The way between the devices of an engine.
pub enum AllReduce {
    /// Every shard adds all tensors in the order of the shards.
    Host,
    #[cfg(all(feature = "cuda", feature = "nccl"))]
    Nccl(Ring),
}

impl AllReduce {
    /// Between `devices`, nothing formed yet.
    pub fn new(devices: &Devices) -> Self {
        match devices.first() {
            #[cfg(all(feature = "cuda", feature = "nccl"))]
            Device::Cuda(_) if devices.count() > 1 => Self::Nccl(Ring::new(devices)),
            Device::Cpu | Device::CandleCpu | Device::Cuda(_) => Self::Host,
        }
    }

    /// Called by every shard at the start of a call: makes the way if it is not there or was cut.
    pub fn ready(&self, peer: Peer) -> Result<()> {
        match self {
            Self::Host => {
                let _ = peer;
                Ok(())
            }
            #[cfg(all(feature = "cuda", feature = "nccl"))]
            Self::Nccl(ring) => ring.form(peer),
        }
    }

    /// The sum of the shards' tensors.
    pub fn sum(&self, peer: Peer, x: Tensor) -> Result<Tensor> {
        match self {
            Self::Host => {
                let all = peer.meet(Arc::new(x))?;
                let tensors: Option<Vec<&Tensor>> = all.iter().map(|item| item.downcast_ref()).collect();
                let Some([first, others @ ..]) = tensors.as_deref() else {
                    return Err(EngineError::Device("the shards of a model lost step; please report this".into()));
                };
                Ok(others.iter().try_fold((*first).clone(), |sum, &x| sum + x)?)
            }
            #[cfg(all(feature = "cuda", feature = "nccl"))]
            Self::Nccl(ring) => ring.sum(peer, x),
        }
    }

    /// Ends sums under way on all devices.
    pub fn cut(&self) {
        match self {
            Self::Host => {}
            #[cfg(all(feature = "cuda", feature = "nccl"))]
            Self::Nccl(ring) => ring.cut(),
        }
    }
}
