//! Runs the gRPC and HTTP servers until they are stopped.

use super::Shared;
use super::address::PublicAddress;
use super::auth::Authenticator;
use super::cluster::ClusterService;
use super::error::ServeError;
use super::http;
use super::learner::LearnerService;
use super::listen::Sockets;
use super::look::Look;
use super::names::Names;
use super::observe::MeteredService;
use super::page;
use super::prometheus;
use super::rollout::RolloutService;
use crate::authority::{Authority, LocalAddresses, LocalSecrets, Secrets, ServerIdentity};
use crate::web::Door;
use metrics_exporter_prometheus::PrometheusHandle;
use quorum_cluster::listen::{Incoming, Listener, ListenerKind};
use quorum_cluster::member::{CONNECTION_WINDOW, STREAM_WINDOW};
use quorum_cluster::tls::choose_provider;
use quorum_core::config::ClusterSection;
use quorum_proto::v1::cluster_server::ClusterServer;
use quorum_proto::v1::learner_server::LearnerServer;
use quorum_proto::v1::rollout_server::RolloutServer;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Certificate, Identity, ServerTlsConfig};

/// Without keepalive a call hangs for ever after a partition.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Maximum message size in bytes for calls that carry neither groups nor weights.
const SMALL: usize = 1 << 20;

/// Both servers, running.
pub struct Server {
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
    look: Look,
    _local_secrets: Option<LocalSecrets>,
}

impl Server {
    /// Lingers so that clients polling the status see the run end; returns at once if there are none.
    pub async fn farewell(&self) {
        self.look.farewell().await;
    }

    /// Stops accepting calls, and waits briefly for those in flight.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        for task in self.tasks {
            let abort = task.abort_handle();
            if tokio::time::timeout(Duration::from_millis(500), task).await.is_err() {
                abort.abort();
            }
        }
    }
}

/// Starts both servers on their sockets, without secrets. On loopback, only this account can use them.
///
/// # Errors
/// Certificates or token cannot be used.
pub fn serve(
    sockets: Sockets,
    cluster: &ClusterSection,
    shared: &Shared,
    page: PrometheusHandle,
) -> Result<Server, ServeError> {
    serve_with_secrets(sockets, cluster, shared, page, None)
}

/// As [`serve`], and admits those who have the secrets that are derived from `secrets_id`.
///
/// # Errors
/// Certificates or token cannot be used.
pub fn serve_with_secrets(
    sockets: Sockets,
    cluster: &ClusterSection,
    shared: &Shared,
    page: PrometheusHandle,
    secrets_id: Option<&str>,
) -> Result<Server, ServeError> {
    let (stop, stopped) = watch::channel(false);
    let look = Look::new(shared);
    let authority = cluster.uses_secrets().then(Authority::open).transpose().map_err(ServeError::Authority)?;
    let identity = authority.as_ref().map(|authority| authority.issue_for_coordinator(&cluster.hosts));
    let identity = identity.transpose().map_err(ServeError::Authority)?;
    let relay_identity = authority.as_ref().map(Authority::issue_for_relays);
    let relay_identity = relay_identity.transpose().map_err(ServeError::Authority)?;

    let grpc_address = sockets.grpc.local_addr().map_err(ServeError::Socket)?;
    let http_address = sockets.http.local_addr().map_err(ServeError::Socket)?;
    let dashboard = PublicAddress::for_dashboard(cluster, http_address);
    let members_url = PublicAddress::for_members(cluster, grpc_address).url();
    let takes_local_secrets = grpc_address.ip().is_loopback() && !cluster.uses_tls();
    let addresses = LocalAddresses {
        dashboard_url: &dashboard.url(),
        dashboard_port: http_address.port(),
        members_url: takes_local_secrets.then_some(&members_url),
    };
    let local_secrets = secrets_id.filter(|_| authority.is_none()).and_then(|id| LocalSecrets::publish(id, &addresses));
    let secrets = match &authority {
        Some(authority) => secrets_id.map(|id| authority.derive_secrets(id)),
        None => local_secrets.as_ref().map(|local| local.secrets.clone()),
    };
    let guard = Authenticator::new(cluster, secrets.as_ref().filter(|_| authority.is_some() || takes_local_secrets))?;
    // Beyond loopback, `listen` requires both TLS and a token unless --insecure is given.
    // Even then, whichever is set is enforced.
    let door = Door {
        token: guard.token.clone(),
        secrets: secrets.as_ref().map(Secrets::to_token),
        revoked: guard.revoked.clone(),
        is_open: guard.token.is_none() && authority.is_none(),
        uses_tls: dashboard.uses_tls,
    };

    let limit = cluster.max_message_bytes;
    let mut builder = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(Some(1024));
    if cluster.uses_tls() {
        builder = builder.tls_config(tls(cluster, identity.as_ref())?).map_err(|e| ServeError::Tls(describe(&e)))?;
    }
    macro_rules! guarded {
        ($server:ident, $service:expr, $largest:expr) => {
            MeteredService(InterceptedService::new(
                $server::new($service).max_decoding_message_size($largest).max_encoding_message_size(limit),
                guard.clone(),
            ))
        };
    }
    let names = Names::default();
    let members = ClusterService {
        shared: shared.clone(),
        look: look.clone(),
        names: names.clone(),
        relay_identity,
        revoked: guard.revoked.clone(),
    };
    let router = builder
        .add_service(guarded!(ClusterServer, members, limit.min(SMALL)))
        .add_service(guarded!(
            RolloutServer,
            RolloutService {
                shared: shared.clone(),
                names,
                blocked_warning: Arc::new(Once::new()),
                lowered_warning: Arc::new(Once::new())
            },
            limit
        ))
        .add_service(guarded!(LearnerServer, LearnerService(shared.clone()), limit));
    let incoming = Incoming::new(Listener::new(sockets.grpc, ListenerKind::Calls));
    let signal = |mut seen: watch::Receiver<bool>| async move {
        // The sender being gone also means stop.
        let _ = seen.wait_for(|s| *s).await;
    };
    let grpc_stop = signal(stopped.clone());
    let grpc = tokio::spawn(async move {
        if let Err(e) = router.serve_with_incoming_shutdown(incoming, grpc_stop).await {
            tracing::error!("gRPC server: {}", describe(&e));
        }
    });
    let mut app = http::router(shared.clone(), look.clone(), page);
    if let Some(authority) = &authority
        && let Some(secrets) = &secrets
        && dashboard.uses_tls
    {
        app = app.merge(prometheus::router(authority, &secrets.viewer, &dashboard));
    }
    let pages = page::serve(
        Listener::new(sockets.http, ListenerKind::Pages),
        app,
        cluster,
        identity.as_ref(),
        door,
        signal(stopped),
    )?;
    let http = tokio::spawn(async move {
        if let Err(e) = pages.await {
            tracing::error!("HTTP server: {e}");
        }
    });
    Ok(Server { stop, tasks: vec![grpc, http], look, _local_secrets: local_secrets })
}

fn tls(cluster: &ClusterSection, identity: Option<&ServerIdentity>) -> Result<ServerTlsConfig, ServeError> {
    choose_provider();
    if let Some(identity) = identity {
        return Ok(ServerTlsConfig::new().identity(Identity::from_pem(&identity.chain, &identity.key)));
    }
    let read = |key: &'static str, path: &str| {
        std::fs::read(path).map_err(|e| ServeError::File { key, path: path.to_owned(), reason: e.to_string() })
    };
    let cert = read("cluster.tls_cert", &cluster.tls_cert)?;
    let key = read("cluster.tls_key", &cluster.tls_key)?;
    let tls = ServerTlsConfig::new().identity(Identity::from_pem(cert, key));
    Ok(match cluster.tls_client_ca.as_str() {
        "" => tls,
        path => tls.client_ca_root(Certificate::from_pem(read("cluster.tls_client_ca", path)?)),
    })
}

/// tonic hides the cause behind "transport error".
fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(e) = cause {
        text = format!("{text}: {e}");
        cause = e.source();
    }
    text
}
