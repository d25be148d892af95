//! The CA that a coordinator makes for itself when it is given `cluster.hosts`, and the keys of its secrets.
//!
//! Both belong to the user and not to a run. They are kept in a private folder, because a run directory is copied and
//! mirrored.

mod issue;
mod secrets;

pub use issue::{LOCAL_NAMES, generate_hex, make_ca_params, make_leaf_params, parse_host};
pub use secrets::{LocalAddresses, LocalSecrets, Secrets, format_dashboard_lines};

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorum_cluster::secret::SecretRole;
use quorum_cluster::tls::{COORDINATOR_NAME, MEMBER_NAME};
use quorum_core::digest::sha256_hex;
use rcgen::{ExtendedKeyUsagePurpose, Issuer, KeyPair, PublicKeyData};
use secrets::SecretKey;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// Holds the CA's key and then its certificate, which are of no use without each other.
const CA_FILE: &str = "authority.pem";
const COORDINATOR_KEY_FILE: &str = "coordinator-key.pem";
const CA_DAYS: u64 = 3650;
/// Other certificates are issued at every start. Apple's systems refuse any that lasts longer than 825 days.
const LEAF_DAYS: u64 = 800;

/// A certificate followed by the CA's, and its key, all in PEM.
#[derive(Clone, Default)]
pub(crate) struct ServerIdentity {
    pub chain: String,
    pub key: String,
}

/// This user's CA, and a key for each role's secrets.
pub struct Authority {
    dir: PathBuf,
    /// The CA's certificate, in PEM.
    pub ca: String,
    ca_sha256: String,
    issuer: Issuer<'static, KeyPair>,
    coordinator_key: KeyPair,
    worker_key: SecretKey,
    learner_key: SecretKey,
    viewer_key: SecretKey,
}

/// The folder of the CA and the secrets: `quorum/cluster` in `$XDG_STATE_HOME` or in `~/.local/state`.
pub fn locate_folder() -> anyhow::Result<PathBuf> {
    let given = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let state = given.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    let state =
        state.context("--host keeps its secrets in the home directory, and there is none: set XDG_STATE_HOME")?;
    Ok(state.join("quorum/cluster"))
}

fn create_folder(dir: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(quorum_core::durable::parent(dir))?;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// The file in `dir` with a role's secret for the run that started last, as `--secret-file` reads it.
fn locate_secret(dir: &Path, role: SecretRole) -> PathBuf {
    dir.join(format!("{}.secret", role.name()))
}

/// Opens a role's key. The user has it replaced by deleting the role's secret.
fn open_role_key(dir: &Path, role: SecretRole) -> anyhow::Result<SecretKey> {
    let secret_file = locate_secret(dir, role);
    let key_file = secret_file.with_extension("key");
    if !secret_file.exists() && key_file.exists() {
        std::fs::remove_file(&key_file).with_context(|| key_file.display().to_string())?;
    }
    read_or_create(&secret_file, || Ok("# No run has started yet.\n".to_owned()))?;
    SecretKey::open(&key_file)
}

impl Authority {
    /// Reads this user's CA and keys, and makes those that are missing.
    pub fn open() -> anyhow::Result<Self> {
        let dir = locate_folder()?;
        Self::open_in(&dir).with_context(|| {
            format!("cannot use the cluster's secrets in {} (XDG_STATE_HOME names another place)", dir.display())
        })
    }

    fn open_in(dir: &Path) -> anyhow::Result<Self> {
        create_folder(dir)?;
        let ca_file = read_or_create(&dir.join(CA_FILE), || {
            let key = KeyPair::generate()?;
            let mut params = make_ca_params(CA_DAYS)?;
            // The CA is kept, and must stay valid if this machine's clock turns out to have been fast.
            params.not_before = rcgen::date_time_ymd(2020, 1, 1);
            Ok(key.serialize_pem() + &params.self_signed(&key)?.pem())
        })?;
        let start = ca_file.find("-----BEGIN CERTIFICATE-----").with_context(|| describe_damage(dir))?;
        let (ca_key, ca) = ca_file.split_at(start);
        let ca_sha256 = sha256_hex(&CertificateDer::from_pem_slice(ca.as_bytes())?);

        let key = read_or_create(&dir.join(COORDINATOR_KEY_FILE), || Ok(KeyPair::generate()?.serialize_pem()))?;
        Ok(Self {
            dir: dir.to_owned(),
            ca: ca.to_owned(),
            ca_sha256,
            issuer: Issuer::new(make_ca_params(CA_DAYS)?, KeyPair::from_pem(ca_key)?),
            coordinator_key: KeyPair::from_pem(&key)
                .with_context(|| describe_damage(&dir.join(COORDINATOR_KEY_FILE)))?,
            worker_key: open_role_key(dir, SecretRole::Worker)?,
            learner_key: open_role_key(dir, SecretRole::Learner)?,
            viewer_key: open_role_key(dir, SecretRole::Viewer)?,
        })
    }

    /// As [`Self::open`], for a command that only looks at a run. `None` if this user has no CA.
    pub fn find() -> anyhow::Result<Option<Self>> {
        locate_folder()?.join(CA_FILE).is_file().then(Self::open).transpose()
    }

    pub fn derive_secrets(&self, run_id: &str) -> Secrets {
        Secrets::new(|role| {
            let key = match role {
                SecretRole::Worker => &self.worker_key,
                SecretRole::Learner => &self.learner_key,
                SecretRole::Viewer => &self.viewer_key,
            };
            key.derive(role, Some(&self.ca_sha256), run_id)
        })
    }

    /// Writes a run's join lines to the file `name`, and returns its path. Each role's file gets that run's secret.
    pub fn publish(&self, secrets: &Secrets, name: &str, lines: &str) -> anyhow::Result<PathBuf> {
        for role in SecretRole::ALL {
            write_private(&locate_secret(&self.dir, role), &format!("{}\n", secrets.get(role).expose()))?;
        }
        let path = self.dir.join(name);
        write_private(&path, lines)?;
        Ok(path)
    }

    /// The coordinator's public key as curl's `--pinnedpubkey` takes it.
    pub fn format_curl_pin(&self) -> String {
        let digest = ring::digest::digest(&ring::digest::SHA256, &self.coordinator_key.subject_public_key_info());
        format!("sha256//{}", STANDARD.encode(digest))
    }

    /// Issues the coordinator's certificate. Members verify its role; `hosts` are for browsers and Prometheus.
    pub(crate) fn issue_for_coordinator(&self, hosts: &[String]) -> anyhow::Result<ServerIdentity> {
        let mut names = vec![COORDINATOR_NAME.to_owned()];
        names.extend(LOCAL_NAMES.map(str::to_owned));
        for host in hosts {
            names.push(parse_host(host)?);
        }
        self.issue("coordinator", names, &self.coordinator_key)
    }

    /// Issues the certificate with which workers relay weights to each other.
    pub(crate) fn issue_for_relays(&self) -> anyhow::Result<ServerIdentity> {
        self.issue("relay", vec![MEMBER_NAME.to_owned()], &KeyPair::generate()?)
    }

    fn issue(&self, holder: &str, names: Vec<String>, key: &KeyPair) -> anyhow::Result<ServerIdentity> {
        let mut params = make_leaf_params(holder, names, vec![ExtendedKeyUsagePurpose::ServerAuth], LEAF_DAYS)?;
        // The default follows from the key, and Firefox refuses two certificates with one serial number.
        params.serial_number = Some(generate_hex(8)?.into_bytes().into());
        let chain = params.signed_by(key, &self.issuer)?.pem() + &self.ca;
        Ok(ServerIdentity { chain, key: key.serialize_pem() })
    }
}

/// Reads a private file. If it is missing, creates it whole; of two coordinators that do so at once, the first wins.
fn read_or_create(path: &Path, make_text: impl FnOnce() -> anyhow::Result<String>) -> anyhow::Result<String> {
    let dir = quorum_core::durable::parent(path);
    if !path.exists() {
        match draft_private(dir, &make_text()?)?.persist_noclobber(path) {
            Ok(_) => quorum_core::durable::sync_directory(dir)?,
            Err(failure) if failure.error.kind() == ErrorKind::AlreadyExists => {}
            Err(failure) => return Err(failure.error.into()),
        }
    }
    std::fs::read_to_string(path).with_context(|| path.display().to_string())
}

/// Replaces a file with one that only this user can read.
fn write_private(path: &Path, text: &str) -> anyhow::Result<()> {
    let written = draft_private(quorum_core::durable::parent(path), text).and_then(|draft| Ok(draft.persist(path)?));
    written.map(drop).with_context(|| format!("cannot write {}", path.display()))
}

fn describe_damage(path: &Path) -> String {
    format!("{} is damaged; delete it to make a new one", path.display())
}

/// A temporary file has mode 0600 from the start.
fn draft_private(dir: &Path, text: &str) -> anyhow::Result<tempfile::NamedTempFile> {
    let mut draft = tempfile::NamedTempFile::new_in(dir)?;
    draft.write_all(text.as_bytes())?;
    draft.as_file().sync_all()?;
    Ok(draft)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn secrets_are_private_belong_to_one_run_and_last_until_their_file_is_removed() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("state/cluster");
        let authority = Authority::open_in(&dir).unwrap();
        let first = authority.derive_secrets("run");
        authority.publish(&first, "join-7070.txt", "lines").unwrap();
        let files: Vec<PathBuf> = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(files.len(), 9);
        for path in files.iter().chain([&dir]) {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "others can read {path:?}");
        }
        assert!(!authority.ca.contains("PRIVATE"));
        assert_ne!(authority.derive_secrets("next").learner, first.learner);

        std::fs::remove_file(locate_secret(&dir, SecretRole::Worker)).unwrap();
        let reopened = Authority::open_in(&dir).unwrap();
        let second = reopened.derive_secrets("run");
        assert_eq!(second.learner, first.learner);
        assert_ne!(second.worker, first.worker);
        assert_eq!(reopened.format_curl_pin(), authority.format_curl_pin());
    }
}
