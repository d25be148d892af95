//! Connection permits. When all are taken, callers that have been served take priority over strangers, which have made
//! no request yet.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// How long to wait for an evicted stranger to release its permit.
const LEAVING: Duration = Duration::from_secs(1);

/// Strangers in arrival order. A message on the channel evicts one; dropping the sender lets it stay.
#[derive(Clone, Default)]
struct Strangers(Arc<Mutex<BTreeMap<u64, oneshot::Sender<()>>>>);

impl Strangers {
    fn held(&self) -> MutexGuard<'_, BTreeMap<u64, oneshot::Sender<()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Permits {
    free: Arc<Semaphore>,
    strangers: Strangers,
    /// Sequence number of the next caller.
    next: u64,
}

/// A connection permit, released on drop.
pub(super) struct Permit {
    pub guest: Guest,
    pub word: oneshot::Receiver<()>,
    _permit: OwnedSemaphorePermit,
}

/// Where a connection comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// From this process's own account, to a listener on loopback. That includes the account's SSH tunnels.
    Owner,
    /// From any other account, to a listener on loopback. Root is one too, because it may forward for others.
    OtherAccount,
    /// From anywhere, to a listener beyond loopback.
    Network,
}

/// The caller at the other end of a connection; cheap to clone.
#[derive(Clone)]
pub struct Guest {
    number: u64,
    pub peer: SocketAddr,
    pub origin: Origin,
    strangers: Strangers,
}

impl Guest {
    /// Records that the caller made an authorized request, so it can no longer be evicted.
    pub fn welcome(&self) {
        self.strangers.held().remove(&self.number);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.guest.welcome();
    }
}

impl Permits {
    pub(super) fn new(most: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(most)), strangers: Strangers::default(), next: 0 }
    }

    /// Returns a free permit for `peer`, or evicts the oldest stranger for one. `None` if every caller has been served.
    pub(super) async fn take(&mut self, peer: SocketAddr, origin: Origin) -> Option<Permit> {
        let permit = match self.free.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                let (_, first) = self.strangers.held().pop_first()?;
                // An error means that the connection is already closing.
                let _ = first.send(());
                tokio::time::timeout(LEAVING, self.free.clone().acquire_owned()).await.ok()?.ok()?
            }
        };
        let guest = Guest { number: self.next, peer, origin, strangers: self.strangers.clone() };
        self.next += 1;
        let (go, word) = oneshot::channel();
        self.strangers.held().insert(guest.number, go);
        Some(Permit { guest, word, _permit: permit })
    }
}
