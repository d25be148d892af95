//! Which part of a gradient batch a rank computes: whole lanes, so that each lane sums what it sums in a learner of one
//! rank, or an equal part of the tokens.

/// A rank's position in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Share {
    pub rank: usize,
    pub world: usize,
    /// Lanes of the whole group: pack i of a gradient batch belongs to lane i % lanes, lane l to rank l % world.
    pub lanes: usize,
}

impl Share {
    /// Everything, on one rank.
    pub fn all(lanes: usize) -> Self {
        Self { rank: 0, world: 1, lanes: lanes.max(1) }
    }

    /// The rank of pack `i` of a gradient batch.
    pub fn owner(&self, i: usize) -> usize {
        i % self.lanes % self.world
    }

    /// Whether pack `i` of a gradient batch is of this rank.
    pub fn owns(&self, i: usize) -> bool {
        self.owner(i) == self.rank
    }

    /// Lanes of this rank: number k of them is lane `k·world + rank` of the group.
    /// Its packs go round them as the packs of all ranks go round all lanes.
    pub fn own_lanes(&self) -> usize {
        self.lanes.saturating_sub(self.rank).div_ceil(self.world)
    }
}

/// The bin of each item: the largest first, each into the bin that holds least so far.
pub(crate) fn balance(sizes: &[usize], bins: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..sizes.len()).collect();
    order.sort_by_key(|&i| std::cmp::Reverse(sizes[i]));
    let mut held = vec![0; bins.max(1)];
    let mut bin_of = vec![0; sizes.len()];
    for i in order {
        bin_of[i] = (0..held.len()).min_by_key(|&bin| held[bin]).unwrap_or(0);
        held[bin_of[i]] += sizes[i];
    }
    bin_of
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_packs_go_round_own_lanes_as_all_packs_go_round_all_lanes() {
        for lanes in 1..=9 {
            for world in 1..=lanes {
                let shares: Vec<Share> = (0..world).map(|rank| Share { rank, world, lanes }).collect();
                assert_eq!(shares.iter().map(Share::own_lanes).sum::<usize>(), lanes);
                for share in &shares {
                    let own = (0..40).filter(|i| share.owns(*i));
                    for (k, i) in own.enumerate() {
                        let lane = k % share.own_lanes() * world + share.rank;
                        assert_eq!(lane, i % lanes, "pack {i} of rank {} of {world}, {lanes} lanes", share.rank);
                    }
                }
                let owners = |i: usize| shares.iter().filter(|s| s.owns(i)).count();
                assert!((0..40).all(|i| owners(i) == 1), "every pack has one owner");
            }
        }
    }
}
