//! A step budget that bounds the cost of any answer by its length.

use std::cell::Cell;

/// Steps allowed per byte. A step is about 0.1 µs: one token scanned, one node evaluated, or one field multiplication
/// by a variable's power.
pub(super) const STEPS_A_BYTE: u64 = 60;
/// Additional steps for every answer, so that short answers with a costly function (`20!`) are still evaluated.
pub(super) const STEPS_FREE: u64 = 3000;

/// The step budget of one answer.
#[derive(Debug)]
pub(super) struct Budget {
    used: Cell<u64>,
    limit: u64,
}

impl Budget {
    /// The budget for an answer of `bytes` bytes.
    pub fn for_bytes(bytes: usize) -> Self {
        Self { used: Cell::new(0), limit: STEPS_FREE + STEPS_A_BYTE * bytes as u64 }
    }

    /// Charges `steps`; `None` once the budget is exceeded, and the answer is then compared as text.
    pub fn spend(&self, steps: usize) -> Option<()> {
        let used = self.used.get().saturating_add(steps as u64);
        self.used.set(used.min(self.limit + 1));
        (used <= self.limit).then_some(())
    }

    /// Steps counted so far.
    pub fn used(&self) -> u64 {
        self.used.get()
    }

    /// Whether the budget has been exceeded. Results computed after that are unreliable.
    pub fn is_over(&self) -> bool {
        self.used.get() > self.limit
    }
}
