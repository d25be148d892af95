//! What the certificate of a caller says of it, once TLS has found it genuine: its roles, and whether its key was revoked.

use crate::listen::Guest;
use crate::member::ClientError;
use crate::watched::{lines, watch};
use std::collections::HashSet;
use std::path::Path;
use tokio::sync::watch::Receiver;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use tonic::Extensions;
use tonic::transport::server::TlsConnectInfo;

/// DNS names that give a certificate a role. Any authority can sign names, so roles need none of Quorum's own.
pub const WORKER_NAME: &str = "quorum-worker";
pub const LEARNER_NAME: &str = "quorum-learner";
pub const VIEWER_NAME: &str = "quorum-viewer";

/// What a caller may do besides looking at the run; a viewer has neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    pub worker: bool,
    pub learner: bool,
}

impl Roles {
    const ALL: Self = Self { worker: true, learner: true };
    const VIEWER: Self = Self { worker: false, learner: false };

    /// Whether it may join, and fetch weights and images.
    pub fn take_part(self) -> bool {
        self.worker || self.learner
    }

    /// In a word.
    pub fn name(self) -> &'static str {
        match (self.worker, self.learner) {
            (true, true) => "member",
            (true, false) => "worker",
            (false, true) => "learner",
            (false, false) => "viewer",
        }
    }
}

/// Who holds a certificate.
#[derive(Debug, Clone, Copy)]
pub struct Holder {
    /// All, where certificates are not asked for, or this one names none.
    pub roles: Roles,
    /// Hash of its public key. Not of the certificate: its holder can turn an ECDSA signature into another valid one.
    pub key: Option<blake3::Hash>,
}

impl Holder {
    /// The one who made a call.
    pub fn of(call: &Extensions) -> Self {
        let chain = call.get::<TlsConnectInfo<Guest>>().and_then(TlsConnectInfo::peer_certs);
        match chain.as_deref().and_then(|chain| chain.first()) {
            Some(certificate) => Self::named_in(certificate).unwrap_or(Self { roles: Roles::VIEWER, key: None }),
            None => Self { roles: Roles::ALL, key: None },
        }
    }

    fn named_in(certificate: &CertificateDer) -> Option<Self> {
        let parsed = ParsedCertificate::try_from(certificate).ok()?;
        let has = |name| ServerName::try_from(name).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok());
        let named = Roles { worker: has(WORKER_NAME), learner: has(LEARNER_NAME) };
        let roles = if named.take_part() || has(VIEWER_NAME) { named } else { Roles::ALL };
        Some(Self { roles, key: Some(blake3::hash(&parsed.subject_public_key_info())) })
    }
}

/// Keys that are refused: those of the certificates in a file, to which more may be added at any time.
#[derive(Clone)]
pub struct Revoked(Receiver<HashSet<blake3::Hash>>);

impl Revoked {
    /// Reads `cluster.tls_revoked`; the file may be empty.
    ///
    /// # Errors
    /// It cannot be read, or holds something else than certificates.
    pub fn read(path: &Path) -> Result<Self, ClientError> {
        watch("cluster.tls_revoked", path, revoke).map(Self)
    }

    /// Whether the holder's key is among them.
    pub fn contains(&self, holder: &Holder) -> bool {
        holder.key.is_some_and(|key| self.0.borrow().contains(&key))
    }
}

/// Only ever adds: a file that is being written, or has a stray line, lets nobody in.
fn revoke(keys: &mut HashSet<blake3::Hash>, text: &str) -> Result<(), &'static str> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    let mut sound = true;
    for block in text.split_inclusive("-----END CERTIFICATE-----") {
        let (before, pem) = block.split_at(block.rfind(BEGIN).unwrap_or(block.len()));
        let key = CertificateDer::from_pem_slice(pem.as_bytes()).ok().and_then(|c| Holder::named_in(&c)?.key);
        // A key, a fingerprint or a CRL in this file revokes nobody, and must not do so in silence.
        sound &= lines(before).next().is_none() && (key.is_some() || pem.is_empty());
        keys.extend(key);
    }
    sound.then_some(()).ok_or("it may hold certificates in PEM and lines that begin with #, nothing else; add one with `cat cert.pem >> FILE`")
}
