//! Binds the sockets: loopback only unless the run is secured, with a clear error when a port is in use.

use crate::authority::{LOCAL_NAMES, parse_host};
use quorum_cluster::network::Socket;
use quorum_cluster::tls::may_listen;
use quorum_core::config::ClusterSection;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use tokio::net::{TcpListener, TcpSocket};

/// A thousand workers may connect at once.
const BACKLOG: u32 = 4096;

/// Why a socket cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error("{key} = \"{address}\" is no address: {reason}; give HOST:PORT, e.g. 127.0.0.1:7070")]
    Address { key: &'static str, address: String, reason: String },
    #[error(
        "{key} = \"{address}\" is not a loopback address: give --host NAME to secure it, set cluster.tls_cert, \
         cluster.tls_key and cluster.token_file of your own, or allow it with --insecure"
    )]
    Open { key: &'static str, address: String },
    #[error(
        "port in use: cannot listen on {address}; stop what listens there, or choose another with --set \
         {key}={}:PORT (0 = any)",
        .address.to_string().rsplit_once(':').unwrap_or_default().0
    )]
    InUse { key: &'static str, address: SocketAddr },
    #[error("cannot listen on {address} ({key}): {source}")]
    Bind { key: &'static str, address: SocketAddr, source: io::Error },
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Several(Vec<ListenError>),
    /// One of `cluster.hosts` cannot be used.
    #[error("{0}")]
    Host(String),
}

impl ListenError {
    /// Combines one or more errors.
    fn all(mut wrong: Vec<Self>) -> Self {
        if wrong.len() == 1 { wrong.swap_remove(0) } else { Self::Several(wrong) }
    }
}

/// The two listening sockets.
pub struct Sockets {
    pub grpc: Box<dyn Socket>,
    pub http: Box<dyn Socket>,
}

/// Binds both addresses. Needs a Tokio runtime.
///
/// # Errors
/// An address is invalid, unsafe or in use. Both addresses are reported together, each with its key.
pub fn bind(cluster: &ClusterSection) -> Result<Sockets, ListenError> {
    let (grpc, http) = addresses(cluster).map_err(ListenError::all)?;
    match (listen("cluster.listen", grpc), listen("cluster.http", http)) {
        (Ok(grpc), Ok(http)) => Ok(Sockets { grpc: grpc.into(), http: http.into() }),
        (grpc, http) => Err(ListenError::all([grpc.err(), http.err()].into_iter().flatten().collect())),
    }
}

/// The gRPC and the HTTP address, without listening.
///
/// # Errors
/// A non-empty list of everything that is invalid or unsafe about them.
pub fn addresses(cluster: &ClusterSection) -> Result<(SocketAddr, SocketAddr), Vec<ListenError>> {
    let mut wrong = Vec::new();
    let mut keep = |found: Result<SocketAddr, ListenError>| found.map_err(|e| wrong.push(e)).ok();
    let tls = cluster.uses_tls();
    let token = cluster.uses_secrets() || !cluster.token_file.is_empty();
    let mut safe = |key: &'static str, text: &str| {
        keep(address(key, text).and_then(|a| match may_listen(a, tls, token, cluster.insecure) {
            true => Ok(a),
            false => Err(ListenError::Open { key, address: text.to_owned() }),
        }))
    };
    let grpc = safe("cluster.listen", &cluster.listen);
    let http = safe("cluster.http", &cluster.http);
    for host in &cluster.hosts {
        wrong.extend(check_host(host, grpc).err().map(ListenError::Host));
    }
    match (grpc, http) {
        (Some(grpc), Some(http)) if wrong.is_empty() => Ok((grpc, http)),
        _ => Err(wrong),
    }
}

/// Checks that members could reach the gRPC socket by this name.
fn check_host(host: &str, grpc: Option<SocketAddr>) -> Result<(), String> {
    let host = parse_host(host).map_err(|error| error.to_string())?;
    if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
        return Err(format!("--host {host}: give the name or address by which other machines reach this one"));
    }
    match grpc {
        Some(grpc) if grpc.ip().is_loopback() && !LOCAL_NAMES.contains(&host.as_str()) => Err(format!(
            "no other machine can reach {host} while cluster.listen is {grpc}; set it to 0.0.0.0:{}",
            grpc.port()
        )),
        _ => Ok(()),
    }
}

fn address(key: &'static str, text: &str) -> Result<SocketAddr, ListenError> {
    let wrong = |reason: String| ListenError::Address { key, address: text.to_owned(), reason };
    let mut found = text.to_socket_addrs().map_err(|e| wrong(e.to_string()))?;
    found.next().ok_or_else(|| wrong("the name has no address".into()))
}

fn listen(key: &'static str, address: SocketAddr) -> Result<TcpListener, ListenError> {
    let bound = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        // A restarted coordinator must not wait for old connections in TIME_WAIT.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    bound().map_err(|source: io::Error| match source.kind() {
        io::ErrorKind::AddrInUse => ListenError::InUse { key, address },
        _ => ListenError::Bind { key, address, source },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(listen: &str, http: &str) -> ClusterSection {
        ClusterSection { listen: listen.into(), http: http.into(), ..ClusterSection::default() }
    }

    #[tokio::test]
    async fn nothing_opens_beyond_loopback_unprotected() {
        let message = |c: &ClusterSection| bind(c).err().map(|e| e.to_string()).unwrap_or_default();
        let mut c = section("0.0.0.0:0", "127.0.0.1:0");
        assert!(message(&c).contains("cluster.tls_cert"));
        c.tls_cert = "cert.pem".into();
        c.tls_key = "key.pem".into();
        assert!(message(&c).contains("cluster.token_file"), "TLS alone does not authenticate");
        c.token_file = "token".into();
        assert_eq!(message(&c), "");
        let mut c = section("127.0.0.1:0", "0.0.0.0:0");
        assert!(message(&c).contains("cluster.http"));
        c.tls_cert = "cert.pem".into();
        c.tls_key = "key.pem".into();
        assert!(message(&c).contains("cluster.token_file"), "the page needs both, too");
        c.tls_cert.clear();
        c.insecure = true;
        assert_eq!(message(&c), "");
    }

    #[tokio::test]
    async fn a_port_in_use_names_address_and_key() {
        let held = bind(&section("127.0.0.1:0", "127.0.0.1:0")).unwrap();
        let taken = held.grpc.local_addr().unwrap().to_string();
        let e = bind(&section(&taken, "127.0.0.1:0")).err().unwrap().to_string();
        assert!(e.contains(&taken) && e.contains("cluster.listen"), "{e}");
        let e = bind(&section("127.0.0.1:0", &taken)).err().unwrap().to_string();
        assert!(e.contains(&taken) && e.contains("cluster.http"), "{e}");
        let page = held.http.local_addr().unwrap().to_string();
        let e = bind(&section(&taken, &page)).err().unwrap().to_string();
        assert_eq!(e.lines().count(), 2, "{e}");
        assert!(e.contains("cluster.listen") && e.contains("cluster.http"), "{e}");
        let e = bind(&section("nonsense", "127.0.0.1:0")).err().unwrap().to_string();
        assert!(e.contains("cluster.listen") && e.contains("HOST:PORT"), "{e}");
    }
}
