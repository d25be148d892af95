//! Tracks training prompts that no worker could answer, to skip them in later steps and to detect a step whose prompts
//! all failed.

use quorum_core::Task;
use quorum_core::task::TaskKind;
use quorum_store::ledger::since;
use std::collections::BTreeMap;

/// The skipped prompts.
#[derive(Debug)]
pub(super) struct GivenUp {
    /// Maps each skipped training row, across all epochs, to the step after the one that first skipped it.
    rows: BTreeMap<u64, u64>,
    /// The task kind and step of the last skipped prompt, and how many of their prompts were skipped since startup.
    of: Option<(TaskKind, u64)>,
    skipped: u32,
}

impl GivenUp {
    pub(super) fn new(rows: BTreeMap<u64, u64>) -> Self {
        Self { rows, of: None, skipped: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Whether `step` skips `row`. The first `max_lag` steps never do, whatever the timing, since they may have been
    /// sampled before the row failed.
    pub(super) fn skips(&self, row: u64, step: u64, max_lag: u64) -> bool {
        self.rows.get(&row).is_some_and(|since| step >= since + max_lag)
    }

    pub(super) fn add(&mut self, row: u64, task: Task) {
        let since = since(task.purpose, task.step);
        self.rows.entry(row).and_modify(|first| *first = since.min(*first)).or_insert(since);
    }

    /// Counts one more skipped prompt of a step or of a teacher phase, and returns the total.
    pub(super) fn count(&mut self, task: Task) -> u32 {
        let of = Some((task.purpose, task.step));
        self.skipped = if self.of == of { self.skipped + 1 } else { 1 };
        self.of = of;
        self.skipped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_teachers_questions_are_not_those_of_the_step_that_follows() {
        let mut given_up = GivenUp::new(BTreeMap::new());
        let mut count = |kind, step| given_up.count(Task { purpose: kind, step, slot: 0 });
        assert_eq!([count(TaskKind::Teach, 0), count(TaskKind::Teach, 0)], [1, 2]);
        assert_eq!([count(TaskKind::Train, 0), count(TaskKind::Train, 0), count(TaskKind::Train, 1)], [1, 2, 1]);
    }

    #[test]
    fn what_may_have_been_sampled_before_is_asked_for_whenever_that_was() {
        let mut given_up = GivenUp::new([(7, 5)].into());
        given_up.add(7, Task { purpose: TaskKind::Train, step: 9, slot: 0 });
        given_up.add(8, Task { purpose: TaskKind::Teach, step: 9, slot: 0 });
        assert_eq!([4, 5, 6].map(|step| given_up.skips(7, step, 0)), [false, true, true]);
        assert_eq!([5, 6, 7].map(|step| given_up.skips(7, step, 2)), [false, false, true]);
        assert_eq!([8, 9].map(|step| given_up.skips(8, step, 0)), [false, true]);
    }
}
