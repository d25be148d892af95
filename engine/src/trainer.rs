//! One rank's part of training: its gradient, and the optimiser's state for the shard of the weights that it owns.

use crate::error::EngineError;
use crate::share::Share;
use crate::types::{AdamW, OptimState, Pack, PackScores, PolicyDist, StepStats};
use quorum_core::HostWeights;
use quorum_core::config::Reduction;
use quorum_fabric::collective::CollectiveError;
use quorum_fabric::ranks::Collective;
use std::ops::Range;

/// dL/dlogp of pack i from its scores, in the shape of its log-probs.
pub type Objective<'a> = dyn Fn(usize, &PackScores) -> Vec<Vec<f32>> + Sync + 'a;

#[derive(Debug, Clone, Copy)]
pub struct TrainerSettings {
    pub optim: AdamW,
    /// Its number of lanes is part of the result, so a run must not choose it by the machine.
    pub share: Share,
    pub reduction: Reduction,
    /// Whether to keep only each block's input for the backward pass, and compute the rest again.
    pub checkpointing: bool,
    /// Whether the common beginnings of a pack's completions are computed once. The gradient's last bits depend on it.
    pub shares_prefixes: bool,
}

impl TrainerSettings {
    /// For a learner of one rank.
    pub fn new(lanes: usize, optim: AdamW) -> Self {
        let share = Share::all(lanes);
        Self { optim, share, reduction: Reduction::Fast, checkpointing: false, shares_prefixes: true }
    }
}

/// AdamW's state for one shard.
#[derive(Debug, Clone)]
pub struct Moments {
    pub m: Vec<f32>,
    pub v: Vec<f32>,
    /// Steps taken.
    pub t: u64,
}

impl Moments {
    /// The state before the first step. Its zeros take no memory until they are written.
    pub fn new(length: usize) -> Self {
        Self { m: vec![0.0; length], v: vec![0.0; length], t: 0 }
    }
}

/// What a checkpoint stores of a trainer.
pub struct TrainerState<'a> {
    /// The policy in f32.
    pub master: HostWeights,
    pub optim: OptimState<'a>,
}

/// `W` is a version of the weights. A step consists of [`Self::reduce`], [`Self::update`] and [`Self::gather`], which
/// all ranks call in that order.
pub trait Trainer<W> {
    /// The shard of the flat weights that this rank updates.
    fn owned(&self) -> Range<usize>;

    /// Takes over the start model or a checkpoint, drops the gradient, and returns the policy.
    ///
    /// # Errors
    /// A buffer has the wrong length. Nothing is changed then.
    fn restore(&mut self, master: HostWeights, moments: Moments) -> Result<W, EngineError>;

    /// Frees the moments, so that [`Self::restore`] can follow without two copies of them.
    fn release(&mut self);

    /// # Errors
    /// The device fails.
    fn read_state(&mut self, policy: &W) -> Result<TrainerState<'_>, EngineError>;

    /// Scores the packs, asks `objective` for dL/dlogp of each, and adds the gradient. If `questions` names the
    /// question of each pack, the adjacent packs of a question may share the work on their images and their text.
    ///
    /// # Errors
    /// A pack that does not fit the model, an objective of the wrong shape, or numbers that are not finite.
    /// The whole gradient is dropped then, because a part of a batch is of no use.
    fn backward(
        &mut self,
        policy: &W,
        packs: &[Pack],
        questions: Option<&[usize]>,
        distribution: &PolicyDist,
        objective: &Objective,
    ) -> Result<Vec<PackScores>, EngineError>;

    fn clear_gradient(&mut self);

    /// Sums the owned shard of the gradient over all ranks, and returns the norm of the whole sum.
    /// `packs` counts the packs of all ranks.
    ///
    /// # Errors
    /// A rank is lost or late.
    fn reduce(&mut self, ranks: &mut dyn Collective, packs: usize) -> Result<f64, CollectiveError>;

    /// Clips the summed gradient by its `norm`, moves the owned shard of the policy by AdamW, and drops the gradient.
    /// A norm that is not finite changes neither the weights nor the moments.
    ///
    /// # Errors
    /// The policy has the wrong length, or the learning rate is negative or not finite.
    fn update(&mut self, policy: &mut W, norm: f64, learning_rate: f32) -> Result<StepStats, EngineError>;

    /// Fetches the other shards of the policy from their owners.
    ///
    /// # Errors
    /// A rank is lost or late.
    fn gather(&mut self, ranks: &mut dyn Collective, policy: &mut W) -> Result<(), CollectiveError>;

    /// Moves a teacher's weights by this share of the way towards the policy's.
    ///
    /// # Errors
    /// The device fails.
    fn follow(&self, teacher: &mut W, policy: &W, rate: f32) -> Result<(), EngineError>;
}
