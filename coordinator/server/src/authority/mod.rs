//! The CA and the secrets that a coordinator makes for itself when it is given `cluster.hosts`.
//!
//! They belong to the user and not to a run, so the same join lines work for a resumed run, for the runs that a command
//! starts, and for the next run. They are kept in a private folder, because a run directory is shared and mirrored.

mod issue;

pub use issue::{LOCAL_NAMES, generate_hex, make_ca_params, make_leaf_params, parse_host};

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorum_cluster::secret::{RANDOM_DIGITS, Secret, SecretRole};
use quorum_cluster::tls::{COORDINATOR_NAME, MEMBER_NAME};
use quorum_core::digest::sha256_hex;
use rcgen::{ExtendedKeyUsagePurpose, Issuer, KeyPair, PublicKeyData};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// Holds the CA's key and then its certificate, which are of no use without each other.
const CA_FILE: &str = "authority.pem";
const COORDINATOR_KEY_FILE: &str = "coordinator-key.pem";
const CA_DAYS: u64 = 3650;
/// Other certificates are issued at every start. Apple's systems refuse any that lasts longer than 825 days.
const LEAF_DAYS: u64 = 800;

/// Whether this process has made a CA.
static IS_NEW: AtomicBool = AtomicBool::new(false);

/// A certificate followed by the CA's, and its key, all in PEM.
#[derive(Clone, Default)]
pub(crate) struct ServerIdentity {
    pub chain: String,
    pub key: String,
}

/// This user's CA and secrets.
pub struct Authority {
    dir: PathBuf,
    /// Whether the CA was made by this process, so that no earlier join line works.
    pub is_new: bool,
    /// The CA's certificate, in PEM.
    pub ca: String,
    issuer: Issuer<'static, KeyPair>,
    coordinator_key: KeyPair,
    worker: Secret,
    learner: Secret,
    viewer: Secret,
}

/// The folder of the CA and the secrets: `quorum/cluster` in `$XDG_STATE_HOME` or in `~/.local/state`.
pub fn locate_folder() -> anyhow::Result<PathBuf> {
    let given = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let state = given.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    let state =
        state.context("--host keeps its secrets in the home directory, and there is none: set XDG_STATE_HOME")?;
    Ok(state.join("quorum/cluster"))
}

/// The file in `dir` with a role's secret, as `--secret-file` reads it.
pub fn locate_secret(dir: &Path, role: SecretRole) -> PathBuf {
    dir.join(format!("{}.secret", role.name()))
}

impl Authority {
    /// Reads this user's CA and secrets, and makes those that are missing.
    pub fn open() -> anyhow::Result<Self> {
        let dir = locate_folder()?;
        Self::open_in(&dir).with_context(|| {
            format!("cannot use the cluster's secrets in {} (XDG_STATE_HOME names another place)", dir.display())
        })
    }

    fn open_in(dir: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir_all(quorum_core::durable::parent(dir))?;
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        if !dir.join(CA_FILE).exists() {
            IS_NEW.store(true, Ordering::Relaxed);
        }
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

        let open_secret = |role| {
            let file = locate_secret(dir, role);
            read_or_create(&file, || {
                let secret = Secret::new(role, &ca_sha256, &generate_hex(RANDOM_DIGITS / 2)?);
                Ok(format!("{}\n", secret.expose()))
            })?;
            let secret = Secret::read(&file).ok().with_context(|| describe_damage(&file))?;
            ensure!(
                secret.ca_sha256()? == ca_sha256,
                "{} belongs to another CA; delete it to make a new one",
                file.display()
            );
            Ok(secret)
        };
        let key = read_or_create(&dir.join(COORDINATOR_KEY_FILE), || Ok(KeyPair::generate()?.serialize_pem()))?;
        Ok(Self {
            dir: dir.to_owned(),
            is_new: IS_NEW.load(Ordering::Relaxed),
            ca: ca.to_owned(),
            issuer: Issuer::new(make_ca_params(CA_DAYS)?, KeyPair::from_pem(ca_key)?),
            coordinator_key: KeyPair::from_pem(&key)
                .with_context(|| describe_damage(&dir.join(COORDINATOR_KEY_FILE)))?,
            worker: open_secret(SecretRole::Worker)?,
            learner: open_secret(SecretRole::Learner)?,
            viewer: open_secret(SecretRole::Viewer)?,
        })
    }

    pub fn secret(&self, role: SecretRole) -> &Secret {
        match role {
            SecretRole::Worker => &self.worker,
            SecretRole::Learner => &self.learner,
            SecretRole::Viewer => &self.viewer,
        }
    }

    /// Writes a file that only this user can read into the folder, and returns its path.
    pub fn write_private(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.dir.join(name);
        let written = draft_private(&self.dir, text).and_then(|draft| Ok(draft.persist(&path)?));
        written.with_context(|| format!("cannot write {}", path.display()))?;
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
    fn secrets_are_private_and_last_until_their_file_is_removed() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("state/cluster");
        let first = Authority::open_in(&dir).unwrap();
        first.write_private("join-7070.txt", "lines").unwrap();
        let files: Vec<PathBuf> = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(files.len(), 6);
        for path in files.iter().chain([&dir]) {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "others can read {path:?}");
        }
        assert!(!first.ca.contains("PRIVATE"));

        std::fs::remove_file(locate_secret(&dir, SecretRole::Worker)).unwrap();
        let second = Authority::open_in(&dir).unwrap();
        assert!(first.is_new);
        assert_eq!(second.secret(SecretRole::Learner), first.secret(SecretRole::Learner));
        assert_ne!(second.secret(SecretRole::Worker), first.secret(SecretRole::Worker));
        assert_eq!(second.format_curl_pin(), first.format_curl_pin());

        std::fs::remove_file(dir.join(CA_FILE)).unwrap();
        let error = Authority::open_in(&dir).err().unwrap().to_string();
        assert!(error.contains("worker.secret belongs to another CA"), "{error}");
    }
}
