//! The secrets of one run. They are derived from its id and from keys in the user's private folder, so they are stored
//! nowhere in the run, open no other run, and stay the same when it resumes.

use super::{create_folder, describe_damage, generate_hex, locate_folder, read_or_create, write_private};
use anyhow::Context;
use quorum_cluster::secret::{RANDOM_DIGITS, SECRET_VARIABLE, Secret, SecretRole};
use quorum_cluster::token::Token;
use std::path::{Path, PathBuf};

/// The key of all runs without `--host`.
const LOCAL_KEY_FILE: &str = "local.key";

/// A key from which secrets are derived.
pub(super) struct SecretKey([u8; blake3::KEY_LEN]);

impl SecretKey {
    /// Reads the key, and makes it if its file is missing.
    pub fn open(file: &Path) -> anyhow::Result<Self> {
        let text = read_or_create(file, || generate_hex(blake3::KEY_LEN))?;
        let key = blake3::Hash::from_hex(text.trim()).ok().with_context(|| describe_damage(file))?;
        Ok(Self(key.into()))
    }

    pub fn derive(&self, role: SecretRole, ca_sha256: Option<&str>, run_id: &str) -> Secret {
        let hash = blake3::keyed_hash(&self.0, format!("{} {run_id}", role.name()).as_bytes());
        Secret::new(role, ca_sha256, &hash.to_hex()[..RANDOM_DIGITS])
    }
}

/// A secret for each role.
#[derive(Debug, Clone)]
pub struct Secrets {
    pub worker: Secret,
    pub learner: Secret,
    pub viewer: Secret,
}

impl Secrets {
    pub(super) fn new(derive: impl Fn(SecretRole) -> Secret) -> Self {
        Self {
            worker: derive(SecretRole::Worker),
            learner: derive(SecretRole::Learner),
            viewer: derive(SecretRole::Viewer),
        }
    }

    pub fn get(&self, role: SecretRole) -> &Secret {
        match role {
            SecretRole::Worker => &self.worker,
            SecretRole::Learner => &self.learner,
            SecretRole::Viewer => &self.viewer,
        }
    }

    /// A token that accepts all three.
    pub fn to_token(&self) -> Token {
        Token::from_secrets(SecretRole::ALL.map(|role| self.get(role)))
    }
}

/// The lines for a browser and for a reverse proxy, to the dashboard at `url`.
pub fn format_dashboard_lines(secrets: &Secrets, url: &str) -> String {
    let secret = secrets.viewer.expose();
    format!("# In a browser:\n{url}/?token={secret}\n# From a reverse proxy:\nAuthorization: Bearer {secret}\n")
}

/// Where a run without `--host`, or a viewer of one, can be reached.
pub struct LocalAddresses<'a> {
    pub dashboard_url: &'a str,
    pub dashboard_port: u16,
    /// `None` if no member can join with a local secret.
    pub members_url: Option<&'a str>,
}

/// The secrets with which the owner of a run without `--host` lets other accounts in. They are never printed, but lie
/// in `secrets-PORT.txt` until this is dropped.
pub struct LocalSecrets {
    pub secrets: Secrets,
    file: PathBuf,
}

impl LocalSecrets {
    /// Returns `None` if the user's folder cannot be written. The run then has no secrets, which its owner does not
    /// need.
    pub fn publish(run_id: &str, addresses: &LocalAddresses) -> Option<Self> {
        let published = locate_folder().and_then(|dir| Self::publish_in(&dir, run_id, addresses));
        published.inspect_err(|error| tracing::info!("there are no secrets for other accounts: {error:#}")).ok()
    }

    fn publish_in(dir: &Path, run_id: &str, addresses: &LocalAddresses) -> anyhow::Result<Self> {
        create_folder(dir)?;
        let key = SecretKey::open(&dir.join(LOCAL_KEY_FILE))?;
        let secrets = Secrets::new(|role| key.derive(role, None, run_id));

        let mut lines = format_dashboard_lines(&secrets, addresses.dashboard_url);
        if let Some(url) = addresses.members_url {
            let url = quorum_core::shell::word(url);
            lines += "# Under another account of this machine:\n";
            for (secret, program) in [(&secrets.worker, "rollout-worker"), (&secrets.learner, "learner")] {
                lines += &format!("{SECRET_VARIABLE}={} {program} --coordinator {url}\n", secret.expose());
            }
        }
        let file = dir.join(format!("secrets-{}.txt", addresses.dashboard_port));
        write_private(&file, &lines)?;
        Ok(Self { secrets, file })
    }
}

impl Drop for LocalSecrets {
    fn drop(&mut self) {
        // A file that stays behind is still private.
        let _ = std::fs::remove_file(&self.file);
    }
}
