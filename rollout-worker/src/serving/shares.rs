//! Divides the leases of one reply among idle engines.

/// What a lease call asked for.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeaseSize {
    /// The engines that were idle when the call began.
    pub engines: usize,
    pub prompts_per_engine: u32,
}

impl LeaseSize {
    pub fn capacity(self) -> u32 {
        self.prompts_per_engine.saturating_mul(self.engines as u32)
    }
}

/// Splits leases evenly among at most `idle` engines. More engines may have become idle while the call waited. After a
/// full reply, they get nothing, so that they ask for full leases of their own.
pub(super) fn split_among_engines<T: Clone>(mut leases: &[T], request: LeaseSize, idle: usize) -> Vec<Vec<T>> {
    let is_full = leases.len() >= request.capacity() as usize;
    let engines = if is_full { request.engines } else { idle };
    let mut shares = Vec::new();
    for engines_left in (1..=engines.min(leases.len())).rev() {
        let (share, rest) = leases.split_at(leases.len().div_ceil(engines_left));
        shares.push(share.to_vec());
        leases = rest;
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_shares(leases: usize, engines: usize, idle: usize) -> Vec<usize> {
        let all = Vec::from_iter(0..leases);
        let shares = split_among_engines(&all, LeaseSize { engines, prompts_per_engine: 16 }, idle);
        assert_eq!(shares.concat(), all);
        shares.iter().map(Vec::len).collect()
    }

    #[test]
    fn a_call_for_one_engine_does_not_occupy_all_that_became_idle() {
        assert_eq!(count_shares(16, 1, 8), [16]);
        assert_eq!(count_shares(112, 7, 7), [16; 7]);
    }

    #[test]
    fn the_last_leases_spread_over_all_idle_engines() {
        assert_eq!(count_shares(9, 1, 8), [2, 1, 1, 1, 1, 1, 1, 1]);
        assert_eq!(count_shares(3, 8, 8), [1, 1, 1]);
        assert!(count_shares(0, 1, 1).is_empty());
    }
}
