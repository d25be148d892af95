//! Integration tests of quorum-engine, in one executable.
#![allow(clippy::unwrap_used)]

mod candle_cpu;
mod candle_gradient;
mod candle_parity;
mod candle_requests;
mod candle_support;
mod checkpoints;
mod common;
mod contrastive;
mod int8;
mod invariance;
mod oracle;
mod parity;
mod parts;
mod tower_cache;
mod training;
