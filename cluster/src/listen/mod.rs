//! How every server of Quorum takes connections in, gRPC and pages alike: never more than there are file descriptors for, and none that only sits there.

mod connection;
mod files;
mod permits;
#[cfg(test)]
mod tests;

pub use connection::{Connection, Incoming, welcome};
pub use files::raise_file_limit;
pub use permits::Guest;

use crate::network::Socket;
use connection::Patience;
use permits::Permits;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// Time for others to close their descriptors when there is none left.
const PAUSE: Duration = Duration::from_millis(100);

/// What a listener is for; the descriptors of a process are shared out by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// gRPC: three quarters.
    Calls,
    /// People, probes and Prometheus: one quarter.
    Pages,
}

/// A listening socket that outlives any number of callers.
pub struct Listener {
    socket: Box<dyn Socket>,
    permits: Permits,
    patience: Patience,
    /// Said once, however long it lasts.
    complained: bool,
}

impl Listener {
    /// Has as many permits as the limit of open files allows now: raise it before.
    pub fn new(socket: impl Into<Box<dyn Socket>>, purpose: Purpose) -> Self {
        Self::with(socket.into(), files::permits(purpose), Patience::USUAL)
    }

    fn with(socket: Box<dyn Socket>, permits: usize, patience: Patience) -> Self {
        Self { socket, permits: Permits::new(permits), patience, complained: false }
    }

    /// Where it listens.
    ///
    /// # Errors
    /// The socket has no address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// The next connection. When all permits are taken, whoever has waited longest without a call makes room; if all have made one, the new caller is
    /// turned away at once.
    pub async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok((stream, peer)) => match self.permits.take(peer).await {
                    Some(permit) => return (Connection::new(stream, permit, self.patience), peer),
                    None => self.complain(&format!("{peer} is turned away: every connection is taken")),
                },
                // The caller has left already.
                Err(e) if matches!(e.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset) => {}
                Err(e) => {
                    self.complain(&format!("callers wait: {e}"));
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    fn complain(&mut self, what: &str) {
        if !std::mem::replace(&mut self.complained, true) {
            let address = self.local_addr().map(|a| a.to_string()).unwrap_or_default();
            tracing::warn!(address, "{what}; raise the limit of open files (ulimit -n) if these callers are your own");
        }
    }
}
