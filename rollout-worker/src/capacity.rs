//! An engine's lease capacity: memory for `cluster.prompts_per_lease` prompts with all responses at full length. A
//! prompt releases its share as its responses end, and free capacity is leased again. This keeps the batch full and
//! within the bound of `quorum plan`.

use tokio::sync::watch;

/// Units held by a prompt whose responses are all still running.
const UNITS_PER_PROMPT: u64 = 1 << 10;
/// Leases are requested once 1/`REFILL_DIVISOR` of the capacity is free.
/// One call per prompt would cost the coordinator more than it gains.
const REFILL_DIVISOR: u32 = 8;

/// The capacity of one engine.
pub struct Capacity {
    prompts: u32,
    taken: watch::Sender<u64>,
}

/// One prompt's share of the capacity, released on drop.
pub struct Share {
    units: u64,
    taken: watch::Sender<u64>,
}

impl Capacity {
    /// Creates an unused capacity of `prompts` prompts.
    pub fn new(prompts: u32) -> Self {
        Self { prompts, taken: watch::Sender::new(0) }
    }

    /// Takes a full share for a newly leased prompt.
    pub fn take(&self) -> Share {
        self.taken.send_modify(|taken| *taken += UNITS_PER_PROMPT);
        Share { units: UNITS_PER_PROMPT, taken: self.taken.clone() }
    }

    /// Waits until all shares are released.
    pub async fn emptied(&self) {
        let _ = self.taken.subscribe().wait_for(|taken| *taken == 0).await;
    }

    /// Waits until enough capacity is free for a lease request, and returns how many whole prompts fit.
    pub async fn credit(&self) -> u32 {
        let free_prompts = |taken: &u64| self.prompts.saturating_sub(taken.div_ceil(UNITS_PER_PROMPT) as u32);
        let mut taken = self.taken.subscribe();
        let enough = taken.wait_for(|taken| free_prompts(taken) >= self.prompts.div_ceil(REFILL_DIVISOR)).await;
        enough.map_or(0, |taken| free_prompts(&taken))
    }
}

impl Share {
    /// Shrinks the share to `left` of the prompt's initial maximum of `all` tokens. A share never grows.
    pub fn shrink(&mut self, left: usize, all: usize) {
        let needed = (UNITS_PER_PROMPT * left as u64).div_ceil(all.max(1) as u64);
        let freed = self.units.saturating_sub(needed);
        if freed > 0 {
            self.units -= freed;
            // Wake the worker only when another whole prompt fits.
            self.taken.send_if_modified(|taken| {
                let prompts_before = taken.div_ceil(UNITS_PER_PROMPT);
                *taken -= freed;
                taken.div_ceil(UNITS_PER_PROMPT) < prompts_before
            });
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink(0, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn parts_of_several_prompts_add_up_to_credit() {
        let capacity = Capacity::new(16);
        let mut shares: Vec<Share> = (0..16).map(|_| capacity.take()).collect();
        let mut waiting = Box::pin(capacity.credit());
        shares[..3].iter_mut().for_each(|share| share.shrink(50, 100));
        shares[3].shrink(5001, 10_000);
        assert_eq!(waiting.as_mut().now_or_never(), None, "just less than two prompts");
        shares[3].shrink(1, 2);
        assert_eq!(waiting.now_or_never(), Some(2));
        shares[3].shrink(2, 2);
        shares.pop();
        assert_eq!(capacity.credit().now_or_never(), Some(3));
        shares.clear();
        assert_eq!(capacity.credit().now_or_never(), Some(16));
    }
}
