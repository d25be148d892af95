//! Which training rows each step and each teacher generation gets. It depends only on the configuration and the data.

use quorum_core::RunConfig;
use quorum_data::{Dataset, RowOrder};
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

/// Number of steps whose prompt order is cached, so that a lease does not reshuffle the data set.
const CACHED_ORDERS: usize = 4;

/// A step's refill prompts come from this many following steps. It needs at most one step's worth, and as many again
/// can be skipped for being the step's own or for being duplicates.
const REFILL_STEPS: u64 = 3;

/// The prompts of the latest steps that were asked for, oldest first.
#[derive(Default)]
pub(crate) struct OrderCache(Mutex<Vec<(u64, Arc<[usize]>)>>);

impl OrderCache {
    /// Training-data indices of the prompts of `step`, in order, followed by its refill prompts.
    pub fn get(&self, config: &RunConfig, train_len: usize, step: u64) -> Arc<[usize]> {
        let mut orders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, order)) = orders.iter().find(|(cached_step, _)| *cached_step == step) {
            return order.clone();
        }

        let mut order = RowOrder::new(config, train_len).list_step(step);
        order.extend(list_refill_prompts(config, train_len, step));
        let order: Arc<[usize]> = order.into();

        if orders.len() >= CACHED_ORDERS {
            orders.remove(0);
        }
        orders.push((step, order.clone()));
        order
    }
}

/// Maximum number of extra prompts per step that replace groups without a reward signal.
pub(crate) fn count_refill_prompts(config: &RunConfig, train_len: usize) -> usize {
    if !config.objective.kind.samples() {
        return 0;
    }
    let per_step = config.rollout.prompts_per_step as usize;
    let other_rows = train_len.saturating_sub(per_step);
    (config.rollout.refill as usize).min(per_step).min(other_rows)
}

/// Training-data indices of the refill prompts of `step`.
fn list_refill_prompts(config: &RunConfig, train_len: usize, step: u64) -> Vec<usize> {
    let count = count_refill_prompts(config, train_len);
    if count == 0 {
        return Vec::new();
    }
    RowOrder::new(config, train_len).list_after_step(step, count)
}

/// The questions of each teacher generation, by its version. With a schema, they are the cells of its prompts.
pub(crate) fn list_teacher_questions(config: &RunConfig, data: &Dataset) -> BTreeMap<u64, Vec<usize>> {
    let cells_per_row = data.schema().map_or(1, |schema| schema.questions.len());
    let mut by_version = BTreeMap::new();
    for steps in config.teacher_rounds() {
        let version = steps.start;
        let rows = list_distinct_prompts(config, data.input_rows().len(), steps);
        let cells = rows.into_iter().flat_map(|row| row * cells_per_row..(row + 1) * cells_per_row);
        by_version.insert(version, cells.collect());
    }
    by_version
}

/// The prompts of these steps in training order, and then their refill prompts, each once.
fn list_distinct_prompts(config: &RunConfig, train_len: usize, steps: Range<u64>) -> Vec<usize> {
    let rollout = &config.rollout;
    let per_step = rollout.prompts_per_step as usize;
    // Any run of steps as long as two epochs has every row, so the steps after it add none.
    let two_epochs = (2 * train_len).div_ceil(per_step.max(1)) as u64;
    let first_steps = steps.start..steps.end.min(steps.start + two_epochs);
    let mut rows = RowOrder::new(config, train_len).list_steps(first_steps);

    // Only the last steps refill from beyond the range.
    let last_steps = steps.end.saturating_sub(REFILL_STEPS).max(steps.start)..steps.end;
    for step in last_steps {
        rows.extend(list_refill_prompts(config, train_len, step));
    }

    let mut seen = HashSet::new();
    rows.retain(|row| seen.insert(*row));
    rows
}

/// Training-data indices of `count` anchors. They are the rows that are trained on last, if at all.
pub(crate) fn list_anchors(config: &RunConfig, train_len: usize, count: usize) -> Vec<usize> {
    if count == 0 {
        return Vec::new();
    }
    let first_epoch = quorum_data::order(config.run.seed, 0, train_len);
    first_epoch.into_iter().rev().take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_long_round_lists_each_row_once_without_walking_all_steps() {
        let mut config = RunConfig::default();
        config.rollout.prompts_per_step = 4;
        let rows = list_distinct_prompts(&config, 50, 3..1 << 40);
        let mut walked = RowOrder { per_step: 4, ..RowOrder::new(&config, 50) }.list_steps(3..100);
        let mut seen = HashSet::new();
        walked.retain(|row| seen.insert(*row));
        assert_eq!(rows, walked);
    }
}
