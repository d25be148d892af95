//! The exact backend: the plan's layers forward and backward on the kernels, decoding, and what they keep.

#[cfg(test)]
mod attention_tests;
pub mod block;
mod contrast;
mod delta;
pub mod forward;
pub mod generate;
pub mod head;
pub mod kv;
pub mod linear;
mod mixer;
pub mod mlp;
pub mod norm;
pub mod optim;
pub mod pool;
pub mod projector;
mod qk_norm;
pub mod step;
pub mod store;
pub mod tape;
mod tree;
pub mod vision;
pub mod weights;
