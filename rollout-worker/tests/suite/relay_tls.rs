//! Who may fetch weights from a worker whose relay listens beyond this machine: kinds of certificate × tokens × both of
//! its calls.

use crate::support;

use quorum_cluster::certificate::{Revoked, VIEWER_NAME};
use quorum_cluster::member::{Heartbeat, LinkOptions};
use quorum_cluster::tls::MEMBER_NAME;
use quorum_proto::v1;
use quorum_proto::v1::relay_client::RelayClient;
use quorum_rollout_worker::relay::{Relay, RelayOptions};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use support::{Fake, config};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Status};

const LIMIT: Duration = Duration::from_secs(60);
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// An authority, and a member's certificate and key signed by it.
struct Files {
    ca: String,
    cert: String,
    key: String,
}

fn files(name: &str) -> Files {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = KeyPair::generate().unwrap();
    let ca = authority.self_signed(&key).unwrap().pem();
    let issuer = Issuer::new(authority, key);
    let mut member = CertificateParams::new([name.to_owned()]).unwrap();
    member.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate().unwrap();
    Files { ca, cert: member.signed_by(&key, &issuer).unwrap().pem(), key: key.serialize_pem() }
}

/// Returns a non-loopback address of this machine; `None` if it has no network.
fn own_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    // Sends nothing; it only looks up the route.
    socket.connect("192.0.2.1:9").ok()?;
    socket.local_addr().ok().map(|a| a.ip()).filter(|ip| !ip.is_loopback())
}

fn channel(url: &str, ca: &str, identity: Option<&Files>) -> Channel {
    let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)).domain_name(MEMBER_NAME);
    if let Some(files) = identity {
        tls = tls.identity(Identity::from_pem(&files.cert, &files.key));
    }
    Endpoint::from_shared(url.to_owned()).unwrap().tls_config(tls).unwrap().connect_lazy()
}

/// Codes of both calls.
async fn calls(channel: Channel, token: Option<&str>) -> [Code; 2] {
    fn with<T>(message: T, token: Option<&str>) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = token {
            request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        }
        request
    }
    async fn code<T>(reply: Result<tonic::Response<tonic::Streaming<T>>, Status>) -> Code {
        match reply {
            Err(status) => status.code(),
            Ok(stream) => stream.into_inner().message().await.err().map_or(Code::Ok, |s| s.code()),
        }
    }
    let mut relay = RelayClient::new(channel);
    let weights = code(relay.fetch_weights(with(v1::FetchWeightsRequest::default(), token)).await).await;
    let frozen = code(relay.fetch_frozen(with(v1::FetchFrozenRequest::default(), token)).await).await;
    [weights, frozen]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_wants_the_certificate_and_the_token() {
    let Some(own) = own_address() else {
        eprintln!("no network address besides loopback on this machine: nothing to try");
        return;
    };
    let scratch = tempfile::tempdir().unwrap();
    let right = files(MEMBER_NAME);
    let foreign = files(MEMBER_NAME);
    let viewer = files(VIEWER_NAME);
    let write = |name: &str, text: &str| -> PathBuf {
        let path: &Path = scratch.path();
        std::fs::write(path.join(name), text).unwrap();
        path.join(name)
    };
    let mut settings = config();
    settings.cluster.tls_cert = "cert.pem".into();
    settings.cluster.tls_key = "key.pem".into();
    settings.cluster.tls_client_ca = "ca.pem".into();
    let coordinator = Fake::new(settings, &BTreeMap::new());
    let fake = coordinator.serve().await;
    let link = LinkOptions {
        url: fake.url.clone(),
        token_file: Some(write("token", TOKEN)),
        tls_ca: Some(write("ca.pem", &(right.ca.clone() + &viewer.ca))),
        tls_cert: Some(write("cert.pem", &right.cert)),
        tls_key: Some(write("key.pem", &right.key)),
        ..LinkOptions::default()
    };
    let options = RelayOptions { listen: Some(format!("{own}:0")), dir: None, link, insecure: false };
    let mut relay = Relay::bind(options).await.unwrap();
    assert!(relay.url.starts_with("https://"), "{}", relay.url);
    let session = fake.session().await;
    relay.serve(&session).unwrap();

    let url = relay.url.clone();
    let no_connection = |codes: [Code; 2]| {
        codes.iter().all(|c| matches!(c, Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled))
    };
    let none = calls(channel(&url, &right.ca, None), Some(TOKEN)).await;
    assert!(no_connection(none), "no certificate: {none:?}");
    let other = calls(channel(&url, &right.ca, Some(&foreign)), Some(TOKEN)).await;
    assert!(no_connection(other), "foreign authority: {other:?}");
    let fooled = calls(channel(&url, &foreign.ca, Some(&right)), Some(TOKEN)).await;
    assert!(no_connection(fooled), "a caller does not believe a foreign relay: {fooled:?}");
    let plain = Endpoint::from_shared(url.replace("https", "http")).unwrap().connect_lazy();
    let plain = calls(plain, Some(TOKEN)).await;
    assert!(no_connection(plain), "plain text: {plain:?}");
    for token in [None, Some("0123456789abcdef0123456789abcdee")] {
        let codes = calls(channel(&url, &right.ca, Some(&right)), token).await;
        assert_eq!(codes, [Code::Unauthenticated; 2], "{token:?}");
    }
    let mut request = Request::new(v1::FetchWeightsRequest::default());
    request.metadata_mut().insert("authorization", format!("Bearer {TOKEN}").parse().unwrap());
    let refused = RelayClient::new(channel(&url, &right.ca, Some(&viewer))).fetch_weights(request).await.unwrap_err();
    assert!(refused.message().contains("viewer"), "{refused}");
    let served = calls(channel(&url, &right.ca, Some(&right)), Some(TOKEN)).await;
    assert!(!no_connection(served), "all right: {served:?}");
    assert!(served.iter().all(|c| *c != Code::Unauthenticated), "all right: {served:?}");

    coordinator.inside().revoked_keys = Revoked::read(&write("revoked.pem", &right.cert)).unwrap().list_keys();
    let _heartbeat = Heartbeat::start(&session, Arc::default(), LIMIT);
    let began = Instant::now();
    while Revoked::from_coordinator().is_empty() {
        assert!(began.elapsed() < LIMIT, "no heartbeat has brought the revoked key");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut request = Request::new(v1::FetchWeightsRequest::default());
    request.metadata_mut().insert("authorization", format!("Bearer {TOKEN}").parse().unwrap());
    let refused = RelayClient::new(channel(&url, &right.ca, Some(&right))).fetch_weights(request).await.unwrap_err();
    assert!(refused.message().contains("revoked"), "{refused}");
}

/// Only root can act as a second account.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_relay_on_loopback_serves_only_its_own_account() {
    let fake = Fake::new(config(), &BTreeMap::new()).serve().await;
    let mut relay = Relay::bind(RelayOptions { link: fake.link(), ..RelayOptions::default() }).await.unwrap();
    relay.serve(&fake.session().await).unwrap();
    let ask = |url: String| async move {
        let mut client = RelayClient::connect(url).await.unwrap();
        client.fetch_frozen(v1::FetchFrozenRequest::default()).await.unwrap_err().message().to_owned()
    };
    assert!(ask(relay.url.clone()).await.contains("this relay serves run"));
    if quorum_cluster::os::user_id() != 0 {
        return;
    }

    let url = relay.url.clone();
    let as_nobody = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        // SAFETY: takes no pointers. It makes another account the owner of the sockets that this thread opens.
        unsafe { libc::setfsuid(65534) };
        runtime.block_on(ask(url))
    });
    let refusal = as_nobody.join().unwrap();
    assert!(refusal.contains("only its own account"), "{refusal}");
}
