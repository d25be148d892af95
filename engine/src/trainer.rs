//! Gradients of packs over a fixed number of lanes, then one fused AdamW step.
//! Nothing here depends on threads or arrival (D3).

use crate::alloc::advise_huge_pages;
#[cfg(feature = "candle")]
use crate::candle::Call;
use crate::cpu::head::Policy;
use crate::cpu::optim::{SquareSum, StepFactors, adamw};
use crate::cpu::weights::Grads;
#[cfg(feature = "candle")]
use crate::engine::Backend;
use crate::engine::Engine;
use crate::error::EngineError;
use crate::kernels::buffer::Buffer;
use crate::kernels::norm::add_assign;
use crate::kernels::threads::share_slices;
use crate::plan::batch::Sharing;
use crate::schedule::{packs_sharing_images, packs_within, side_by_side};
use crate::types::{AdamW, OptimState, Pack, PackScores, PolicyDist, StepStats};
use quorum_core::footprint::ROWS;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// dL/dlogp of pack i from its scores, in the shape of its log-probs.
pub type Objective<'a> = dyn Fn(usize, &PackScores) -> Vec<Vec<f32>> + Sync + 'a;

/// Accumulates gradients over packs in a fixed order over lanes, then steps.
pub struct Trainer {
    engine: Engine,
    optim: AdamW,
    checkpointing: bool,
    sharing: Sharing,
    /// The flat gradient buffer of each lane.
    lanes: Vec<Buffer>,
    /// Lanes from the first on that may hold something.
    used: usize,
    /// The range of the flat parameters that the moments cover.
    owned: Range<usize>,
    m: Vec<f32>,
    v: Vec<f32>,
    t: u64,
}

impl Trainer {
    /// `lanes` is part of the result (sums are taken lane by lane): choose it once for a run, not by the machine.
    pub fn new(engine: Engine, lanes: usize, optim: AdamW) -> Self {
        let n = engine.layout().total();
        Self::sharded(engine, lanes, optim, 0..n)
    }

    /// The trainer of one rank of a group. `lanes` counts this rank's lanes, and moments exist only for the range
    /// `owned` (clamped to the parameters). The caller sums the ranks' gradients and steps with [`Trainer::update`].
    pub fn sharded(engine: Engine, lanes: usize, optim: AdamW, owned: Range<usize>) -> Self {
        let n = engine.layout().total();
        let owned = owned.start.min(n)..owned.end.clamp(owned.start.min(n), n);
        // Each allocated as zeros: memory that is never written is never resident.
        let lanes = (0..lanes.max(1)).map(|_| Buffer::zeros(n)).collect();
        let m = vec![0.0; owned.len()];
        let v = vec![0.0; owned.len()];
        advise_huge_pages(&m);
        advise_huge_pages(&v);
        Self { engine, optim, checkpointing: false, sharing: Sharing::Stems, lanes, used: 0, owned, m, v, t: 0 }
    }

    /// Keeps only each block's input for the backward pass and computes the rest again; no bit of the result changes.
    pub fn with_checkpointing(mut self, on: bool) -> Self {
        self.checkpointing = on;
        self
    }

    /// Sets whether the exact backend computes the common prefixes of a pack's completions once (the default).
    /// The gradient's last bits depend on it.
    pub fn with_shared_prefixes(mut self, on: bool) -> Self {
        self.sharing = if on { Sharing::Stems } else { Sharing::Prompt };
        self
    }

    /// The engine whose kernels compute everything.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Scores every pack with the training forward, asks `objective` for dL/dlogp and adds the gradient to the lanes
    /// (pack i → lane i % lanes). Returns the scores in pack order.
    ///
    /// # Errors
    /// A pack that does not fit the model, an objective of the wrong shape, or numbers that are not finite.
    /// All accumulated gradients are dropped then, because a part of a batch is of no use.
    pub fn accumulate(
        &mut self,
        weights: &[f32],
        packs: &[Pack],
        policy: &PolicyDist,
        objective: &Objective,
    ) -> Result<Vec<PackScores>, EngineError> {
        self.accumulate_by_question(weights, packs, None, policy, objective)
    }

    /// As [`Trainer::accumulate`]. If `questions` names the question of each pack, the adjacent packs of a question go
    /// to one lane, where the CPU computes their images and their common text once.
    pub fn accumulate_by_question(
        &mut self,
        weights: &[f32],
        packs: &[Pack],
        questions: Option<&[usize]>,
        policy: &PolicyDist,
        objective: &Objective,
    ) -> Result<Vec<PackScores>, EngineError> {
        let result = self.try_accumulate(weights, packs, questions, policy, objective);
        if result.is_err() {
            self.clear();
        }
        result
    }

    fn try_accumulate(
        &mut self,
        weights: &[f32],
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
        let last = engine.check_packs(packs, &policy)?;
        #[cfg(feature = "candle")]
        if let Backend::Candle(backend) = &engine.backend {
            let ask = |i: usize, s: &PackScores| checked(i, objective(i, s), s);
            let mut done = Vec::with_capacity(count);
            for (lane, buffer) in self.lanes.iter_mut().enumerate().take(busy_lanes) {
                let members = list_members(lane);
                let call = Call { engine, packs, members: &members, policy: &policy, last };
                let scores = backend.accumulate(weights, &call, self.checkpointing, &ask, buffer)?;
                done.push(scores.into_iter());
            }
            return Ok(lane_of.iter().filter_map(|&lane| done[lane].next()).collect());
        }
        let panels = engine.pool.panels(&engine.plan, weights, engine.threads)?;
        let w = panels.weights(weights);
        let rope = engine.pool.rope(&engine.plan, last);
        let lanes: Vec<Mutex<&mut Buffer>> = self.lanes.iter_mut().map(Mutex::new).collect();
        let sharing =
            if questions.is_some() && self.sharing == Sharing::Stems { Sharing::Images } else { self.sharing };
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
                let ask = |k: usize, s: &PackScores| checked(members[k], objective(members[k], s), s);
                let train = |ws: &mut _| {
                    engine.plan.train(&w, &batch, &policy, &mut scores, &ask, &mut grads, self.checkpointing, ws)
                };
                engine.pool.with_workspace(train)?;
                all.extend(scores);
            }
            Ok(all)
        })?;
        let mut done: Vec<_> = done.into_iter().map(Vec::into_iter).collect();
        Ok(lane_of.iter().filter_map(|&lane| done[lane].next()).collect())
    }

    /// The gradient so far, lanes summed in order.
    pub fn gradient(&mut self) -> &[f32] {
        self.fold();
        &self.lanes[0]
    }

    /// One lane's own part of the gradient; empty if there is no such lane.
    pub fn lane(&self, lane: usize) -> &[f32] {
        self.lanes.get(lane).map_or(&[], |lane| lane)
    }

    fn fold(&mut self) {
        if self.used > 1 {
            fold(&mut self.lanes, self.used, self.engine.threads);
            self.used = 1;
        }
    }

    /// Drops accumulated gradients.
    pub fn clear(&mut self) {
        for lane in self.lanes.iter_mut().take(self.used) {
            lane.fill(0.0);
        }
        self.used = 0;
    }

    /// Sums the lanes in order, clips by the global norm, takes one AdamW step and zeroes the gradient.
    /// A gradient that is not finite changes neither weights nor moments (`finite: false`) and is dropped.
    ///
    /// # Errors
    /// `weights` has the wrong length, the learning rate is negative or not finite, or the trainer owns only part of
    /// the parameters.
    pub fn step(&mut self, weights: &mut [f32], learning_rate: f32) -> Result<StepStats, EngineError> {
        self.fold();
        let mut gradient = self.lanes.first_mut().map(std::mem::take).unwrap_or_default();
        let mut squares = SquareSum::default();
        squares.add(&gradient);
        let result = self.update(weights, &mut gradient, squares.total().sqrt(), learning_rate);
        // Finite or not, the gradient is used up; after an error it stays.
        if result.as_ref().is_ok_and(|stats| !stats.finite) {
            gradient.fill(0.0);
        }
        if let Some(first) = self.lanes.first_mut() {
            *first = gradient;
        }
        result
    }

    /// The step on the shard this trainer owns: clips `gradient` (of that shard; zeroed) by the norm of the whole,
    /// and moves the same shard of `weights`. A norm that is not finite changes nothing (`finite: false`).
    ///
    /// # Errors
    /// A buffer has the wrong length, or the learning rate is negative or not finite.
    pub fn update(
        &mut self,
        weights: &mut [f32],
        gradient: &mut [f32],
        grad_norm: f64,
        learning_rate: f32,
    ) -> Result<StepStats, EngineError> {
        let whole = self.engine.layout().total();
        for (what, found, expected) in
            [("the parameter buffer", weights.len(), whole), ("the gradient", gradient.len(), self.owned.len())]
        {
            if found != expected {
                return Err(EngineError::BufferLength { what, found, expected });
            }
        }
        if !(learning_rate >= 0.0 && learning_rate.is_finite()) {
            return Err(EngineError::Request(format!("learning rate {learning_rate} must be a number ≥ 0")));
        }
        if !grad_norm.is_finite() {
            return Ok(StepStats { grad_norm, clipped: false, finite: false });
        }
        // torch.nn.utils.clip_grad_norm_
        let factor = f64::from(self.optim.max_grad_norm) / (grad_norm + 1e-6);
        let clipped = factor < 1.0;
        self.t += 1;
        let factors = StepFactors::new(&self.optim, learning_rate, self.t, if clipped { factor as f32 } else { 1.0 });
        let buffers = [&mut weights[self.owned.clone()], gradient, &mut self.m, &mut self.v];
        share_slices(self.engine.threads, buffers, |[w, g, m, v]| adamw(&self.optim, factors, w, g, m, v));
        Ok(StepStats { grad_norm, clipped, finite: true })
    }

    /// The range of the flat parameters whose moments this trainer holds.
    pub fn owned(&self) -> Range<usize> {
        self.owned.clone()
    }

    /// Moments of the owned shard and step count, for a checkpoint.
    pub fn state(&self) -> OptimState<'_> {
        OptimState { m: &self.m, v: &self.v, t: self.t }
    }

    /// Puts a checkpoint's moments back and drops accumulated gradients.
    ///
    /// # Errors
    /// `m` or `v` has the wrong length. Nothing is changed then.
    pub fn restore(&mut self, m: Vec<f32>, v: Vec<f32>, t: u64) -> Result<(), EngineError> {
        let expected = self.owned.len();
        for (what, found) in [("the first-moment buffer", m.len()), ("the second-moment buffer", v.len())] {
            if found != expected {
                return Err(EngineError::BufferLength { what, found, expected });
            }
        }
        // Move instead of copying into the existing buffers, which would hold both in memory for a while.
        advise_huge_pages(&m);
        advise_huge_pages(&v);
        self.m = m;
        self.v = v;
        self.t = t;
        self.clear();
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

/// An objective's answer, if it has the shape of the log-probs.
fn checked(pack: usize, g: Vec<Vec<f32>>, s: &PackScores) -> Result<Vec<Vec<f32>>, EngineError> {
    if g.len() == s.logprobs.len() && g.iter().zip(&s.logprobs).all(|(a, b)| a.len() == b.len()) {
        Ok(g)
    } else {
        Err(EngineError::Request(format!(
            "the objective of pack {pack} gave gradients of another shape than its log-probs"
        )))
    }
}
