//! The network as a process sees it: TCP, unless a simulation has put its own in that place.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::JoinError;
use tonic::transport::{Channel, Endpoint};

static SIMULATED: OnceLock<Box<dyn Network>> = OnceLock::new();

/// One end of a connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// A socket that listens.
#[tonic::async_trait]
pub trait Socket: Send + Sync {
    /// The next connection, and who made it.
    async fn accept(&self) -> io::Result<(Box<dyn Duplex>, SocketAddr)>;

    /// Where it listens.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// What takes the place of TCP.
#[tonic::async_trait]
pub trait Network: Send + Sync {
    /// Listens on `address`.
    async fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn Socket>>;

    /// A channel that connects at its first call, and again whenever it must.
    fn channel(&self, endpoint: &Endpoint) -> Channel;
}

/// From now on the whole process uses `network`. The first one holds.
pub fn simulate(network: impl Network + 'static) {
    let _ = SIMULATED.set(Box::new(network));
}

/// Listens on `address`.
///
/// # Errors
/// It is in use, or not this machine's.
pub async fn bind(address: SocketAddr) -> io::Result<Box<dyn Socket>> {
    match SIMULATED.get() {
        Some(network) => network.bind(address).await,
        None => Ok(TcpListener::bind(address).await?.into()),
    }
}

pub(crate) fn channel(endpoint: &Endpoint) -> Channel {
    SIMULATED.get().map_or_else(|| endpoint.connect_lazy(), |network| network.channel(endpoint))
}

/// Does `work` on a thread that serves no calls. A simulation does it in place: another thread would race with it.
///
/// # Errors
/// It panicked.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    if SIMULATED.get().is_some() { Ok(work()) } else { tokio::task::spawn_blocking(work).await }
}

#[tonic::async_trait]
impl Socket for TcpListener {
    async fn accept(&self) -> io::Result<(Box<dyn Duplex>, SocketAddr)> {
        let (stream, peer) = Self::accept(self).await?;
        // Small answers must not wait for more; without it they are only slower.
        let _ = stream.set_nodelay(true);
        Ok((Box::new(stream), peer))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Self::local_addr(self)
    }
}

impl From<TcpListener> for Box<dyn Socket> {
    fn from(listener: TcpListener) -> Self {
        Box::new(listener)
    }
}
