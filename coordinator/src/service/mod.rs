//! A run's network interface: gRPC services on top of the run actor, and the HTTP server. No decisions are made here.

mod address;
mod all_metrics;
mod auth;
mod blobs;
mod cluster;
mod entry;
mod error;
mod http;
mod learner;
mod listen;
mod look;
mod methods;
mod names;
mod observe;
mod page;
mod poll;
mod prometheus;
mod rollout;
mod server;
mod weights;

pub use address::PublicAddress;
pub use error::ServeError;
pub use listen::{ListenError, Sockets, addresses, bind};
pub use server::{Server, serve, serve_with_secrets};

use crate::run::Handle;
use crate::weights::WeightStore;
use quorum_votes::inputs::RunInputs;
use quorum_votes::reader::Reader;
use quorum_votes::reward_program::RewardProgram;
use std::pin::Pin;
use std::sync::Arc;
use tokio_stream::Stream;
use tonic::Status;

/// What the services share; cheap to clone.
#[derive(Clone)]
pub struct Shared {
    pub run: Handle,
    pub inputs: Arc<RunInputs>,
    /// The user's answer extraction program, if configured.
    pub reader: Option<Reader>,
    /// The user's reward program, if configured.
    pub reward_program: Option<RewardProgram>,
    pub weights: WeightStore,
    pub run_id: String,
    pub epoch: u64,
}

/// A streamed response.
type ChunkStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
