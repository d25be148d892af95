//! The listener behind all of Quorum's gRPC and HTTP servers.
//! It caps connections by the descriptor limit and closes idle ones. On loopback, it finds out whose account calls.

mod connection;
mod files;
mod http;
mod permits;
#[cfg(test)]
mod tests;

pub use connection::{Connection, Incoming, welcome};
pub use files::raise_file_limit;
pub use http::Caller;
pub use permits::{Guest, Origin};

use crate::network::{Socket, blocking};
use crate::os::is_own_socket;
use connection::Timeouts;
use permits::Permits;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// Pause after a failed accept, so that descriptors can be freed.
const PAUSE: Duration = Duration::from_millis(100);

/// What a listener serves, which determines its share of the process's descriptors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerKind {
    /// gRPC: three quarters.
    Calls,
    /// HTTP pages for browsers, probes and Prometheus: one quarter.
    Pages,
}

/// A listening socket that keeps working under any number of callers.
pub struct Listener {
    socket: Box<dyn Socket>,
    permits: Permits,
    timeouts: Timeouts,
    /// Whether the overload warning has been logged. It is logged only once.
    complained: bool,
}

impl Listener {
    /// Sizes the permits from the current open file limit, so raise the limit first.
    pub fn new(socket: impl Into<Box<dyn Socket>>, kind: ListenerKind) -> Self {
        Self::with(socket.into(), files::permits(kind), Timeouts::USUAL)
    }

    fn with(socket: Box<dyn Socket>, permits: usize, timeouts: Timeouts) -> Self {
        Self { socket, permits: Permits::new(permits), timeouts, complained: false }
    }

    /// Returns the bound address.
    ///
    /// # Errors
    /// The socket has no address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Accepts the next connection. If all permits are taken, evicts the oldest connection that has made no request.
    /// If there is none, rejects the new caller immediately.
    pub async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok((stream, peer)) => match self.permits.take(peer, self.find_origin(peer).await).await {
                    Some(permit) => return (Connection::new(stream, permit, self.timeouts), peer),
                    None => self.complain(&format!("{peer} is turned away: every connection is taken")),
                },
                // The caller has already disconnected.
                Err(e) if matches!(e.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset) => {}
                Err(e) => {
                    self.complain(&format!("callers wait: {e}"));
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// A caller whose account cannot be told counts as another account.
    async fn find_origin(&self, peer: SocketAddr) -> Origin {
        let Ok(own) = self.local_addr() else { return Origin::OtherAccount };
        if !own.ip().is_loopback() {
            return Origin::Network;
        }
        match blocking(move || is_own_socket(peer, own)).await {
            Ok(true) => Origin::Owner,
            _ => Origin::OtherAccount,
        }
    }

    fn complain(&mut self, what: &str) {
        if !std::mem::replace(&mut self.complained, true) {
            let address = self.local_addr().map(|a| a.to_string()).unwrap_or_default();
            tracing::warn!(address, "{what}; raise the limit of open files (ulimit -n) if these callers are your own");
        }
    }
}
