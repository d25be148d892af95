//! Indexes a run's groups by question, in order.

use std::collections::{HashMap, VecDeque};

/// Maximum groups indexed; longer runs keep the newest.
const MAX_GROUPS: usize = 200_000;

/// (step, prompt index) of the groups of each question.
#[derive(Debug, Default)]
pub struct Visits {
    by_prompt: HashMap<u64, VecDeque<(u64, u32)>>,
    order: VecDeque<u64>,
    /// Groups of the newest step seen. That step may still get more, so it is read again.
    open: Vec<(u64, u32)>,
    next: u64,
}

impl Visits {
    /// Step to read from: the newest one again, because it may have been open.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Adds a group; duplicates are ignored.
    pub fn push(&mut self, step: u64, prompt_index: u32, prompt: u64) {
        if step > self.next {
            self.open.clear();
            self.next = step;
        }
        if step < self.next || self.open.contains(&(step, prompt_index)) {
            return;
        }
        self.open.push((step, prompt_index));
        self.by_prompt.entry(prompt).or_default().push_back((step, prompt_index));
        self.order.push_back(prompt);
        if self.order.len() > MAX_GROUPS
            && let Some(oldest) = self.order.pop_front()
            && let Some(visits) = self.by_prompt.get_mut(&oldest)
        {
            visits.pop_front();
            if visits.is_empty() {
                self.by_prompt.remove(&oldest);
            }
        }
    }

    /// Groups of a question, oldest first.
    pub fn find_groups(&self, prompt: u64) -> Vec<(u64, u32)> {
        self.by_prompt.get(&prompt).map(|v| v.iter().copied().collect()).unwrap_or_default()
    }

    /// The question's last group before `step`.
    pub fn before(&self, prompt: u64, step: u64) -> Option<(u64, u32)> {
        self.by_prompt.get(&prompt)?.iter().rev().find(|(s, _)| *s < step).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_step_is_read_again_without_doubles() {
        let mut v = Visits::default();
        for (step, prompt_index, prompt) in [(0, 0, 7), (0, 1, 8), (1, 0, 7)] {
            v.push(step, prompt_index, prompt);
        }
        assert_eq!(v.next(), 1);
        for (step, prompt_index, prompt) in [(1, 0, 7), (1, 1, 9), (2, 0, 7)] {
            v.push(step, prompt_index, prompt);
        }
        assert_eq!(v.find_groups(7), [(0, 0), (1, 0), (2, 0)]);
        assert_eq!((v.find_groups(9), v.before(7, 2), v.before(7, 0)), (vec![(1, 1)], Some((1, 0)), None));
    }
}
