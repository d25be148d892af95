//! Chooses the shares in which each pool's sources are mixed, by a run's rules.

use super::disputes::{Dispute, LabelledPool, list_disputes};
use super::reliability::fit_adjustments;
use super::sources::Mixing;
use super::takeover::choose_takeover;

/// A labelled row is predicted with weights that were fitted without the rows of its fold.
const FOLDS: usize = 5;
/// More disputes would take longer to fit, and change little. Each pool gets its part, but at least the second number.
const MOST_DISPUTES: usize = 1000;
const MOST_OF_A_POOL: usize = 50;
/// A voter keeps at least this part of its label-free weight.
const LEAST_KEPT: f64 = 0.05;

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
    let choose_alone = |pool: &LabelledPool| {
        let mut labels = pool.labels.to_vec();
        labels.sort_by_key(|label| label.row);
        let by_source = match pool.sources.mixing {
            Mixing::Fitted => pool.sources.fit_mixture(&labels),
            _ => choose_takeover(pool.sources, &labels),
        };
        Shares { by_source, held_out: Vec::new() }
    };
    match pools.first().map(|pool| pool.sources.mixing) {
        Some(Mixing::Adjusted) => adjust_weights(pools, weights, skips_much),
        _ => pools.iter().map(choose_alone).collect(),
    }
}

fn adjust_weights(pools: &[LabelledPool], weights: &[&[f32]], skips_much: bool) -> Vec<Shares> {
    let voters = pools[0].sources.voters();
    let most = (MOST_DISPUTES / pools.len()).max(MOST_OF_A_POOL);
    let disputes = if voters > 1 { list_disputes(pools, skips_much, most) } else { Vec::new() };
    let fit_without = |fold: Option<usize>| {
        let is_kept = |dispute: &&Dispute| Some(dispute.row % FOLDS) != fold;
        fit_adjustments(&Vec::from_iter(disputes.iter().filter(is_kept)), weights, voters)
    };
    let fitted = fit_without(None);
    let folds = if fitted.is_some() { FOLDS } else { 0 };
    let held_out = Vec::from_iter((0..folds).map(|fold| fit_without(Some(fold))));

    let to_shares = |pool: usize, fitted: &Option<Vec<Vec<f64>>>| {
        let mut shares = vec![1.0];
        for at in 0..2 * voters {
            let weight = weights[pool].get(at % voters).copied().map_or(0.0, f64::from);
            let adjustment = fitted.as_ref().map_or(0.0, |fitted| fitted[pool][at]);
            shares.push(adjustment.max((LEAST_KEPT - 1.0) * weight));
        }
        shares
    };
    let of_pool = |pool: usize| Shares {
        by_source: to_shares(pool, &fitted),
        held_out: held_out.iter().map(|fitted| to_shares(pool, fitted)).collect(),
    };
    (0..pools.len()).map(of_pool).collect()
}
