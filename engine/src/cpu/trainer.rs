//! Gradients of packs over a fixed number of lanes, then one fused AdamW step.
//! Nothing here depends on threads or arrival (D3).

use crate::alloc::advise_huge_pages;
use crate::cpu::engine::CpuEngine;
use crate::cpu::optim::{SquareSum, adamw};
use crate::cpu::reduce::ShardSum;
use crate::cpu::weights::Grads;
use crate::error::EngineError;
use crate::kernels::buffer::Buffer;
use crate::kernels::norm::add_assign;
use crate::kernels::threads::share_slices;
use crate::plan::batch::Sharing;
use crate::policy::Policy;
use crate::schedule::{packs_sharing_images, packs_within, side_by_side};
use crate::trainer::{Moments, Objective, StepFactors, Trainer, TrainerSettings, TrainerState, ask_objective};
use crate::types::{AdamW, OptimState, Pack, PackScores, PolicyDist, StepStats};
use quorum_core::HostWeights;
use quorum_core::config::Reduction;
use quorum_core::footprint::ROWS;
use quorum_fabric::collective::CollectiveError;
use quorum_fabric::ranks::Collective;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Adds the gradient of pack i to lane i % lanes, and sums the lanes in order.
pub struct CpuTrainer {
    engine: CpuEngine,
    settings: TrainerSettings,
    /// The flat gradient buffer of each of this rank's lanes.
    lanes: Vec<Buffer>,
    /// Lanes from the first on that may hold something.
    used: usize,
    /// `None` for a single rank, whose first lane takes the sum.
    shard: Option<ShardSum>,
    moments: Moments,
}

impl CpuTrainer {
    /// The trainer of a single rank.
    pub fn new(engine: CpuEngine, lanes: usize, optim: AdamW) -> Self {
        Self::from_settings(engine, TrainerSettings::new(lanes, optim))
    }

    pub(crate) fn from_settings(engine: CpuEngine, settings: TrainerSettings) -> Self {
        let total = engine.layout().total();
        // Each allocated as zeros: memory that is never written is never resident.
        let lanes = (0..settings.share.own_lanes().max(1)).map(|_| Buffer::zeros(total)).collect();
        let shard = (settings.share.world > 1).then(|| ShardSum::new(total, settings.share));
        let mut trainer = Self { engine, settings, lanes, used: 0, shard, moments: Moments::new(0) };
        trainer.release();
        trainer
    }

    /// [`Trainer::backward`] for packs that share no question.
    ///
    /// # Errors
    /// As there.
    pub fn accumulate(
        &mut self,
        weights: &HostWeights,
        packs: &[Pack],
        policy: &PolicyDist,
        objective: &Objective,
    ) -> Result<Vec<PackScores>, EngineError> {
        self.backward(weights, packs, None, policy, objective)
    }

    /// The adjacent packs of a question go to one lane, where their images and their common text are computed once.
    fn add_to_lanes(
        &mut self,
        weights: &HostWeights,
        packs: &[Pack],
        questions: Option<&[usize]>,
        policy: &PolicyDist,
        objective: &Objective,
    ) -> Result<Vec<PackScores>, EngineError> {
        let count = self.lanes.len();
        let lane_of = assign_lanes(packs.len(), questions, count);
        let busy_lanes = lane_of.iter().max().map_or(0, |last| last + 1);
        let list_members = |lane: usize| Vec::from_iter((0..packs.len()).filter(|&pack| lane_of[pack] == lane));
        self.used = self.used.max(count.min(packs.len()));
        let engine = &self.engine;
        let policy = Policy::new(policy, engine.plan.head.n_out)?;
        let last = engine.plan.check_packs(packs, &policy)?;
        let panels = engine.pool.panels(&engine.plan, weights, engine.threads)?;
        let w = panels.weights(weights);
        let rope = engine.pool.rope.cover(&engine.plan, last);
        let lanes: Vec<Mutex<&mut Buffer>> = self.lanes.iter_mut().map(Mutex::new).collect();
        let sharing = if questions.is_some() { Sharing::Images } else { Sharing::Stems };
        let checkpointing = self.settings.checkpointing;
        let done = side_by_side(engine.threads, busy_lanes, |lane| {
            let mut buffer = lanes[lane].lock().unwrap_or_else(PoisonError::into_inner);
            let mut grads = Grads::new(&mut buffer);
            let order = list_members(lane);
            let parts = if sharing == Sharing::Images {
                packs_sharing_images(&engine.plan, &Vec::from_iter(order.iter().map(|&i| packs[i].clone())), ROWS)
            } else {
                packs_within(packs, &order, sharing, ROWS)
            };
            let mut all = Vec::with_capacity(order.len());
            for part in parts {
                let members = &order[part];
                let (batch, mut scores) = engine.batch(packs, members, sharing, &rope);
                let ask = |k: usize, s: &PackScores| ask_objective(objective, members[k], s);
                let train = |ws: &mut _| {
                    engine.plan.train(&w, &batch, &policy, &mut scores, &ask, &mut grads, checkpointing, ws)
                };
                engine.pool.with_workspace(train)?;
                all.extend(scores);
            }
            Ok(all)
        })?;
        let mut done: Vec<_> = done.into_iter().map(Vec::into_iter).collect();
        Ok(lane_of.iter().filter_map(|&lane| done[lane].next()).collect())
    }

    /// This rank's gradient so far, with its lanes summed in order.
    pub fn gradient(&mut self) -> &[f32] {
        if self.used > 1 {
            fold(&mut self.lanes, self.used, self.engine.threads);
            self.used = 1;
        }
        &self.lanes[0]
    }

    /// The owned shard of all ranks' gradient, after [`Trainer::reduce`].
    pub fn summed_gradient(&self) -> &[f32] {
        self.shard.as_ref().map_or(&self.lanes[0], |shard| &shard.gradient)
    }

    fn measure_own_norm(&mut self) -> f64 {
        let mut squares = SquareSum::default();
        squares.add(self.gradient());
        squares.total().sqrt()
    }

    /// The whole step of a single rank, which needs no group.
    ///
    /// # Errors
    /// As for [`Trainer::update`].
    pub fn step(&mut self, weights: &mut HostWeights, learning_rate: f32) -> Result<StepStats, EngineError> {
        let norm = self.measure_own_norm();
        self.update(weights, norm, learning_rate)
    }

    /// The moments of the owned shard.
    pub fn state(&self) -> OptimState<'_> {
        self.moments.as_state()
    }

    fn take_moments(&mut self, moments: Moments) {
        advise_huge_pages(&moments.m);
        advise_huge_pages(&moments.v);
        self.moments = moments;
        self.clear_gradient();
    }
}

impl Trainer<HostWeights> for CpuTrainer {
    fn owned(&self) -> Range<usize> {
        self.shard.as_ref().map_or(0..self.engine.layout().total(), ShardSum::owned)
    }

    fn restore(&mut self, master: HostWeights, moments: Moments) -> Result<HostWeights, EngineError> {
        self.engine.plan.check_length(&master)?;
        moments.check_length(self.owned().len())?;
        self.take_moments(moments);
        Ok(master)
    }

    fn load_average(&self, weights: HostWeights) -> Result<HostWeights, EngineError> {
        self.engine.plan.check_length(&weights)?;
        Ok(weights)
    }

    fn release(&mut self) {
        self.take_moments(Moments::new(self.owned().len()));
    }

    fn read_state(&mut self, policy: &HostWeights) -> Result<TrainerState<'_>, EngineError> {
        Ok(TrainerState::OnHost { master: policy.clone(), optim: self.state() })
    }

    fn backward(
        &mut self,
        policy: &HostWeights,
        packs: &[Pack],
        questions: Option<&[usize]>,
        distribution: &PolicyDist,
        objective: &Objective,
    ) -> Result<Vec<PackScores>, EngineError> {
        self.add_to_lanes(policy, packs, questions, distribution, objective).inspect_err(|_| self.clear_gradient())
    }

    fn clear_gradient(&mut self) {
        for lane in self.lanes.iter_mut().take(self.used) {
            lane.fill(0.0);
        }
        self.used = 0;
    }

    fn reduce(&mut self, ranks: &mut dyn Collective, packs: usize) -> Result<f64, CollectiveError> {
        let reduction = self.settings.reduction;
        if reduction == Reduction::Fast {
            self.gradient();
        }
        let Some(shard) = &mut self.shard else { return Ok(self.measure_own_norm()) };
        let norm = match reduction {
            Reduction::Fast => shard.sum_fast(ranks, &self.lanes[0])?,
            Reduction::Fixed => shard.sum_in_order(ranks, &self.lanes, packs)?,
        };
        self.clear_gradient();
        Ok(norm)
    }

    fn update(&mut self, policy: &mut HostWeights, norm: f64, learning_rate: f32) -> Result<StepStats, EngineError> {
        self.engine.plan.check_length(policy)?;
        let factors = StepFactors::new(&self.settings.optim, learning_rate, self.moments.t + 1, norm)?;
        let owned = self.owned();
        let gradient: &mut [f32] = self.shard.as_mut().map_or(&mut self.lanes[0], |shard| &mut shard.gradient);
        if !norm.is_finite() {
            gradient.fill(0.0);
            return Ok(StepStats { grad_norm: norm, clipped: false, finite: false });
        }

        let optim = &self.settings.optim;
        let Moments { m, v, t } = &mut self.moments;
        *t += 1;
        let buffers = [&mut policy[owned], gradient, m, v];
        share_slices(self.engine.threads, buffers, |[w, g, m, v]| adamw(optim, factors, w, g, m, v));
        Ok(StepStats { grad_norm: norm, clipped: factors.is_clipped, finite: true })
    }

    fn gather(&mut self, ranks: &mut dyn Collective, policy: &mut HostWeights) -> Result<(), CollectiveError> {
        self.shard.as_ref().map_or(Ok(()), |shard| ranks.all_gather(policy, &shard.ranges))
    }

    fn follow(&self, teacher: &mut HostWeights, policy: &HostWeights, rate: f32) -> Result<(), EngineError> {
        for (teacher, policy) in teacher.iter_mut().zip(policy.iter()) {
            *teacher += rate * (policy - *teacher);
        }
        Ok(())
    }
}

/// The lane of each pack. The packs take turns, or their questions do.
fn assign_lanes(packs: usize, questions: Option<&[usize]>, lanes: usize) -> Vec<usize> {
    let mut lane_of = Vec::with_capacity(packs);
    let mut turn = 0;
    for pack in 0..packs {
        let follows_own_question = pack > 0 && questions.is_some_and(|of| of.get(pack) == of.get(pack - 1));
        if pack > 0 && !follows_own_question {
            turn += 1;
        }
        lane_of.push(turn % lanes);
    }
    lane_of
}

/// Adds lanes `1..used` to the first, in order, and zeroes them.
/// Unused lanes hold only zeros, so adding 0.0 once gives the same bits as adding them all.
fn fold(lanes: &mut [Buffer], used: usize, threads: usize) {
    let idle = used < lanes.len();
    let Some((first, rest)) = lanes.split_first_mut() else { return };
    for lane in rest.iter_mut().take(used.saturating_sub(1)) {
        share_slices(threads, [first, lane], |[first, lane]| {
            // In chunks that are still in the cache when they are zeroed.
            for (first, lane) in first.chunks_mut(1 << 12).zip(lane.chunks_mut(1 << 12)) {
                add_assign(first, lane);
                lane.fill(0.0);
            }
        });
    }
    if idle {
        first.iter_mut().for_each(|x| *x += 0.0);
    }
}
