//! Training prompts that nobody could answer: they are not asked for again, and a step without any other is no step.

use quorum_core::Task;
use quorum_core::purpose::Purpose;
use quorum_store::ledger::since;
use std::collections::BTreeMap;

/// What was given up.
#[derive(Debug)]
pub(super) struct GivenUp {
    /// Rows of the training data, over all epochs, and the step after the first one that gave them up.
    rows: BTreeMap<u64, u64>,
    /// What was asked last, and how many of its slots were given up since this start.
    of: Option<(Purpose, u64)>,
    slots: u32,
}

impl GivenUp {
    pub(super) fn new(rows: BTreeMap<u64, u64>) -> Self {
        Self { rows, of: None, slots: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Whether `step` does not ask for a row. Steps that may have been sampled before the row was given up do, whenever that was: `max_lag` of them.
    pub(super) fn spares(&self, row: u64, step: u64, max_lag: u64) -> bool {
        self.rows.get(&row).is_some_and(|since| step >= since + max_lag)
    }

    pub(super) fn add(&mut self, row: u64, task: Task) {
        let since = since(task.purpose, task.step);
        self.rows.entry(row).and_modify(|first| *first = since.min(*first)).or_insert(since);
    }

    /// Counts one more slot of a step, or of a lesson; how many there are now.
    pub(super) fn count(&mut self, task: Task) -> u32 {
        let of = Some((task.purpose, task.step));
        self.slots = if self.of == of { self.slots + 1 } else { 1 };
        self.of = of;
        self.slots
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_teachers_questions_are_not_those_of_the_step_that_follows() {
        let mut given_up = GivenUp::new(BTreeMap::new());
        let mut count = |purpose, step| given_up.count(Task { purpose, step, slot: 0 });
        assert_eq!([count(Purpose::Teach, 0), count(Purpose::Teach, 0)], [1, 2]);
        assert_eq!([count(Purpose::Train, 0), count(Purpose::Train, 0), count(Purpose::Train, 1)], [1, 2, 1]);
    }

    #[test]
    fn what_may_have_been_sampled_before_is_asked_for_whenever_that_was() {
        let mut given_up = GivenUp::new([(7, 5)].into());
        given_up.add(7, Task { purpose: Purpose::Train, step: 9, slot: 0 });
        given_up.add(8, Task { purpose: Purpose::Teach, step: 9, slot: 0 });
        assert_eq!([4, 5, 6].map(|step| given_up.spares(7, step, 0)), [false, true, true]);
        assert_eq!([5, 6, 7].map(|step| given_up.spares(7, step, 2)), [false, false, true]);
        assert_eq!([8, 9].map(|step| given_up.spares(8, step, 0)), [false, true]);
    }
}
