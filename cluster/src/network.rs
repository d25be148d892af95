//! The process's network: TCP, unless a simulation has replaced it.

use hyper_util::client::legacy::connect::HttpConnector;
use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::JoinError;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

/// The round trip from which a peer counts as distant.
pub const DISTANT: Duration = Duration::from_millis(5);
/// The limit for looking up a name, connecting and TLS together. A dead name server alone takes 5 seconds.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);

static SIMULATED: OnceLock<Box<dyn Network>> = OnceLock::new();

/// One end of a connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// A listening socket.
#[tonic::async_trait]
pub trait Socket: Send + Sync {
    /// Returns the next connection and its peer address.
    async fn accept(&self) -> io::Result<(Box<dyn Duplex>, SocketAddr)>;

    /// Returns the bound address.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A replacement for TCP.
#[tonic::async_trait]
pub trait Network: Send + Sync {
    /// Listens on `address`.
    async fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn Socket>>;

    /// Returns a channel that connects on first use and reconnects as needed.
    fn channel(&self, endpoint: &Endpoint) -> Channel;
}

/// Makes the whole process use `network`. Only the first call takes effect.
pub fn simulate(network: impl Network + 'static) {
    let _ = SIMULATED.set(Box::new(network));
}

/// Listens on `address`.
///
/// # Errors
/// The address is in use or does not belong to this machine.
pub async fn bind(address: SocketAddr) -> io::Result<Box<dyn Socket>> {
    match SIMULATED.get() {
        Some(network) => network.bind(address).await,
        None => Ok(TcpListener::bind(address).await?.into()),
    }
}

pub(crate) fn channel(endpoint: &Endpoint) -> Channel {
    SIMULATED.get().map_or_else(|| connect_lazily(endpoint), |network| network.channel(endpoint))
}

fn connect_lazily(endpoint: &Endpoint) -> Channel {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_keepalive(endpoint.get_tcp_keepalive());
    // It is divided among the host's addresses, so that a dead one leaves time for the next.
    connector.set_connect_timeout(endpoint.get_connect_timeout());
    endpoint.clone().connect_timeout(SETUP_TIMEOUT).connect_with_connector_lazy(connector.map_response(|stream| {
        crate::os::keep_window_if_distant(stream.inner());
        stream
    }))
}

/// Runs `work` on a blocking thread. In a simulation it runs inline, because another thread would race with the
/// simulation.
///
/// # Errors
/// `work` panicked.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    if SIMULATED.get().is_some() { Ok(work()) } else { tokio::task::spawn_blocking(work).await }
}

#[tonic::async_trait]
impl Socket for TcpListener {
    async fn accept(&self) -> io::Result<(Box<dyn Duplex>, SocketAddr)> {
        let (stream, peer) = Self::accept(self).await?;
        // Send small replies without delay. A failure here only costs latency.
        let _ = stream.set_nodelay(true);
        crate::os::keep_window_if_distant(&stream);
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
