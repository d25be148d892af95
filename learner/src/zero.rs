//! The sharded optimiser step (ZeRO stages 1 and 2). Each rank owns a shard of the flat parameters: it sums that
//! shard's gradient, holds its moments and updates its weights, then gathers the other shards from their owners.

use crate::collective::{Collective, CollectiveError};
use quorum_engine::{EngineError, StepStats, Trainer};
use std::time::{Duration, Instant};

/// Why an optimiser step over several ranks failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error(transparent)]
    Collective(#[from] CollectiveError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// What a step did, which is the same on every rank, and how long this rank communicated with the others.
#[derive(Debug, Clone, Copy)]
pub struct TakenStep {
    pub stats: StepStats,
    pub communication: Duration,
}

/// Takes one optimiser step with the gradient that the ranks' trainers hold. `packs` counts the packs of all ranks.
///
/// # Errors
/// A rank is lost or late, or the engine fails.
pub fn take_step<W>(
    ranks: &mut dyn Collective,
    trainer: &mut impl Trainer<W>,
    policy: &mut W,
    packs: usize,
    learning_rate: f32,
) -> Result<TakenStep, StepError> {
    let start = Instant::now();
    let norm = trainer.reduce(ranks, packs)?;
    let reducing = start.elapsed();

    let stats = trainer.update(policy, norm, learning_rate)?;

    let start = Instant::now();
    if stats.finite {
        trainer.gather(ranks, policy)?;
    }
    let communication = if ranks.world() > 1 { reducing + start.elapsed() } else { Duration::ZERO };
    Ok(TakenStep { stats, communication })
}
