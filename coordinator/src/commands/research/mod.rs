//! Commands for experiments on methods and on Quorum itself. Training a model needs none of them.

mod chaos;
mod peers;
mod synthesize;
mod table;

pub(super) use chaos::{ChaosOptions, chaos};
pub(super) use peers::{PeersOptions, peers};
pub(super) use synthesize::{SynthesizeOptions, synthesize};
pub(super) use table::{TableOptions, table};
