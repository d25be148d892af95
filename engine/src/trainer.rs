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

/// Returns the objective's answer, if it has the shape of the log-probs.
pub fn ask_objective(objective: &Objective, pack: usize, scores: &PackScores) -> Result<Vec<Vec<f32>>, EngineError> {
    let slopes = objective(pack, scores);
    if slopes.iter().map(Vec::len).eq(scores.logprobs.iter().map(Vec::len)) {
        return Ok(slopes);
    }
    Err(EngineError::Request(format!(
        "the objective of pack {pack} gave gradients of another shape than its log-probs"
    )))
}

/// Numbers of one AdamW step.
#[derive(Debug, Clone, Copy)]
pub struct StepFactors {
    pub is_clipped: bool,
    /// Factor on the gradient.
    pub clip: f32,
    /// 1 − learning rate × decay.
    pub decay: f32,
    /// Learning rate / (1 − β₁ᵗ).
    pub rate: f32,
    /// 1 / √(1 − β₂ᵗ).
    pub v_scale: f32,
}

impl StepFactors {
    /// For step number `t`, which counts from 1, and a gradient with this `norm`.
    ///
    /// # Errors
    /// The learning rate is negative or not finite.
    pub fn new(optim: &AdamW, learning_rate: f32, t: u64, norm: f64) -> Result<Self, EngineError> {
        if !(learning_rate >= 0.0 && learning_rate.is_finite()) {
            return Err(EngineError::Request(format!("learning rate {learning_rate} must be a number ≥ 0")));
        }
        // As in torch.nn.utils.clip_grad_norm_.
        let clip = f64::from(optim.max_grad_norm) / (norm + 1e-6);
        let correct_bias = |beta: f32| 1.0 - f64::from(beta).powf(t as f64);
        Ok(Self {
            is_clipped: clip < 1.0,
            clip: clip.min(1.0) as f32,
            decay: 1.0 - learning_rate * optim.weight_decay,
            rate: (f64::from(learning_rate) / correct_bias(optim.beta1)) as f32,
            v_scale: (1.0 / correct_bias(optim.beta2).sqrt()) as f32,
        })
    }
}

#[derive(Debug, Clone, Copy)]
pub struct TrainerSettings {
    pub optim: AdamW,
    /// Its number of lanes is part of the result, so a run must not choose it by the machine.
    pub share: Share,
    pub reduction: Reduction,
    /// Whether to keep only each block's input for the backward pass, and compute the rest again.
    pub checkpointing: bool,
}

impl TrainerSettings {
    /// For a learner of one rank.
    pub fn new(lanes: usize, optim: AdamW) -> Self {
        let share = Share::all(lanes);
        Self { optim, share, reduction: Reduction::Fast, checkpointing: false }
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

    /// # Errors
    /// A moment does not have the `expected` length.
    pub fn check_length(&self, expected: usize) -> Result<(), EngineError> {
        for (what, moment) in [("the first-moment buffer", &self.m), ("the second-moment buffer", &self.v)] {
            if moment.len() != expected {
                return Err(EngineError::BufferLength { what, found: moment.len(), expected });
            }
        }
        Ok(())
    }

    pub fn as_state(&self) -> OptimState<'_> {
        OptimState { m: &self.m, v: &self.v, t: self.t }
    }
}

/// A copy of what a checkpoint stores of a trainer.
pub struct DownloadedState {
    /// The policy in f32.
    pub master: HostWeights,
    pub moments: Moments,
}

pub type Download = Box<dyn FnOnce() -> Result<DownloadedState, EngineError> + Send>;

/// What a checkpoint stores of a trainer.
pub enum TrainerState<'a> {
    OnHost {
        master: HostWeights,
        optim: OptimState<'a>,
    },
    /// Any thread may download it. The trainer's next update waits until this function has run or is dropped.
    OnDevice(Download),
}

impl TrainerState<'_> {
    /// Returns a copy on the host, wherever the state is.
    ///
    /// # Errors
    /// The device fails.
    pub fn download(self) -> Result<DownloadedState, EngineError> {
        match self {
            Self::OnDevice(download) => download(),
            Self::OnHost { master, optim } => Ok(DownloadedState {
                master,
                moments: Moments { m: optim.m.to_vec(), v: optim.v.to_vec(), t: optim.t },
            }),
        }
    }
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

    /// Takes over a teacher that will [`Self::follow`] the policy, which needs its weights in f32.
    ///
    /// # Errors
    /// The weights have the wrong length.
    fn load_average(&self, weights: HostWeights) -> Result<W, EngineError>;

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
