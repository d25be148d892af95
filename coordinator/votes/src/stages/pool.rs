//! Applies the pool's steps, with [`quorum_core::pool`]: the prior correction, similar images and selection.

use crate::table::{Pool, Row, Table};
use quorum_core::RunConfig;
use quorum_core::pool::{self, pseudo_labels};
use quorum_core::vote::{Outcome, VoteRule};

/// Fills in [`Row::pooled`] and [`Row::label_free`].
pub(crate) fn apply_pool_steps(table: &mut Table, threads: usize) {
    for pool in &mut table.pools {
        if table.config.pool.is_on() && pool.open_field().is_none() {
            find_pseudo_labels(pool, table.config, threads);
        }
        for row in &mut pool.rows {
            row.is_pooled = row.pseudo_label().is_some();
            row.label_free = match row.pseudo_label() {
                Some(label) => label.candidates.iter().map(|one| (one.answer, one.confidence)).collect(),
                None => row.own.clone(),
            };
        }
    }
}

fn find_pseudo_labels(pool: &mut Pool, config: &RunConfig, threads: usize) {
    // The features are large, so they move into the input and back.
    let mut inputs = Vec::new();
    for (at, row) in pool.rows.iter_mut().enumerate() {
        inputs.push(pool::Row {
            question: if pool.one_question { 0 } else { at },
            answers: row.own.clone(),
            voted: row.is_voted(),
            eligible: passes_filters(row, &config.vote),
            features: row.features.take(),
        });
    }
    let labels = pseudo_labels(&inputs, &pool.choose_steps(config), threads);
    for (row, input) in pool.rows.iter_mut().zip(inputs) {
        row.features = input.features;
    }
    for (row, label) in pool.rows.iter_mut().zip(labels) {
        row.pooled = Some(label);
    }
}

/// The pool can break a tie, but does not overrule the filters of `[vote]`.
fn passes_filters(row: &Row, rule: &VoteRule) -> bool {
    if !row.is_voted() {
        return row.own.first().is_some_and(|(_, probability)| (rule.band_low..=rule.band_high).contains(probability));
    }
    let vote = row.stored.vote.recounted(rule);
    vote.outcome.has_winner() || (vote.outcome == Outcome::Tie && vote.agreement >= rule.band_low)
}
