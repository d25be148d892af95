//! What all hosts of a run share: the time, the faults that are in force, the history. One thread runs them all.

use crate::disk::Unsynced;
use crate::entropy::Dice;
use crate::history::History;
use crate::scenario::{Fault, Host};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

thread_local! {
    static WORLD: RefCell<World> = RefCell::new(World::new(0));
}

pub struct World {
    pub now: Duration,
    pub dice: Dice,
    pub history: History,
    pub faults: Vec<Fault>,
    /// Writes so far, to sockets and ledger.
    pub writes: u64,
    /// The write that kills whoever makes it.
    pub cut: u64,
    /// Writes that a host has left.
    pub fuses: BTreeMap<IpAddr, u64>,
    /// Hosts that were killed. One runs on to the end of its tick, but reaches neither network nor ledger.
    pub dead: BTreeSet<IpAddr>,
    /// Jumps that clocks are still to make.
    pub jumps: BTreeMap<Host, Duration>,
    pub unsynced: Vec<Unsynced>,
}

/// Looks at the world; `look` must not log, nor touch network or ledger.
pub fn world<T>(look: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(look)
}

/// Takes the time of something that `host` does, which is `usual` on average.
pub async fn work(host: Host, usual: Duration) {
    let mut left = world(|w| usual * w.dice.within(50..150) as u32 / 100);
    while !left.is_zero() {
        let part = left.min(Duration::from_millis(100));
        let slowness = if world(|w| w.faults.contains(&Fault::Slow(host))) { 20 } else { 1 };
        tokio::time::sleep(part * slowness).await;
        left -= part;
    }
}

impl World {
    pub fn new(seed: u64) -> Self {
        Self {
            now: Duration::ZERO,
            dice: Dice::new("world", seed),
            history: History::default(),
            faults: Vec::new(),
            writes: 0,
            cut: 0,
            fuses: BTreeMap::new(),
            dead: BTreeSet::new(),
            jumps: BTreeMap::new(),
            unsynced: Vec::new(),
        }
    }

    /// The failpoint of every write: whether the host lives to make it.
    pub fn survives_write(&mut self, host: IpAddr) -> bool {
        self.writes += 1;
        let left = self.fuses.get_mut(&host).map(|left| std::mem::replace(left, left.saturating_sub(1)));
        if self.writes == self.cut || left == Some(1) {
            self.dead.insert(host);
        }
        !self.dead.contains(&host)
    }
}
