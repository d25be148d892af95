//! Authorization by client certificate, after TLS has verified it: the caller's roles, and whether its key is revoked.

use crate::listen::Guest;
use crate::member::ClientError;
use crate::secret::SecretRole;
use crate::tls::MEMBER_NAME;
use crate::watched::{lines, watch};
use bytes::Bytes;
use std::collections::HashSet;
use std::path::Path;
use std::sync::LazyLock;
use tokio::sync::watch::{Receiver, Sender};
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use tonic::Extensions;
use tonic::transport::server::TlsConnectInfo;

/// DNS names that give a certificate a role. Any CA can sign DNS names, so roles need no Quorum-specific CA.
pub const WORKER_NAME: &str = "quorum-worker";
pub const LEARNER_NAME: &str = "quorum-learner";
pub const VIEWER_NAME: &str = "quorum-viewer";

/// What a caller may do besides viewing the run. A viewer has neither role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    pub worker: bool,
    pub learner: bool,
}

impl Roles {
    const ALL: Self = Self { worker: true, learner: true };
    const VIEWER: Self = Self { worker: false, learner: false };

    /// Whether the caller may join the run and fetch weights and images.
    pub fn take_part(self) -> bool {
        self.worker || self.learner
    }

    /// Returns a one-word name for this set of roles.
    pub fn name(self) -> &'static str {
        match (self.worker, self.learner) {
            (true, true) => "member",
            (true, false) => "worker",
            (false, true) => "learner",
            (false, false) => "viewer",
        }
    }
}

/// The holder of a client certificate.
#[derive(Debug, Clone, Copy)]
pub struct Holder {
    /// All roles if client certificates are not required, or if this one names [`MEMBER_NAME`] and no role.
    pub roles: Roles,
    /// Hash of the public key, not of the certificate, whose holder could turn its ECDSA signature into another valid
    /// one. For a secret, it stands for the role.
    pub key: Option<blake3::Hash>,
}

impl Holder {
    /// Identifies the caller from a request's extensions, where the role of a verified secret counts first.
    pub fn identify(call: &Extensions) -> Self {
        if let Some(role) = call.get::<SecretRole>() {
            return Self { roles: role.roles(), key: Some(blake3::hash(role.name().as_bytes())) };
        }
        let chain = call.get::<TlsConnectInfo<Guest>>().and_then(TlsConnectInfo::peer_certs);
        let holder = chain.and_then(|chain| Self::from_chain(&chain));
        holder.unwrap_or(Self { roles: Roles::ALL, key: None })
    }

    /// The holder of a chain that TLS has verified; `None` if the caller presented no certificate.
    pub fn from_chain(chain: &[CertificateDer]) -> Option<Self> {
        Some(Self::named_in(chain.first()?).unwrap_or(Self { roles: Roles::VIEWER, key: None }))
    }

    fn named_in(certificate: &CertificateDer) -> Option<Self> {
        let parsed = ParsedCertificate::try_from(certificate).ok()?;
        let has = |name| ServerName::try_from(name).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok());
        let named = Roles { worker: has(WORKER_NAME), learner: has(LEARNER_NAME) };
        // A CA may have signed certificates for other purposes, whose holders must not become the learner.
        let is_member = has(MEMBER_NAME) && !named.take_part() && !has(VIEWER_NAME);
        let roles = if is_member { Roles::ALL } else { named };
        Some(Self { roles, key: Some(blake3::hash(&parsed.subject_public_key_info())) })
    }
}

/// Revoked keys. Their number may grow at any time.
#[derive(Clone)]
pub struct Revoked(Receiver<HashSet<blake3::Hash>>);

/// The keys that this member's coordinator has revoked.
static ANNOUNCED: LazyLock<Sender<HashSet<blake3::Hash>>> = LazyLock::new(Sender::default);

impl Revoked {
    /// Reads and watches `cluster.tls_revoked`; the file may be empty.
    ///
    /// # Errors
    /// The file cannot be read, or contains something other than certificates.
    pub fn read(path: &Path) -> Result<Self, ClientError> {
        watch("cluster.tls_revoked", path, revoke).map(Self)
    }

    /// The list of a member, which has no file and hears of the keys from its coordinator.
    pub fn from_coordinator() -> Self {
        Self(ANNOUNCED.subscribe())
    }

    /// Adds keys that the coordinator has sent to that list.
    pub fn learn(keys: &[Bytes]) {
        let keys = keys.iter().filter_map(|key| blake3::Hash::from_slice(key).ok());
        ANNOUNCED.send_modify(|known| known.extend(keys));
    }

    /// The keys, as the coordinator sends them.
    pub fn list_keys(&self) -> Vec<Bytes> {
        self.0.borrow().iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Whether the holder's key is revoked.
    pub fn contains(&self, holder: &Holder) -> bool {
        holder.key.is_some_and(|key| self.0.borrow().contains(&key))
    }
}

/// Only adds keys, so a half-written or malformed file never readmits a revoked caller.
fn revoke(keys: &mut HashSet<blake3::Hash>, text: &str) -> Result<(), &'static str> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    let mut sound = true;
    for block in text.split_inclusive("-----END CERTIFICATE-----") {
        let (before, pem) = block.split_at(block.rfind(BEGIN).unwrap_or(block.len()));
        let key = CertificateDer::from_pem_slice(pem.as_bytes()).ok().and_then(|c| Holder::named_in(&c)?.key);
        // A key, fingerprint or CRL in this file revokes nothing, so report it instead of ignoring it.
        sound &= lines(before).next().is_none() && (key.is_some() || pem.is_empty());
        keys.extend(key);
    }
    sound.then_some(()).ok_or(
        "it may hold certificates in PEM and lines that begin with #, nothing else; add one with `cat cert.pem >> \
         FILE`",
    )
}
