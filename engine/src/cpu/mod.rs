//! The CPU engine: the plan's layers forward and backward on the kernels, decoding, and what they keep.

#[cfg(test)]
mod attention_tests;
pub mod block;
mod contrast;
mod delta;
pub mod engine;
pub mod forward;
pub mod generate;
pub mod head;
pub mod inspect;
pub mod kv;
pub mod linear;
pub mod loader;
mod mixer;
pub mod mlp;
pub mod norm;
pub mod optim;
pub mod pool;
pub mod projector;
mod qk_norm;
mod reduce;
pub mod step;
pub mod store;
pub mod tape;
pub mod trainer;
mod tree;
pub mod vision;
pub mod weights;
