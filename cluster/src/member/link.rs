//! A lazily connected channel to the coordinator, with keepalive, TLS, token and deadlines.
//! It reconnects automatically; callers do the retrying.

use super::pinned::PinnedCa;
use super::{ClientError, announced};
use crate::secret::Secret;
use crate::tls::{COORDINATOR_NAME, MEMBER_NAME, choose_provider};
use crate::token::Token;
use quorum_proto::v1::cluster_client::ClusterClient;
use quorum_proto::v1::learner_client::LearnerClient;
use quorum_proto::v1::relay_client::RelayClient;
use quorum_proto::v1::rollout_client::RolloutClient;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Response, Status};

/// Without keepalive a call hangs for ever after a partition.
const KEEPALIVE: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Message size limit until Join returns the run's limit.
const FIRST_LIMIT: usize = 64 << 20;
/// Bytes in flight that HTTP/2 allows a stream and a connection. A transfer moves at most one window in a round trip,
/// so they are larger than TCP's usual buffers.
pub const STREAM_WINDOW: u32 = 16 << 20;
pub const CONNECTION_WINDOW: u32 = 32 << 20;

/// Where and how to connect.
#[derive(Debug, Clone, Default)]
pub struct LinkOptions {
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    /// A bare `HOST:PORT` is plaintext unless a secret pins a CA, and `file:PATH` reads the address from PATH.
    pub url: String,
    /// File whose first line is sent as bearer token.
    pub token_file: Option<PathBuf>,
    /// PEM file of the CA to trust; required for `https`.
    pub tls_ca: Option<PathBuf>,
    /// PEM file of this process's certificate; requires `tls_key`.
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    /// Replaces the token and the certificates.
    pub secret: Option<Secret>,
    /// File with the secret, which overrides `secret`.
    pub secret_file: Option<PathBuf>,
}

impl LinkOptions {
    /// Whether a secret is given. An empty variable counts as none.
    pub fn has_secret(&self) -> bool {
        self.secret_file.is_some() || self.secret.as_ref().is_some_and(|secret| !secret.expose().is_empty())
    }

    /// Whether the secret is that of a run without TLS.
    pub fn has_local_secret(&self) -> bool {
        self.read_secret().ok().flatten().is_some_and(|secret| matches!(secret.ca_sha256(), Ok(None)))
    }

    /// Returns the secret, if one is given.
    ///
    /// # Errors
    /// It is malformed, its file cannot be read, or a token or certificates are given too.
    fn read_secret(&self) -> Result<Option<Secret>, ClientError> {
        let secret = match (&self.secret_file, &self.secret) {
            (Some(file), _) => Secret::read(file)?,
            (None, Some(secret)) if self.has_secret() => secret.clone(),
            (None, _) => return Ok(None),
        };
        secret.ca_sha256()?;
        if self.token_file.is_some() || self.tls_ca.is_some() || self.tls_cert.is_some() {
            let reason = "a secret replaces --token-file and the --tls- flags: give one or the other, and \
                          check the QUORUM_ variables of this shell";
            return Err(ClientError::Secret(reason.into()));
        }
        Ok(Some(secret))
    }

    /// The secret or the token to send, if one is given.
    ///
    /// # Errors
    /// It is malformed, or its file cannot be read.
    pub fn read_token(&self) -> Result<Option<Token>, ClientError> {
        match self.read_secret()? {
            Some(secret) => Ok(Some(Token::from_secrets([&secret]))),
            None => self.token_file.as_deref().map(|path| Token::read("token file", path)).transpose(),
        }
    }

    /// Whether the coordinator is on this machine. False if its address file does not exist yet.
    pub fn is_loopback(&self) -> bool {
        self.found().is_ok_and(|found| loopback(&found.url))
    }

    /// Builds `url` from `--coordinator URL` or `--coordinator-file PATH`.
    pub fn address(url: Option<&str>, file: Option<&Path>) -> String {
        file.map_or_else(|| url.unwrap_or_default().to_owned(), announced::address_of)
    }

    /// Returns the coordinator's address file, if one is used.
    pub(super) fn file(&self) -> Option<&Path> {
        announced::file(&self.url)
    }

    /// Returns these options with a `file:` address resolved to the coordinator's current address.
    ///
    /// # Errors
    /// `Transient` until the file exists.
    pub(super) fn found(&self) -> Result<Self, ClientError> {
        match self.file() {
            Some(path) => Ok(Self { url: announced::read(path)?, ..self.clone() }),
            None => Ok(self.clone()),
        }
    }
}

/// Adds the bearer token to every request.
#[derive(Clone)]
pub struct Auth(Option<Token>);

impl Interceptor for Auth {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = self.0.as_ref().and_then(Token::header) {
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

type Service = InterceptedService<Channel, Auth>;

/// Who is at the other end of a link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    Coordinator,
    Relay,
}

/// A channel to the coordinator; cheap to clone.
#[derive(Clone)]
pub struct Link {
    url: String,
    options: Arc<LinkOptions>,
    channel: Channel,
    auth: Auth,
    limit: usize,
}

impl Link {
    /// Prepares the channel. Needs a Tokio runtime; connects at the first call.
    ///
    /// # Errors
    /// The address, token file or CA file is unusable. The error names it.
    pub fn new(options: &LinkOptions) -> Result<Self, ClientError> {
        Self::open(options, Server::Coordinator)
    }

    fn open(options: &LinkOptions, server: Server) -> Result<Self, ClientError> {
        let secret = options.read_secret()?;
        let pinned_ca = secret.as_ref().map(Secret::ca_sha256).transpose()?.flatten();
        let scheme = if pinned_ca.is_some() { "https" } else { "http" };
        let url = if options.url.contains("://") { options.url.clone() } else { format!("{scheme}://{}", options.url) };
        let address = |reason: String| ClientError::Address { url: options.url.clone(), reason };
        let mut endpoint = Endpoint::from_shared(url.clone())
            .map_err(|e| address(e.to_string()))?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_keepalive(Some(KEEPALIVE))
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        if endpoint.uri().host().is_none() || endpoint.uri().port().is_none() {
            return Err(address("it needs a host and a port".into()));
        }

        let is_https = endpoint.uri().scheme_str() == Some("https");
        let token = match (&secret, pinned_ca) {
            (Some(secret), None) if !is_https && loopback(&url) => Some(Token::from_secrets([secret])),
            (Some(_), None) => {
                let reason = format!("this secret is for a run on loopback without TLS, and is not sent to {url}");
                return Err(ClientError::Secret(reason));
            }
            (Some(_), Some(_)) if !is_https => {
                let reason = format!("a secret is sent only over TLS: use https:// instead of {url}, or no secret");
                return Err(ClientError::Secret(reason));
            }
            (Some(secret), Some(pinned_ca)) => {
                endpoint = trust_pinned_ca(endpoint, pinned_ca, server).map_err(|e| address(e.to_string()))?;
                Some(Token::from_secrets([secret]))
            }
            (None, _) => {
                if is_https || options.tls_ca.is_some() {
                    let config = tls(options, &address)?;
                    let config = if server == Server::Relay { config.domain_name(MEMBER_NAME) } else { config };
                    endpoint = endpoint.tls_config(config).map_err(|e| address(e.to_string()))?;
                }
                options.read_token()?
            }
        };

        // Links to relays then need not read the file again.
        let options = Arc::new(LinkOptions { secret, secret_file: None, ..options.clone() });
        Ok(Self { url, options, channel: crate::network::channel(&endpoint), auth: Auth(token), limit: FIRST_LIMIT })
    }

    /// Opens a channel to a relay of this run with the same token and certificates.
    /// Beyond loopback it is as secure as the channel to the coordinator.
    ///
    /// # Errors
    /// The address is unusable, or is plaintext beyond loopback while the coordinator uses TLS.
    pub fn beside(&self, url: &str) -> Result<Self, ClientError> {
        let secure = url.starts_with("https://");
        let address = |reason: &str| ClientError::Address { url: url.to_owned(), reason: reason.to_owned() };
        if !secure && self.url.starts_with("https://") && (self.options.has_secret() || !loopback(url)) {
            return Err(address("it is plain text, but the coordinator speaks TLS"));
        }
        if self.options.has_local_secret() && !loopback(url) {
            return Err(address("a local secret is sent only to loopback"));
        }
        let mut options = LinkOptions { url: url.to_owned(), token_file: None, ..(*self.options).clone() };
        if !secure {
            options.tls_ca = None;
            options.tls_cert = None;
            options.tls_key = None;
            options.secret = None;
        }
        Ok(Self { limit: self.limit, auth: self.auth.clone(), ..Self::open(&options, Server::Relay)? })
    }

    /// The token or secret that this link sends.
    pub fn token(&self) -> Option<Token> {
        self.auth.0.clone()
    }

    /// The coordinator's address, for messages.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The same channel with the run's message limit in bytes.
    pub fn with_limit(mut self, bytes: u64) -> Self {
        self.limit = usize::try_from(bytes).unwrap_or(usize::MAX).max(1 << 20);
        self
    }

    /// Client for membership, blobs and weights.
    pub fn cluster(&self) -> ClusterClient<Service> {
        ClusterClient::with_interceptor(self.channel.clone(), self.auth.clone())
            .max_decoding_message_size(self.limit)
            .max_encoding_message_size(self.limit)
    }

    /// Client for leases and groups.
    pub fn rollout(&self) -> RolloutClient<Service> {
        RolloutClient::with_interceptor(self.channel.clone(), self.auth.clone())
            .max_decoding_message_size(self.limit)
            .max_encoding_message_size(self.limit)
    }

    /// Client for batches and commits.
    pub fn learner(&self) -> LearnerClient<Service> {
        LearnerClient::with_interceptor(self.channel.clone(), self.auth.clone())
            .max_decoding_message_size(self.limit)
            .max_encoding_message_size(self.limit)
    }

    /// Client for weights relayed by a worker.
    pub fn relay(&self) -> RelayClient<Service> {
        RelayClient::with_interceptor(self.channel.clone(), self.auth.clone())
            .max_decoding_message_size(self.limit)
            .max_encoding_message_size(self.limit)
    }

    /// Awaits one call with a deadline and classifies its error.
    ///
    /// # Errors
    /// The classified `ClientError`. A missed deadline is transient.
    pub async fn call<T>(
        &self,
        call: &'static str,
        deadline: Duration,
        future: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, ClientError> {
        match tokio::time::timeout(deadline, future).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(ClientError::from_status(&self.url, call, &status)),
            Err(_) => Err(self.late(call, deadline)),
        }
    }

    /// Awaits the next message of a stream under a deadline; `None` at its end.
    ///
    /// # Errors
    /// As `call`.
    pub async fn next<T>(
        &self,
        call: &'static str,
        deadline: Duration,
        stream: &mut tonic::Streaming<T>,
    ) -> Result<Option<T>, ClientError> {
        match tokio::time::timeout(deadline, stream.message()).await {
            Ok(Ok(message)) => Ok(message),
            Ok(Err(status)) => Err(ClientError::from_status(&self.url, call, &status)),
            Err(_) => Err(self.late(call, deadline)),
        }
    }

    fn late(&self, call: &'static str, deadline: Duration) -> ClientError {
        let reason = format!("no answer within {:.0} s", deadline.as_secs_f64());
        ClientError::Transient { url: self.url.clone(), call, reason }
    }
}

/// Whether a URL's host is this machine.
fn loopback(url: &str) -> bool {
    let host = url.parse::<tonic::transport::Uri>().ok().and_then(|u| u.host().map(str::to_owned)).unwrap_or_default();
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    bare == "localhost" || bare.parse::<std::net::IpAddr>().is_ok_and(|a| a.is_loopback())
}

/// Has the endpoint trust only the CA with this digest. No call is sent before the server has passed that check.
fn trust_pinned_ca(endpoint: Endpoint, ca_sha256: &str, server: Server) -> Result<Endpoint, tonic::transport::Error> {
    choose_provider();
    let name = match server {
        Server::Coordinator => COORDINATOR_NAME,
        Server::Relay => MEMBER_NAME,
    };
    let mut config = ClientTlsConfig::new();
    // TLS has no name for an IPv6 address in brackets.
    if endpoint.uri().host().is_some_and(|host| host.starts_with('[')) {
        config = config.domain_name(name);
    }
    endpoint.tls_config_with_verifier(config, Arc::new(PinnedCa::new(ca_sha256, name)))
}

fn tls(options: &LinkOptions, address: &dyn Fn(String) -> ClientError) -> Result<ClientTlsConfig, ClientError> {
    let Some(path) = &options.tls_ca else {
        return Err(address(
            "https needs the secret of a join line (QUORUM_SECRET), or --tls-ca FILE with the authority that signed \
             the coordinator's certificate"
                .into(),
        ));
    };
    if !options.url.starts_with("https://") {
        return Err(address("--tls-ca is given but the address is not https://".into()));
    }
    let trusted = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read("CA file", path)?));
    match (&options.tls_cert, &options.tls_key) {
        (None, None) => Ok(trusted),
        (Some(cert), Some(key)) => {
            Ok(trusted.identity(Identity::from_pem(read("certificate", cert)?, read("key of the certificate", key)?)))
        }
        _ => Err(address("--tls-cert and --tls-key belong together: give both or neither".into())),
    }
}

fn read(what: &'static str, path: &Path) -> Result<String, ClientError> {
    std::fs::read_to_string(path).map_err(|e| ClientError::File {
        what,
        path: path.display().to_string(),
        reason: e.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unusable_addresses_and_files_are_named() {
        let link = |url: &str, token: Option<&str>, ca: Option<&str>| {
            let options = LinkOptions {
                url: url.into(),
                token_file: token.map(Into::into),
                tls_ca: ca.map(Into::into),
                ..LinkOptions::default()
            };
            Link::new(&options).map(|l| l.url().to_owned()).map_err(|e| e.to_string())
        };
        assert_eq!(link("127.0.0.1:7070", None, None).unwrap(), "http://127.0.0.1:7070");
        assert!(link("http://127.0.0.1", None, None).unwrap_err().contains("port"));
        assert!(link("not a url", None, None).unwrap_err().contains("not a url"));
        assert!(link("https://h:1", None, None).unwrap_err().contains("--tls-ca"));
        assert!(link("http://h:1", Some("/nonexistent/token"), None).unwrap_err().contains("/nonexistent/token"));
    }

    #[tokio::test]
    async fn a_local_secret_stays_on_this_machine() {
        let secret = Secret::new(crate::secret::SecretRole::Worker, None, &"1".repeat(32));
        let options = |url: &str| LinkOptions { url: url.into(), secret: Some(secret.clone()), ..Default::default() };
        assert!(Link::new(&options("127.0.0.1:1")).unwrap().token().is_some());
        for url in ["http://elsewhere.example:1", "elsewhere.example:1", "https://elsewhere.example:1"] {
            let error = Link::new(&options(url)).map(drop).unwrap_err().to_string();
            assert!(error.contains("is not sent"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_relay_is_reached_as_safely_as_the_coordinator() {
        let plain = Link::new(&LinkOptions { url: "http://h:1".into(), ..LinkOptions::default() }).unwrap();
        assert!(plain.beside("http://10.0.0.1:1").is_ok());
        assert!(plain.beside("nonsense").is_err());
        let secure = Link { url: "https://h:1".into(), ..plain };
        let refused = secure.beside("http://10.0.0.1:1").map(|_| ()).unwrap_err().to_string();
        assert!(refused.contains("plain text"), "{refused}");
        assert!(["127.0.0.1", "localhost", "[::1]"].iter().all(|h| secure.beside(&format!("http://{h}:1")).is_ok()));
    }

    #[tokio::test]
    async fn a_dead_address_is_a_transient_error_that_names_it() {
        let options = LinkOptions { url: "http://127.0.0.1:1".into(), ..LinkOptions::default() };
        let link = Link::new(&options).unwrap();
        let mut client = link.cluster();
        let error = link
            .call("Status", Duration::from_secs(5), client.status(quorum_proto::v1::StatusRequest {}))
            .await
            .unwrap_err();
        assert!(error.is_transient(), "{error}");
        assert!(error.to_string().contains("127.0.0.1:1"), "{error}");
    }
}
