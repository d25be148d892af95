//! The sharded optimiser step (ZeRO stages 1 and 2). Each rank owns a shard of the flat parameters: it sums that
//! shard's gradient, holds its moments and updates its weights, then gathers the other shards from their owners.
//!
//! The gradient is accumulated in a fixed number of buffers, called *lanes*, which are spread over the ranks. The
//! `Fast` reduction lets the library add them in any order. The `Fixed` reduction adds them in the order of the lanes,
//! so its result is bitwise the same for any number of ranks.

use crate::collective::{Collective, CollectiveError, shares};
use crate::share::Share;
use quorum_core::config::Reduction;
use quorum_engine::{EngineError, SquareSum, StepStats, Trainer};
use std::ops::Range;
use std::time::{Duration, Instant};

/// The fixed-order reduction sends a shard in pieces of this many elements, which bounds its receive buffers.
const PIECE: usize = 1 << 18;

/// Why an optimiser step over several ranks failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error(transparent)]
    Collective(#[from] CollectiveError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// One rank's part of the optimiser step.
#[derive(Debug)]
pub struct Zero {
    share: Share,
    reduction: Reduction,
    /// The shard of each rank.
    ranges: Vec<Range<usize>>,
    /// The gradient of this rank's shard, summed over all lanes.
    /// It is empty with a single rank, which uses the trainer's own buffer.
    gradient: Vec<f32>,
    /// The time spent communicating with the other ranks since the last call of [`Self::take_spent`].
    spent: Duration,
}

impl Zero {
    /// Shards `total` flat parameters across the ranks.
    pub fn new(total: usize, share: Share, reduction: Reduction) -> Self {
        let ranges = shares(total, share.world);
        let length = if share.world > 1 { ranges.get(share.rank).map_or(0, Range::len) } else { 0 };
        Self { share, reduction, ranges, gradient: vec![0.0; length], spent: Duration::ZERO }
    }

    /// The shard whose moments this rank holds.
    pub fn owned(&self) -> Range<usize> {
        self.ranges.get(self.share.rank).cloned().unwrap_or(0..0)
    }

    /// The summed gradient of this rank's shard after [`Zero::reduce`].
    pub fn gradient(&self) -> &[f32] {
        &self.gradient
    }

    /// Returns the time spent in collectives since the last call.
    pub fn take_spent(&mut self) -> Duration {
        std::mem::take(&mut self.spent)
    }

    /// Takes one optimiser step with the gradient that the ranks' trainers hold. `packs` counts the packs of all ranks.
    /// The result is the same on every rank.
    ///
    /// # Errors
    /// A rank is lost or late, or the engine fails.
    pub fn step(
        &mut self,
        ranks: &mut dyn Collective,
        trainer: &mut Trainer,
        weights: &mut [f32],
        packs: usize,
        learning_rate: f32,
    ) -> Result<StepStats, StepError> {
        if self.share.world == 1 {
            return Ok(trainer.step(weights, learning_rate)?);
        }

        let start = Instant::now();
        self.reduce(ranks, trainer, packs)?;
        let norm = match self.reduction {
            Reduction::Fast => self.compute_norm_fast(ranks)?,
            Reduction::Fixed => self.compute_norm_in_order(ranks)?,
        };
        self.spent += start.elapsed();

        let stats = trainer.update(weights, &mut self.gradient, norm, learning_rate)?;
        if stats.finite {
            let start = Instant::now();
            ranks.all_gather(weights, &self.ranges)?;
            self.spent += start.elapsed();
        }
        Ok(stats)
    }

    /// Sums this rank's shard of the gradient over all ranks, and clears the trainer's lanes.
    ///
    /// # Errors
    /// A rank is lost or late.
    pub fn reduce(
        &mut self,
        ranks: &mut dyn Collective,
        trainer: &mut Trainer,
        packs: usize,
    ) -> Result<(), CollectiveError> {
        match self.reduction {
            Reduction::Fast => ranks.reduce_scatter(trainer.gradient(), &self.ranges, &mut self.gradient)?,
            Reduction::Fixed => self.gather_lanes(ranks, trainer, packs.min(self.share.lanes))?,
        }
        trainer.clear();
        Ok(())
    }

    /// Sends each lane's gradient to the owners of its shards, who add the lanes in order, as a single rank would.
    /// Only the first `busy_lanes` lanes have computed a pack.
    fn gather_lanes(
        &mut self,
        ranks: &mut dyn Collective,
        trainer: &Trainer,
        busy_lanes: usize,
    ) -> Result<(), CollectiveError> {
        let Share { rank, world, .. } = self.share;
        let longest_shard = self.ranges.iter().map(Range::len).max().unwrap_or(0);
        let mut buffers = vec![vec![0.0; PIECE.min(self.gradient.len())]; world];

        for offset in (0..longest_shard).step_by(PIECE) {
            let own_piece = piece_at(&(0..self.gradient.len()), offset);
            let sum = &mut self.gradient[own_piece];

            // In each round, every rank sends the next of its own lanes.
            for round in 0..busy_lanes.div_ceil(world) {
                let lane_of = |sender: usize| round * world + sender;
                let own_lane = if lane_of(rank) < busy_lanes { trainer.lane(round) } else { &[] };
                let send: Vec<&[f32]> =
                    self.ranges.iter().map(|shard| own_lane.get(piece_at(shard, offset)).unwrap_or_default()).collect();

                let mut receive: Vec<&mut [f32]> = Vec::with_capacity(world);
                for (sender, buffer) in buffers.iter_mut().enumerate() {
                    let length = if lane_of(sender) < busy_lanes { sum.len() } else { 0 };
                    receive.push(&mut buffer[..length]);
                }
                ranks.all_to_all(&send, &mut receive)?;

                for (sender, piece) in receive.iter().enumerate() {
                    add_lane(sum, lane_of(sender), piece);
                }
            }
        }
        self.add_idle_lanes(busy_lanes);
        Ok(())
    }

    /// A single rank also adds its idle lanes. They hold zeros, but adding 0.0 turns −0.0 into 0.0.
    fn add_idle_lanes(&mut self, busy_lanes: usize) {
        if busy_lanes > 1 && busy_lanes < self.share.lanes {
            for value in &mut self.gradient {
                *value += 0.0;
            }
        }
    }

    /// Computes the norm of the whole gradient. All ranks sum the squares of their shards at the same time.
    fn compute_norm_fast(&self, ranks: &mut dyn Collective) -> Result<f64, CollectiveError> {
        let mut own = SquareSum::default();
        own.add(&self.gradient);
        let mut totals = Vec::new();
        for message in ranks.all_gather_bytes(&own.to_bytes())? {
            totals.push(SquareSum::from_bytes(&message).ok_or_else(malformed_sum_error)?.total());
        }
        Ok(totals.iter().sum::<f64>().sqrt())
    }

    /// Computes the norm of the whole gradient with the same bits as a single rank.
    /// Each rank in turn continues the running sum with its shard.
    fn compute_norm_in_order(&self, ranks: &mut dyn Collective) -> Result<f64, CollectiveError> {
        let mut sum = SquareSum::default();
        for owner in 0..self.share.world {
            let mut message = Vec::new();
            if owner == self.share.rank {
                sum.add(&self.gradient);
                message = sum.to_bytes();
            }
            let messages = ranks.all_gather_bytes(&message)?;
            sum = messages.get(owner).and_then(|bytes| SquareSum::from_bytes(bytes)).ok_or_else(malformed_sum_error)?;
        }
        Ok(sum.total().sqrt())
    }
}

/// The piece that starts `offset` elements into `shard`. It is shorter or empty at the shard's end.
fn piece_at(shard: &Range<usize>, offset: usize) -> Range<usize> {
    let start = shard.start + offset;
    start.min(shard.end)..(start + PIECE).min(shard.end)
}

/// Adds one lane's piece to `sum`. Lane 0 starts the sum.
fn add_lane(sum: &mut [f32], lane: usize, piece: &[f32]) {
    if lane == 0 {
        sum.copy_from_slice(piece);
        return;
    }
    for (total, value) in sum.iter_mut().zip(piece) {
        *total += value;
    }
}

fn malformed_sum_error() -> CollectiveError {
    CollectiveError::Arguments { operation: "gradient norm", reason: "a sum has another size".into() }
}
