//! Serves HTTP: on loopback in plain text, and elsewhere over TLS if the run has a certificate.

use super::error::ServeError;
use crate::authority::ServerIdentity;
use crate::web::Door;
use axum::Router;
use quorum_cluster::listen::{Caller, Listener};
use quorum_cluster::tls::{TlsListener, server_config, server_config_from_pem};
use quorum_core::config::ClusterSection;
use std::future::Future;
use std::path::Path;

/// Serves `app` behind `door` until `stop`; the future is to be spawned. Without an `identity`, the certificate comes
/// from the files that `cluster` names.
///
/// # Errors
/// The certificate or its key cannot be used.
pub(super) fn serve(
    listener: Listener,
    app: Router,
    cluster: &ClusterSection,
    identity: Option<&ServerIdentity>,
    door: Door,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<impl Future<Output = std::io::Result<()>> + Send + 'static, ServeError> {
    let config = match identity {
        _ if !door.uses_tls => None,
        Some(identity) => Some(server_config_from_pem(&identity.chain, &identity.key).map_err(ServeError::Tls)?),
        None => {
            let client_ca = door.revoked.is_some().then(|| Path::new(&cluster.tls_client_ca));
            let config = server_config(Path::new(&cluster.tls_cert), Path::new(&cluster.tls_key), client_ca);
            Some(config.map_err(|e| ServeError::Tls(e.to_string()))?)
        }
    };
    let app = door.guard(app).into_make_service_with_connect_info::<Caller>();
    Ok(async move {
        match config {
            None => axum::serve(listener, app).with_graceful_shutdown(stop).await,
            Some(config) => axum::serve(TlsListener::new(listener, config)?, app).with_graceful_shutdown(stop).await,
        }
    })
}
