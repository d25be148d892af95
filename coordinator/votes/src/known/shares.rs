//! Chooses the shares in which each pool's sources are mixed.

use super::better_voter::favour_better_voter;
use super::disputes::{Dispute, LabelledPool, list_disputes};
use super::reliability::fit_adjustments;

/// A labelled row is predicted with weights that were fitted without the rows of its fold.
const FOLDS: usize = 5;
/// More disputes would take longer to fit, and change little. Each pool gets its part, but at least the second number.
const MAX_DISPUTES: usize = 1000;
const MAX_PER_POOL: usize = 50;
/// A voter keeps at least this part of its label-free weight.
const MIN_KEPT: f64 = 0.05;

/// A share for each source of a pool.
#[derive(Default)]
pub(super) struct Shares {
    pub by_source: Vec<f64>,
    /// The same without each fold of the labels; empty if they are the same.
    held_out: Vec<Vec<f64>>,
}

impl Shares {
    /// The shares that a labelled row's own label has played no part in.
    pub fn hold_out(&self, row: usize) -> &[f64] {
        self.held_out.get(row % FOLDS).unwrap_or(&self.by_source)
    }
}

/// `weights` has the voters' label-free weights in each pool. `skips_much` is as for [`list_disputes`].
pub(super) fn choose_shares(pools: &[LabelledPool], weights: &[&[f32]], skips_much: bool) -> Vec<Shares> {
    let Some(first) = pools.first() else { return Vec::new() };
    let voters = first.sources.voters();
    let most = (MAX_DISPUTES / pools.len()).max(MAX_PER_POOL);
    let disputes = if voters > 1 { list_disputes(pools, skips_much, most) } else { Vec::new() };
    let fit_without = |fold: Option<usize>| {
        let is_kept = |dispute: &&Dispute| Some(dispute.row % FOLDS) != fold;
        fit_shares(pools, weights, &Vec::from_iter(disputes.iter().filter(is_kept)))
    };

    let mut all = Vec::new();
    for by_source in fit_without(None) {
        all.push(Shares { by_source, held_out: Vec::new() });
    }
    let is_adjusted = |shares: &Shares| shares.by_source[1..].iter().any(|share| *share != 0.0);
    if all.iter().any(is_adjusted) {
        for fold in 0..FOLDS {
            for (shares, held_out) in all.iter_mut().zip(fit_without(Some(fold))) {
                shares.held_out.push(held_out);
            }
        }
    }
    all
}

/// Fits each pool's shares to these disputes, which are in the order of their pools.
fn fit_shares(pools: &[LabelledPool], weights: &[&[f32]], disputes: &[&Dispute]) -> Vec<Vec<f64>> {
    let voters = pools[0].sources.voters();
    let adjustments = fit_adjustments(disputes, weights, voters);
    let mut by_pool = Vec::new();
    for (index, pool) in pools.iter().enumerate() {
        let mut shares = vec![1.0];
        for at in 0..2 * voters {
            let weight = weights[index].get(at % voters).copied().map_or(0.0, f64::from);
            let adjustment = adjustments.as_ref().map_or(0.0, |adjustments| adjustments[index][at]);
            shares.push(adjustment.max((MIN_KEPT - 1.0) * weight));
        }
        let own = Vec::from_iter(disputes.iter().copied().filter(|dispute| dispute.pool == index));
        shares = favour_better_voter(pool.sources, &own, shares);
        by_pool.push(shares);
    }
    by_pool
}
