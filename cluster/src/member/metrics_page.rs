//! A worker's or learner's minimal HTTP endpoint for Prometheus and probes: one request per connection. On loopback it
//! is plain HTTP and accepts only local host names. Elsewhere it uses HTTPS with the process's certificate and requires
//! the token; `--insecure` makes both optional. A caller with a revoked certificate is refused.

use super::LinkOptions;
use super::page::Page;
use crate::listen::{Caller, Listener, ListenerKind};
use crate::tls::{TlsListener, may_listen, server_config};
use crate::token::Token;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use quorum_core::metric;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::net::TcpListener;

/// Interval between sweeps of the recorder's old samples.
const UPKEEP: Duration = Duration::from_secs(5);
/// Limits of the page that heartbeats carry, in bytes. A real one has a tenth of that.
const LARGEST_PAGE: usize = 256 << 10;
pub const LARGEST_PACKED_PAGE: usize = 32 << 10;

static RECORDER: OnceLock<PrometheusHandle> = OnceLock::new();

/// Where the page listens, and what protects it.
#[derive(Debug, Clone, Default)]
pub struct PageOptions {
    /// `HOST:PORT`; empty = a free port of 127.0.0.1.
    pub listen: String,
    /// The process's certificate, key and token, and the coordinator's address, used to pick the IP to announce for a
    /// wildcard bind.
    pub link: LinkOptions,
    /// Allows an address beyond loopback without TLS and token.
    pub insecure: bool,
}

/// Installs the process's recorder and serves it; returns the address to announce, empty if another
/// recorder is installed (tests).
///
/// # Errors
/// The address cannot be bound or is unprotected beyond loopback, or the certificate or token is unusable.
pub async fn start_metrics(options: &PageOptions) -> io::Result<String> {
    let Some(handle) = recorder() else { return Ok(String::new()) };
    metric::describe();
    RECORDER.get_or_init(|| handle.clone());
    let upkeep = handle.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP).await;
            upkeep.run_upkeep();
        }
    });
    serve_metrics(options, move || handle.render()).await
}

/// Compresses the page for a heartbeat. It is empty if this process records no metrics.
pub(super) fn pack_metrics() -> Vec<u8> {
    let Some(recorder) = RECORDER.get() else { return Vec::new() };
    let packed = zstd::bulk::compress(recorder.render().as_bytes(), 1).ok();
    packed.filter(|packed| packed.len() <= LARGEST_PACKED_PAGE).unwrap_or_default()
}

/// Reads the page of a heartbeat. Returns `None` if it is damaged or too large.
pub fn unpack_metrics(packed: &[u8]) -> Option<String> {
    String::from_utf8(zstd::bulk::decompress(packed, LARGEST_PAGE).ok()?).ok()
}

fn recorder() -> Option<PrometheusHandle> {
    let mut histograms = metric::ALL.iter().filter(|m| m.kind == metric::Kind::Histogram);
    let builder = histograms.try_fold(PrometheusBuilder::new(), |builder, m| {
        builder.set_buckets_for_metric(Matcher::Full(m.name.into()), metric::buckets(m))
    });
    builder.ok()?.install_recorder().ok()
}

/// Serves `render()`; returns the address to announce. Stops with the runtime.
async fn serve_metrics(
    options: &PageOptions,
    render: impl Fn() -> String + Send + Sync + 'static,
) -> io::Result<String> {
    let listen = if options.listen.is_empty() { "127.0.0.1:0" } else { &options.listen };
    let wrong = |reason: String| io::Error::other(format!("--metrics {listen}: {reason}"));
    let mut found = listen.to_socket_addrs().map_err(|e| wrong(format!("{e}; give HOST:PORT, e.g. 0.0.0.0:7072")))?;
    let address = found.next().ok_or_else(|| wrong("the name has no address".into()))?;
    let link = &options.link;
    let identity = link.tls_cert.as_deref().zip(link.tls_key.as_deref());
    if !may_listen(address, identity.is_some(), link.token_file.is_some(), options.insecure) {
        let fix = "give --tls-cert, --tls-key and --token-file, or allow it with --insecure";
        return Err(wrong(format!("it is not a loopback address: {fix}")));
    }
    let beyond = !address.ip().is_loopback();
    let token = link.token_file.as_deref().filter(|_| beyond);
    let token = token.map(|file| Token::read("--token-file", file)).transpose().map_err(|e| wrong(e.to_string()))?;
    let router = Page { render: Box::new(render), token, is_on_loopback: !beyond }.into_router();
    let listener = TcpListener::bind(address).await.map_err(|e| wrong(e.to_string()))?;
    let bound = listener.local_addr()?;
    let listener = Listener::new(listener, ListenerKind::Pages);
    match identity.filter(|_| beyond) {
        None => tokio::spawn(axum::serve(listener, router).into_future()),
        Some((cert, key)) => {
            let config = server_config(cert, key, link.tls_ca.as_deref()).map_err(|e| wrong(e.to_string()))?;
            let listener = TlsListener::new(listener, config)?;
            tokio::spawn(axum::serve(listener, router.into_make_service_with_connect_info::<Caller>()).into_future())
        }
    };
    Ok(announced(bound, &link.url))
}

/// Returns the address to announce. A wildcard host becomes the local IP on the route to the coordinator, or else the
/// host name.
fn announced(bound: SocketAddr, coordinator: &str) -> String {
    if !bound.ip().is_unspecified() {
        return bound.to_string();
    }
    let authority = coordinator.split_once("://").map_or(coordinator, |(_, rest)| rest).trim_end_matches('/');
    let towards = || -> io::Result<IpAddr> {
        let target = authority.to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
        let any = if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        // Connecting a UDP socket sends nothing; it only chooses the route.
        let socket = UdpSocket::bind(any)?;
        socket.connect(target)?;
        Ok(socket.local_addr()?.ip())
    };
    match towards() {
        Ok(ip) => SocketAddr::new(ip, bound.port()).to_string(),
        Err(_) => format!("{}:{}", crate::os::hostname(), bound.port()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::set_ready;

    async fn get(address: &str, path: &str, host: &str) -> reqwest::Response {
        let client = crate::http::plain_client().no_proxy().build().unwrap();
        client.get(format!("http://{address}{path}")).header("host", host).send().await.unwrap()
    }

    #[tokio::test]
    async fn the_page_is_served_on_loopback_to_local_names() {
        let address = serve_metrics(&PageOptions::default(), || "quorum_up 1\n".into()).await.unwrap();
        assert!(address.starts_with("127.0.0.1:"));
        let served = get(&address, "/metrics?name=x", &address).await;
        assert_eq!(served.headers()["content-type"], "text/plain; version=0.0.4; charset=utf-8");
        assert_eq!(served.text().await.unwrap(), "quorum_up 1\n");
        assert_eq!(get(&address, "/secret", &address).await.status(), 404);

        let refused = get(&address, "/metrics", "evil.example:7071").await;
        assert_eq!(refused.status(), 403);
        assert!(refused.text().await.unwrap().contains("evil.example"));
    }

    #[tokio::test]
    async fn a_process_is_alive_before_it_is_ready() {
        let address = serve_metrics(&PageOptions::default(), String::new).await.unwrap();
        set_ready(false);
        assert_eq!(get(&address, "/healthz", &address).await.status(), 200);
        assert_eq!(get(&address, "/readyz", &address).await.status(), 503);
        set_ready(true);
        assert_eq!(get(&address, "/readyz", &address).await.status(), 200);
    }

    #[tokio::test]
    async fn nothing_opens_beyond_loopback_unprotected() {
        let mut options = PageOptions { listen: "0.0.0.0:0".into(), ..PageOptions::default() };
        options.link.url = "http://127.0.0.1:7070".into();
        let refused = serve_metrics(&options, String::new).await.unwrap_err().to_string();
        assert!(refused.contains("0.0.0.0:0") && refused.contains("--tls-cert") && refused.contains("--insecure"));
        options.insecure = true;
        let address = serve_metrics(&options, || "quorum_up 1\n".into()).await.unwrap();
        assert!(address.starts_with("127.0.0.1:"), "the way to the coordinator is announced: {address}");
        assert_eq!(get(&address, "/metrics", "box.example").await.status(), 200, "beyond loopback it has names");
        options.listen = "nonsense".into();
        assert!(serve_metrics(&options, String::new).await.unwrap_err().to_string().contains("HOST:PORT"));
    }
}
