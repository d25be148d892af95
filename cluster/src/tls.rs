//! Server-side TLS: a configuration from PEM files, and a listener whose handshakes cannot block each other.

use crate::certificate::Holder;
use crate::listen::{Connection, Listener};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use tokio_rustls::server::TlsStream;

/// Finished handshakes that wait to be served.
const QUEUE: usize = 64;

/// The DNS name in every worker or learner certificate from `quorum certs`. Clients that connect by IP address verify
/// this name.
pub const MEMBER_NAME: &str = "quorum-member";
/// The DNS name in the certificate that a coordinator makes for itself. Clients with a secret verify this name.
pub const COORDINATOR_NAME: &str = "quorum-coordinator";

/// Whether a socket may listen on `address`: always on loopback, elsewhere only with TLS and a token, or with
/// `insecure`.
pub fn may_listen(address: SocketAddr, tls: bool, token: bool, insecure: bool) -> bool {
    address.ip().is_loopback() || (tls && token) || insecure
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange; aws-lc, which has, is a large C library to build")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Makes ring the process's TLS provider, whichever others are linked in.
/// Without a default, tonic's servers would crash. The first choice wins.
pub fn choose_provider() {
    let _ = provider().install_default();
}

/// A certificate or key that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct PemError {
    pub path: PathBuf,
    pub reason: String,
}

impl PemError {
    fn new(path: &Path, reason: impl ToString) -> Self {
        Self { path: path.into(), reason: reason.to_string() }
    }
}

/// A server configuration from a certificate chain and its key. With `client_ca`, callers are asked for a certificate
/// of that CA. They may come without one, as browsers and probes do.
///
/// # Errors
/// A file cannot be read or has no certificate or key, or the two do not match. The error names the file.
pub fn server_config(cert: &Path, key: &Path, client_ca: Option<&Path>) -> Result<Arc<ServerConfig>, PemError> {
    let chain = read_certificates(cert)?;
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|e| PemError::new(key, e))?;
    let clients = match client_ca {
        Some(path) => make_optional_verifier(path)?,
        None => WebPkiClientVerifier::no_client_auth(),
    };
    build_server_config(chain, secret, clients).map_err(|e| PemError::new(cert, format!("{e} with {}", key.display())))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let certificates: Vec<CertificateDer> =
        CertificateDer::pem_file_iter(path).and_then(Iterator::collect).map_err(|e| PemError::new(path, e))?;
    if certificates.is_empty() {
        return Err(PemError::new(path, "there is no certificate in it"));
    }
    Ok(certificates)
}

fn make_optional_verifier(client_ca: &Path) -> Result<Arc<dyn ClientCertVerifier>, PemError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read_certificates(client_ca)?);
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::new(provider()));
    builder.allow_unauthenticated().build().map_err(|e| PemError::new(client_ca, e))
}

/// As [`server_config`], from PEM texts.
///
/// # Errors
/// A text cannot be parsed, or the two do not match.
pub fn server_config_from_pem(chain: &str, key: &str) -> Result<Arc<ServerConfig>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain.as_bytes()).collect();
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|e| e.to_string())?;
    build_server_config(chain.map_err(|e| e.to_string())?, key, WebPkiClientVerifier::no_client_auth())
        .map_err(|e| e.to_string())
}

fn build_server_config(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    clients: Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, tokio_rustls::rustls::Error> {
    let builder = ServerConfig::builder_with_provider(Arc::new(provider())).with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_client_cert_verifier(clients).with_single_cert(chain, key)?))
}

/// The holder of the certificate that the caller presented, if it did.
pub fn identify_caller(stream: &TlsStream<Connection>) -> Option<Holder> {
    Holder::from_chain(stream.get_ref().1.peer_certificates()?)
}

/// A listener that yields connections after their TLS handshake. Stops when dropped.
pub struct TlsListener {
    local: SocketAddr,
    ready: mpsc::Receiver<(TlsStream<Connection>, SocketAddr)>,
    task: tokio::task::JoinHandle<()>,
}

impl TlsListener {
    /// Starts accepting. Needs a Tokio runtime.
    ///
    /// # Errors
    /// The socket has no local address.
    pub fn new(listener: Listener, config: Arc<ServerConfig>) -> std::io::Result<Self> {
        let local = listener.local_addr()?;
        let (done, ready) = mpsc::channel(QUEUE);
        let task = tokio::spawn(accept(listener, TlsAcceptor::from(config), done));
        Ok(Self { local, ready, task })
    }

    /// The next connection. Pending for ever once accepting has ended.
    pub async fn accept(&mut self) -> (TlsStream<Connection>, SocketAddr) {
        match self.ready.recv().await {
            Some(connection) => connection,
            None => std::future::pending().await,
        }
    }

    /// Returns the bound address.
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }
}

impl Drop for TlsListener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(
    mut listener: Listener,
    acceptor: TlsAcceptor,
    done: mpsc::Sender<(TlsStream<Connection>, SocketAddr)>,
) {
    loop {
        let (connection, peer) = listener.accept().await;
        let acceptor = acceptor.clone();
        let done = done.clone();
        // The connection's own timeout ends a stalled handshake.
        tokio::spawn(async move {
            match acceptor.accept(connection).await {
                Ok(stream) => drop(done.send((stream, peer)).await),
                Err(error) => tracing::debug!(%peer, %error, "TLS handshake refused"),
            }
        });
    }
}
