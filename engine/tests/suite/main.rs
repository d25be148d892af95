//! Integration tests of quorum-engine, in one executable.
#![allow(clippy::unwrap_used)]

#[cfg(feature = "candle")]
mod candle_cpu;
#[cfg(feature = "candle")]
mod candle_device;
#[cfg(feature = "candle")]
mod candle_gradient;
#[cfg(feature = "candle")]
mod candle_parity;
#[cfg(feature = "candle")]
mod candle_requests;
#[cfg(feature = "candle")]
mod candle_shards;
#[cfg(feature = "candle")]
mod candle_support;
mod checkpoints;
mod common;
mod contrastive;
mod int8;
mod invariance;
#[cfg(feature = "candle")]
mod oracle;
mod parity;
mod parts;
mod tower_cache;
mod training;
