//! An engine's credit for leases. It has memory for `cluster.prompts_per_lease` prompts with all their responses at full length; a prompt whose responses
//! end gives its part back bit by bit, and what is free is leased anew. So the batch stays full, and the bound of `coordinator plan` holds.

use tokio::sync::watch;

/// Units of a prompt whose responses all live.
const WHOLE: u64 = 1 << 10;
/// Leases are asked for once this part of the room is free: a call for each prompt would cost the coordinator more than it gains.
const PART: u32 = 8;

/// The room of one engine.
pub struct Room {
    prompts: u32,
    taken: watch::Sender<u64>,
}

/// What one prompt holds of it, until it is dropped.
pub struct Share {
    units: u64,
    taken: watch::Sender<u64>,
}

impl Room {
    /// Empty, for so many prompts.
    pub fn new(prompts: u32) -> Self {
        Self { prompts, taken: watch::Sender::new(0) }
    }

    /// The share of a prompt that was leased.
    pub fn take(&self) -> Share {
        self.taken.send_modify(|taken| *taken += WHOLE);
        Share { units: WHOLE, taken: self.taken.clone() }
    }

    /// Ends when no prompt is left in it.
    pub async fn emptied(&self) {
        let _ = self.taken.subscribe().wait_for(|taken| *taken == 0).await;
    }

    /// Whole prompts that fit, once they are worth a call.
    pub async fn credit(&self) -> u32 {
        let free = |taken: &u64| self.prompts.saturating_sub(taken.div_ceil(WHOLE) as u32);
        let mut taken = self.taken.subscribe();
        let enough = taken.wait_for(|taken| free(taken) >= self.prompts.div_ceil(PART)).await;
        enough.map_or(0, |taken| free(&taken))
    }
}

impl Share {
    /// Keeps `left` of the `all` tokens that the prompt could come to at first. It never grows.
    pub fn shrink(&mut self, left: usize, all: usize) {
        let freed = self.units.saturating_sub((WHOLE * left as u64).div_ceil(all.max(1) as u64));
        if freed > 0 {
            self.units -= freed;
            // The worker is woken for whole prompts only.
            self.taken.send_if_modified(|taken| {
                *taken -= freed;
                taken.div_ceil(WHOLE) < (*taken + freed).div_ceil(WHOLE)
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
        let room = Room::new(16);
        let mut shares: Vec<Share> = (0..16).map(|_| room.take()).collect();
        let mut waiting = Box::pin(room.credit());
        shares[..3].iter_mut().for_each(|share| share.shrink(50, 100));
        shares[3].shrink(5001, 10_000);
        assert_eq!(waiting.as_mut().now_or_never(), None, "just less than two prompts");
        shares[3].shrink(1, 2);
        assert_eq!(waiting.now_or_never(), Some(2));
        shares[3].shrink(2, 2);
        shares.pop();
        assert_eq!(room.credit().now_or_never(), Some(3));
        shares.clear();
        assert_eq!(room.credit().now_or_never(), Some(16));
    }
}
