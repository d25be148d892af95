//! Sums a rank's shard of the gradient over all ranks.
//!
//! The gradient is accumulated in a fixed number of buffers, called *lanes*, which are spread over the ranks. The
//! `Fast` reduction lets the library add them in any order. The `Fixed` reduction adds them in the order of the lanes,
//! so its result is bitwise the same for any number of ranks.

use crate::cpu::optim::SquareSum;
use crate::kernels::buffer::Buffer;
use crate::share::Share;
use quorum_fabric::collective::CollectiveError;
use quorum_fabric::ranks::{Collective, shares};
use std::ops::Range;

/// The fixed-order reduction sends a shard in pieces of this many elements, which bounds its receive buffers.
const PIECE: usize = 1 << 18;

pub struct ShardSum {
    share: Share,
    /// The shard of each rank.
    pub ranges: Vec<Range<usize>>,
    /// The gradient of this rank's shard, summed over the lanes of all ranks.
    pub gradient: Vec<f32>,
}

impl ShardSum {
    /// Shards `total` flat parameters across the ranks.
    pub fn new(total: usize, share: Share) -> Self {
        let ranges = shares(total, share.world);
        let length = ranges.get(share.rank).map_or(0, Range::len);
        Self { share, ranges, gradient: vec![0.0; length] }
    }

    pub fn owned(&self) -> Range<usize> {
        self.ranges.get(self.share.rank).cloned().unwrap_or(0..0)
    }

    /// Sums the ranks' `own` gradients in the library's order, and returns the norm of the whole sum.
    pub fn sum_fast(&mut self, ranks: &mut dyn Collective, own: &[f32]) -> Result<f64, CollectiveError> {
        ranks.reduce_scatter(own, &self.ranges, &mut self.gradient)?;
        self.compute_norm_fast(ranks)
    }

    /// Sends each lane's gradient to the owners of its shards, who add the lanes in order, as a single rank would.
    /// `packs` counts the packs of all ranks. Returns the norm of the whole sum.
    pub fn sum_in_order(
        &mut self,
        ranks: &mut dyn Collective,
        lanes: &[Buffer],
        packs: usize,
    ) -> Result<f64, CollectiveError> {
        let busy_lanes = packs.min(self.share.lanes);
        let Share { rank, world, .. } = self.share;
        let longest_shard = self.ranges.iter().map(Range::len).max().unwrap_or(0);
        let mut buffers = vec![vec![0.0; PIECE.min(self.gradient.len())]; world];

        for offset in (0..longest_shard).step_by(PIECE) {
            let own_piece = piece_at(&(0..self.gradient.len()), offset);
            let sum = &mut self.gradient[own_piece];

            // In each round, every rank sends the next of its own lanes.
            for round in 0..busy_lanes.div_ceil(world) {
                let lane_of = |sender: usize| round * world + sender;
                let own_lane = if lane_of(rank) < busy_lanes { &lanes[round][..] } else { &[] };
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
        self.compute_norm_in_order(ranks)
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
