//! Errors in starting the servers.

use quorum_cluster::member::ClientError;

/// Why the servers do not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("{key} {path}: {reason}")]
    File { key: &'static str, path: String, reason: String },
    #[error("a socket has no address: {0}")]
    Socket(std::io::Error),
    #[error(transparent)]
    Access(#[from] ClientError),
    #[error("TLS from cluster.tls_cert and cluster.tls_key: {0}")]
    Tls(String),
    #[error("{0:#}")]
    Authority(anyhow::Error),
}
