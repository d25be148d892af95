//! The rows of packs as a forest, for a recurrence: a row goes on from its parent's state, which is copied where
//! responses part.

use crate::kernels::norm::add_assign;
use crate::kernels::packs::{PackRows, Run};

pub struct Tree {
    /// A parent comes before its children.
    parents: Vec<Option<usize>>,
    /// Which state a row works on. An only child keeps its parent's.
    state_indices: Vec<usize>,
    states: usize,
}

impl Tree {
    pub fn new(packs: &[PackRows], n: usize) -> Self {
        let mut parents: Vec<_> = (0..n).map(|row| row.checked_sub(1)).collect();
        let last = |run: &Run| run.start + run.len - 1;
        for pack in packs {
            if let Some(run) = &pack.prefix {
                parents[run.start] = pack.continued.map(|[shared, _]| last(&shared));
            }
            pack.branches.iter().for_each(|run| parents[run.start] = pack.prefix.as_ref().map(last));
            for [stem, own] in pack.forks.iter().filter_map(|path| path.last_chunk()) {
                parents[own.start] = Some(last(stem));
            }
        }
        let mut children = vec![0; n];
        let mut state_indices = vec![0; n];
        let mut states = 0;
        parents.iter().flatten().for_each(|&parent| children[parent] += 1);
        for (row, parent) in parents.iter().enumerate() {
            state_indices[row] = parent.filter(|&p| children[p] == 1).map_or(states, |p| state_indices[p]);
            states = states.max(state_indices[row] + 1);
        }
        Self { parents, state_indices, states }
    }

    /// The row, its parent, and so on.
    pub fn lineage(&self, row: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(row), |&row| self.parents[row])
    }

    /// The index of the state that a row's state is copied from, if the row starts a branch.
    fn fork(&self, row: usize) -> Option<usize> {
        self.parents[row]
            .map(|parent| self.state_indices[parent])
            .filter(|&state_index| state_index != self.state_indices[row])
    }

    /// Gives each row the state of `size` elements that its parent left, or zeros.
    pub fn forward(&self, size: usize, mut step: impl FnMut(usize, &mut [f32])) {
        let mut states = vec![0.0; self.states * size];
        for (row, state_index) in self.state_indices.iter().enumerate() {
            if let Some(from) = self.fork(row) {
                states.copy_within(from * size..(from + 1) * size, state_index * size);
            }
            step(row, &mut states[state_index * size..][..size]);
        }
    }

    /// Gives each row, last first, the sum of what its children left.
    pub fn backward(&self, size: usize, mut step: impl FnMut(usize, &mut [f32])) {
        let mut states = vec![0.0; self.states * size];
        for (row, state_index) in self.state_indices.iter().enumerate().rev() {
            let (earlier, own) = states.split_at_mut(state_index * size);
            step(row, &mut own[..size]);
            if let Some(to) = self.fork(row) {
                add_assign(&mut earlier[to * size..][..size], &own[..size]);
            }
        }
    }
}
