//! One device of an engine: its part of the model, the newest versions of its trainable weights, and batches run on it.

use super::Result;
use super::group::Peer;
use super::head::DevicePolicy;
use super::model::OnDevice;
use super::slices::{Slices, shard};
use super::store::{DeviceWeights, TensorTable, upload};
use crate::cpu::head::Policy;
use crate::engine::Engine;
use crate::plan::Plan;
use crate::plan::batch::{Sharing, TokenBatch};
use crate::schedule::packs_within;
use crate::types::{Pack, PackScores};
use candle_core::{DType, Device};
use quorum_core::footprint::{GPU_LARGE_PARAMS, GPU_ROWS, ROWS};
use std::sync::{Arc, Mutex, PoisonError};

/// What is on one device: the weights it holds, and the runs over them.
pub struct Shard {
    pub plan: Plan,
    pub slices: Slices,
    pub device: Device,
    pub dtype: DType,
    pub frozen: TensorTable,
    #[cfg(feature = "cuda")]
    graphs: Option<super::graphs::Graphs>,
    /// Most recently used last.
    versions: Mutex<Vec<(u128, Arc<TensorTable>)>>,
}

impl Shard {
    /// Part `rank` of `world`, without weights.
    pub fn new(plan: &Plan, (rank, world): (usize, usize), device: Device, dtype: DType) -> Result<Self> {
        let (plan, slices) = shard(plan, rank, world)?;
        Ok(Self {
            plan,
            slices,
            dtype,
            frozen: TensorTable::new(),
            #[cfg(feature = "cuda")]
            graphs: device.as_cuda_device().ok().filter(|_| world == 1).map(super::graphs::Graphs::new),
            device,
            versions: Mutex::default(),
        })
    }

    /// The trainable weights on the device, uploaded again only if their fingerprint changed.
    pub fn version(&self, host: HostWeights) -> Result<Arc<TensorTable>> {
        let mut cached = self.versions.lock().unwrap_or_else(PoisonError::into_inner);
        let table = match cached.iter().position(|(p, _)| *p == host.print) {
            Some(i) => cached.remove(i).1,
            None => {
                // Evict first, to free memory for the upload.
                while cached.len() >= if host.weights.len() > GPU_LARGE_PARAMS { 1 } else { 2 } {
                    cached.remove(0);
                }
                Arc::new(upload(&self.plan, &self.slices, host.weights, host.bf16, self.dtype, &self.device)?)
            }
        };
        cached.push((host.print, table.clone()));
        Ok(table)
    }

    pub fn on_device<'a>(&'a self, trainable: &'a TensorTable, peer: Peer<'a>) -> OnDevice<'a> {
        let weights = DeviceWeights { frozen: &self.frozen, trainable, peer: Some(peer) };
        OnDevice {
            plan: &self.plan,
            weights,
            peer,
            device: &self.device,
            dtype: self.dtype,
            #[cfg(feature = "cuda")]
            graphs: self.graphs.as_ref(),
        }
    }

    /// Rows run together.
    pub fn rows(&self) -> usize {
        if self.device.is_cuda() { GPU_ROWS } else { ROWS }
    }

    /// Cuts packs into batches and runs each one that scores anything: `step` gets its packs' numbers and their scores
    /// to fill.
    pub fn run(
        &self,
        peer: Peer,
        host: HostWeights,
        call: &Call,
        mut step: impl FnMut(&OnDevice, &TokenBatch, &DevicePolicy, &[usize], &mut [PackScores]) -> Result<()>,
    ) -> Result<Vec<PackScores>> {
        let table = self.version(host)?;
        let on_device = self.on_device(&table, peer);
        let policy = on_device.policy(call.policy)?;
        let rope = call.engine.pool.rope(&call.engine.plan, call.last);
        let mut all = Vec::with_capacity(call.members.len());
        for part in packs_within(call.packs, call.members, Sharing::Prompt, self.rows()) {
            let members = &call.members[part];
            let (batch, mut scores) = call.engine.batch(call.packs, members, Sharing::Prompt, &rope);
            if !batch.head_rows.is_empty() {
                step(&on_device, &batch, &policy, members, &mut scores)?;
            }
            all.extend(scores);
        }
        Ok(all)
    }
}

/// One version of the weights on the host.
#[derive(Clone, Copy)]
pub struct HostWeights<'a> {
    pub weights: &'a [f32],
    /// Fingerprint that distinguishes versions.
    pub print: u128,
    /// Whether the policy computes with weights rounded to bf16.
    pub bf16: bool,
}

/// Packs validated by [`Engine::check_packs`].
/// `members` indexes the ones to compute, and `last` is their largest position.
pub struct Call<'a> {
    pub engine: &'a Engine,
    pub packs: &'a [Pack<'a>],
    pub members: &'a [usize],
    pub policy: &'a Policy,
    pub last: i32,
}
