//! Who may stay when every connection is taken: callers that were served, before strangers, who have asked for nothing yet.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Time for a stranger to leave when its permit is wanted.
const LEAVING: Duration = Duration::from_secs(1);

/// Strangers in the order in which they came. Each hears through its channel that it must go, or, when the sender is dropped, that it may stay.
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
    /// Number of the next caller.
    next: u64,
}

/// A place among the connections; free again when dropped.
pub(super) struct Permit {
    pub guest: Guest,
    pub word: oneshot::Receiver<()>,
    _permit: OwnedSemaphorePermit,
}

/// The caller at the other end of a connection; cheap to clone.
#[derive(Clone)]
pub struct Guest {
    number: u64,
    /// Its address.
    pub peer: SocketAddr,
    strangers: Strangers,
}

impl Guest {
    /// It made a request that may be served: from now on it keeps its connection.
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

    /// A permit for `peer`: a free one, or that of the stranger who came first. None if all callers are known.
    pub(super) async fn take(&mut self, peer: SocketAddr) -> Option<Permit> {
        let permit = match self.free.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                let (_, first) = self.strangers.held().pop_first()?;
                // An error means that it is leaving already.
                let _ = first.send(());
                tokio::time::timeout(LEAVING, self.free.clone().acquire_owned()).await.ok()?.ok()?
            }
        };
        let guest = Guest { number: self.next, peer, strangers: self.strangers.clone() };
        self.next += 1;
        let (go, word) = oneshot::channel();
        self.strangers.held().insert(guest.number, go);
        Some(Permit { guest, word, _permit: permit })
    }
}
