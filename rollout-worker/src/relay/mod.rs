//! Relays weights to other workers: a small gRPC server with the same security rules as the coordinator's.

mod cache;
mod server;
mod stream;

pub use cache::{RelayCache, Tee};

use crate::error::WorkerError;
use quorum_cluster::certificate::{Holder, Revoked};
use quorum_cluster::listen::{Guest, Incoming, Listener, ListenerKind, Origin, welcome};
use quorum_cluster::member::{LinkOptions, Session};
use quorum_cluster::network::{self, Socket};
use quorum_cluster::tls::{choose_provider, may_listen};
use quorum_cluster::token::Token;
use quorum_proto::v1::relay_server::RelayServer;
use server::{KEEPALIVE, RelayService};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::task::JoinHandle;
use tonic::service::Interceptor;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Request, Status};

/// Value of `--relay` that disables the relay.
const OFF: &str = "off";

/// How a relay listens.
#[derive(Debug, Clone, Default)]
pub struct RelayOptions {
    /// HOST:PORT or "off". `None` = a free loopback port if the coordinator is local, otherwise off.
    pub listen: Option<String>,
    /// Directory for buffering large streams while they arrive.
    pub dir: Option<PathBuf>,
    /// The worker's own link: its token and certificates guard the relay, too.
    pub link: LinkOptions,
    pub insecure: bool,
}

/// A relay: bound at the start, serving from the first session on, until it is dropped.
pub struct Relay {
    /// The URL to announce at Join; empty if the relay is off.
    pub url: String,
    pub cache: RelayCache,
    options: RelayOptions,
    listener: Option<Box<dyn Socket>>,
    server: Option<JoinHandle<()>>,
}

/// Rejects calls that lack the token, if one is configured, and calls from viewers and revoked certificates.
#[derive(Clone)]
struct Authenticator {
    token: Option<Token>,
    /// Whether callers prove here what the coordinator asks of them. If not, other accounts on loopback are refused.
    checks_credentials: bool,
}

impl Interceptor for Authenticator {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let given = request.metadata().get("authorization").map(|v| v.as_bytes());
        if self.token.as_ref().is_some_and(|token| !token.matches(given)) {
            return Err(Status::unauthenticated("the call carries no valid token"));
        }
        let origin = request.extensions().get::<Guest>().map_or(Origin::OtherAccount, |guest| guest.origin);
        if origin == Origin::OtherAccount && !self.checks_credentials {
            return Err(Status::permission_denied("this relay serves only its own account"));
        }
        let holder = Holder::identify(request.extensions());
        if Revoked::from_coordinator().contains(&holder) {
            return Err(Status::permission_denied("the certificate is revoked"));
        }
        if !holder.roles.take_part() {
            return Err(Status::permission_denied("the certificate is a viewer's, who gets no weights"));
        }
        welcome(&mut request);
        Ok(request)
    }
}

impl Relay {
    /// Binds the configured address. Needs a Tokio runtime.
    ///
    /// # Errors
    /// An address that is unusable, in use, or open without protection.
    pub async fn bind(options: RelayOptions) -> Result<Self, WorkerError> {
        let relay_error =
            |reason: String| WorkerError::Relay { listen: options.listen.clone().unwrap_or_default(), reason };
        let coordinator_is_local = options.link.is_loopback();
        let listen = match options.listen.as_deref() {
            Some(OFF) => None,
            // Such a worker is a guest from another account, and the owner's workers have no secret to show it.
            _ if options.link.has_local_secret() => None,
            None if coordinator_is_local => Some("127.0.0.1:0"),
            other => other,
        };
        let Some(listen) = listen else {
            return Ok(Self {
                url: String::new(),
                cache: RelayCache::default(),
                options,
                listener: None,
                server: None,
            });
        };

        let address = resolve(listen, &relay_error)?;
        let has_secret = options.link.has_secret();
        // A secret opens the run to other machines, so it goes only to a verified relay, even on loopback.
        let tls = has_secret || (options.link.tls_cert.is_some() && !address.ip().is_loopback());
        if !may_listen(address, tls, has_secret || options.link.token_file.is_some(), options.insecure) {
            let what = "it is not a loopback address: join with a secret, or give --tls-cert, --tls-key and \
                        --token-file, or --insecure";
            return Err(relay_error(what.into()));
        }
        if address.ip().is_unspecified() {
            return Err(relay_error(
                "others must be told an address: give this machine's own, e.g. 10.0.0.5:7072".into(),
            ));
        }

        let listener = network::bind(address).await.map_err(|e| relay_error(e.to_string()))?;
        let bound = listener.local_addr().map_err(|e| relay_error(e.to_string()))?;
        let url = format!("{}://{bound}", if tls { "https" } else { "http" });
        let cache = RelayCache::new(options.dir.clone());
        Ok(Self { url, cache, options, listener: Some(listener), server: None })
    }

    /// Serves this session's weights. The first call starts the server.
    ///
    /// # Errors
    /// Token or certificates cannot be used.
    pub fn serve(&mut self, session: &Session) -> Result<(), WorkerError> {
        self.cache.serve(session);
        let Some(listener) = self.listener.take() else { return Ok(()) };
        let relay_error = |reason: String| WorkerError::Relay { listen: self.url.clone(), reason };
        let link = &self.options.link;
        let token = link.token_file.as_deref().map(|path| Token::read("--token-file", path)).transpose();
        let token = token.map_err(|e| relay_error(e.to_string()))?;
        // All workers have the same secret.
        let token = if link.has_secret() { session.link.token() } else { token };
        let uses_tls = self.url.starts_with("https://");
        let client_auth = !session.config.cluster.tls_client_ca.is_empty();
        let checks_credentials = if client_auth { uses_tls } else { token.is_some() };
        let authenticator = Authenticator { token, checks_credentials };

        let mut builder =
            Server::builder().http2_keepalive_interval(Some(KEEPALIVE)).http2_keepalive_timeout(Some(KEEPALIVE));
        if uses_tls {
            let config = if link.has_secret() {
                let identity = Identity::from_pem(&session.reply.relay_certificate, &session.reply.relay_key);
                ServerTlsConfig::new().identity(identity)
            } else {
                load_tls_config(link, client_auth, &relay_error)?
            };
            builder = builder.tls_config(config).map_err(|e| relay_error(e.to_string()))?;
        }

        let service = RelayService { cache: self.cache.clone(), readers: Arc::default() };
        let router = builder.add_service(RelayServer::with_interceptor(service, authenticator));
        let incoming = Incoming::new(Listener::new(listener, ListenerKind::Calls));
        tracing::debug!(url = self.url, "handing weights on");
        self.server = Some(tokio::spawn(async move {
            if let Err(error) = router.serve_with_incoming(incoming).await {
                tracing::error!(%error, "the relay ended");
            }
        }));
        Ok(())
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some(server) = &self.server {
            server.abort();
        }
    }
}

fn resolve(listen: &str, relay_error: &dyn Fn(String) -> WorkerError) -> Result<SocketAddr, WorkerError> {
    let mut found = listen.to_socket_addrs().map_err(|e| relay_error(format!("{e}; give HOST:PORT or off")))?;
    found.next().ok_or_else(|| relay_error("the name has no address".to_owned()))
}

/// Server TLS with the worker's certificate. If the coordinator requires client certificates, so does the relay, from
/// the same CA.
fn load_tls_config(
    link: &LinkOptions,
    client_auth: bool,
    relay_error: &dyn Fn(String) -> WorkerError,
) -> Result<ServerTlsConfig, WorkerError> {
    choose_provider();
    let read = |what: &str, path: &Option<PathBuf>| {
        let path = path.as_ref().ok_or_else(|| relay_error(format!("{what} is missing")))?;
        std::fs::read(path).map_err(|e| relay_error(format!("{what} {}: {e}", path.display())))
    };
    let identity = Identity::from_pem(read("--tls-cert", &link.tls_cert)?, read("--tls-key", &link.tls_key)?);
    let config = ServerTlsConfig::new().identity(identity);
    if !client_auth {
        return Ok(config);
    }
    Ok(config.client_ca_root(Certificate::from_pem(read("--tls-ca", &link.tls_ca)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn bound(coordinator: &str, listen: Option<&str>, insecure: bool) -> Result<String, WorkerError> {
        let link = LinkOptions { url: coordinator.into(), ..LinkOptions::default() };
        let options = RelayOptions { listen: listen.map(str::to_owned), link, insecure, dir: None };
        Relay::bind(options).await.map(|r| r.url.clone())
    }

    #[tokio::test]
    async fn nothing_opens_beyond_loopback_unasked_or_unprotected() {
        assert!(bound("http://127.0.0.1:7070", None, false).await.unwrap().starts_with("http://127.0.0.1:"));
        assert_eq!(bound("http://10.9.9.9:7070", None, false).await.unwrap(), "");
        assert_eq!(bound("127.0.0.1:7070", Some("off"), false).await.unwrap(), "");
        let open = bound("127.0.0.1:7070", Some("10.9.9.9:0"), false).await.unwrap_err().to_string();
        assert!(open.contains("--tls-cert") && open.contains("10.9.9.9"), "{open}");
        let vague = bound("127.0.0.1:7070", Some("0.0.0.0:0"), true).await.unwrap_err().to_string();
        assert!(vague.contains("own"), "{vague}");
        let wrong = bound("127.0.0.1:7070", Some("nonsense"), false).await.unwrap_err().to_string();
        assert!(wrong.contains("HOST:PORT"), "{wrong}");
    }
}
