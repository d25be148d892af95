//! The engine on a candle device: the same plan, batches and objective as the `cpu` backend, on tensors that live on a
//! GPU (or, for tests, on the CPU). Forward and backward are explicit, without candle's autograd, so only what the
//! backward pass reads is saved, and frozen weights cost no gradient.
//!
//! Several devices may compute one model: `slices` assigns each its part, `group` runs them in parallel, `all_reduce`
//! adds their activations.
//!
//! A decoding step (`step`) keeps its shapes and its memory from token to token; on a GPU it is recorded once and
//! repeated (`recording`, `graphs`).
//!
//! `ops` is the seam for fused kernels: plain candle operations stand behind every function of it. What is not promised
//! here is bit equality between batches: a device picks its kernels by shape. Tests compare with an independent model
//! by automatic differentiation (`engine/tests/oracle`).

mod all_reduce;
mod attention;
mod backend;
#[cfg(test)]
mod bf16_tests;
mod block;
mod draw;
#[cfg(feature = "cuda")]
pub mod fused;
mod generate;
#[cfg(feature = "cuda")]
mod graphs;
mod group;
mod head;
mod kv;
mod layers;
#[cfg(feature = "cuda")]
mod memory;
mod model;
#[cfg(all(feature = "cuda", feature = "nccl"))]
mod nccl;
mod ops;
mod projector;
#[cfg(any(feature = "cuda", test))]
mod recording;
mod rows;
mod shard;
mod slices;
mod step;
mod store;
mod vision;

pub(crate) use backend::{BackendFiller, CandleBackend};
pub(crate) use shard::Call;

type Result<T> = std::result::Result<T, crate::error::EngineError>;
