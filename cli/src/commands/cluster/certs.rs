//! `quorum certs`: creates a private CA, a certificate per role and a token, for a run without `--host`.
//! The CA's key is never saved, so no further certificate can be issued. To renew, create a new directory.

use crate::runs::token::generate_token;
use anyhow::{Context, ensure};
use clap::Args;
use quorum_cluster::certificate::{LEARNER_NAME, VIEWER_NAME, WORKER_NAME};
use quorum_cluster::foreign::is_id;
use quorum_cluster::tls::MEMBER_NAME;
use quorum_coordinator::authority::{LOCAL_NAMES, make_ca_params, make_leaf_params, parse_host};
use quorum_core::shell::word;
use quorum_output::print::show;
use quorum_output::{Inputs, Output};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use std::fs;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

const COORDINATOR: &str = "coordinator";
const REVOKED: &str = "revoked.pem";

#[derive(Debug, Clone, Args)]
pub struct CertsOptions {
    /// New directory, with a folder for each role and `member/` for all client roles.
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Name or address of the coordinator, besides localhost. Repeatable.
    #[arg(long = "host", value_name = "NAME")]
    pub hosts: Vec<String>,
    /// Also create `worker-NAME/`, which can be revoked separately. Repeatable.
    #[arg(long = "worker", id = "worker", value_name = "NAME", value_delimiter = ',')]
    pub workers: Vec<String>,
    /// Create only `coordinator/` and `member/`.
    #[arg(long, conflicts_with = "worker")]
    pub no_roles: bool,
    /// Days until the certificates expire.
    #[arg(long, default_value_t = 365, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=3650))]
    pub days: u64,
    /// Do nothing if all the files already exist.
    #[arg(long)]
    pub keep: bool,
}

struct CertAndKey {
    cert: String,
    key: String,
}

/// A recipient of a certificate.
struct CertRecipient {
    folder: String,
    /// The subject alternative name that restricts the certificate to a role.
    role: Option<&'static str>,
}

impl CertRecipient {
    /// The paths of the recipient's files under `dir`.
    fn files(&self, dir: &Path) -> [PathBuf; 4] {
        ["ca.pem", "cert.pem", "key.pem", "token"].map(|name| dir.join(&self.folder).join(name))
    }

    /// Whether `--keep` needs its files. Directories from older versions have no per-role folders.
    fn is_required(&self) -> bool {
        self.role.is_none() || self.folder.starts_with("worker-")
    }
}

fn list_recipients(workers: &[String]) -> anyhow::Result<Vec<CertRecipient>> {
    let always = [
        (COORDINATOR, None),
        ("member", None),
        ("learner", Some(LEARNER_NAME)),
        ("worker", Some(WORKER_NAME)),
        ("viewer", Some(VIEWER_NAME)),
    ];
    let mut recipients = Vec::from(always.map(|(folder, role)| CertRecipient { folder: folder.into(), role }));
    for name in workers {
        ensure!(is_id(name), "--worker {name:?}: a name has letters, digits and any of . _ - : @");
        let folder = format!("worker-{name}");
        ensure!(recipients.iter().all(|recipient| recipient.folder != folder), "--worker {name} is named twice");
        recipients.push(CertRecipient { folder, role: Some(WORKER_NAME) });
    }
    Ok(recipients)
}

pub(crate) fn run(options: &CertsOptions) -> anyhow::Result<()> {
    let mut recipients = list_recipients(&options.workers)?;
    if options.no_roles {
        recipients.retain(|recipient| recipient.role.is_none());
    }

    let files = |recipient: &CertRecipient| recipient.files(&options.dir);
    let required = recipients.iter().filter(|recipient| recipient.is_required());
    if options.keep && required.flat_map(files).all(|file| file.is_file()) {
        return show(&format!("{} holds certificates and token already\n", options.dir.display()));
    }
    if let Some(existing) = recipients.iter().flat_map(files).find(|f| f.exists()) {
        anyhow::bail!("{} exists; choose a new directory, or remove the old files to renew them", existing.display());
    }

    let hosts = options.hosts.iter().map(|text| parse_host(text)).collect::<anyhow::Result<Vec<_>>>()?;
    let mut coordinator_names = Vec::from(LOCAL_NAMES.map(str::to_owned));
    coordinator_names.extend_from_slice(&hosts);
    let (ca, pairs) = issue_certificates(&recipients, &coordinator_names, options.days)?;
    write_folders(&options.dir, &recipients, &ca, &pairs)?;

    let host = hosts.first().map_or("localhost", String::as_str);
    show(&format_example_commands(&options.dir, host, !options.no_roles))
}

/// Writes each recipient's folder, with a new token that all share, and the coordinator's revocation list.
fn write_folders(dir: &Path, recipients: &[CertRecipient], ca: &str, pairs: &[CertAndKey]) -> anyhow::Result<()> {
    let token = generate_token()?;
    for recipient in recipients {
        let folder = dir.join(&recipient.folder);
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    }
    for (recipient, pair) in recipients.iter().zip(pairs) {
        let folder = dir.join(&recipient.folder);
        write(&folder.join("ca.pem"), ca, 0o644)?;
        write(&folder.join("cert.pem"), &pair.cert, 0o644)?;
        write(&folder.join("key.pem"), &pair.key, 0o600)?;
        write(&folder.join("token"), &format!("{token}\n"), 0o600)?;
    }

    let revoked = dir.join(COORDINATOR).join(REVOKED);
    if !revoked.exists() {
        write(&revoked, "# Certificates that are refused; add one with `cat cert.pem >> revoked.pem`.\n", 0o644)?;
    }
    Ok(())
}

/// Returns the CA certificate and a certificate and key per recipient. `names` are the coordinator's host names.
fn issue_certificates(
    recipients: &[CertRecipient],
    names: &[String],
    days: u64,
) -> anyhow::Result<(String, Vec<CertAndKey>)> {
    let params = make_ca_params(days)?;
    let key = KeyPair::generate()?;
    let ca = params.self_signed(&key)?.pem();
    let issuer = Issuer::new(params, key);

    let mut pairs = Vec::new();
    for recipient in recipients {
        let params = make_certificate_params(recipient, names, days)?;
        let key = KeyPair::generate()?;
        pairs.push(CertAndKey { cert: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() });
    }
    Ok((ca, pairs))
}

fn make_certificate_params(
    recipient: &CertRecipient,
    coordinator_names: &[String],
    days: u64,
) -> anyhow::Result<CertificateParams> {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    let (names, usages) = match recipient.role {
        None if recipient.folder == COORDINATOR => (coordinator_names.to_vec(), vec![ServerAuth]),
        Some(VIEWER_NAME) => (vec![VIEWER_NAME.into()], vec![ClientAuth]),
        // A member uses it as a client of the coordinator, and as the server of its own HTTP page and relay.
        role => (vec![MEMBER_NAME.into(), role.unwrap_or("localhost").into()], vec![ClientAuth, ServerAuth]),
    };
    make_leaf_params(&recipient.folder, names, usages, days)
}

/// Writes a new file that never had wider permissions than `mode`.
fn write(path: &Path, content: &str, mode: u32) -> anyhow::Result<()> {
    Output::fresh(path, &Inputs::default())?.with_mode(mode).write(content)
}

/// The `cluster` settings with which a coordinator listens, each with its file.
const SERVER_SETTINGS: [(&str, &str); 5] = [
    ("tls_cert", "cert.pem"),
    ("tls_key", "key.pem"),
    ("tls_client_ca", "ca.pem"),
    ("tls_revoked", REVOKED),
    ("token_file", "token"),
];
/// The `cluster` settings for a coordinator's own learner and workers, each with its file.
const MEMBER_SETTINGS: [(&str, &str); 3] =
    [("tls_ca", "ca.pem"), ("tls_member_cert", "cert.pem"), ("tls_member_key", "key.pem")];

/// Formats `--set` arguments that name files in `folder`, each after a space.
fn format_file_settings(folder: &Path, settings: &[(&str, &str)]) -> String {
    let mut text = String::new();
    for (key, file) in settings {
        let setting = format!("cluster.{key}={}", folder.join(file).display());
        text += &format!(" --set {}", word(&setting));
    }
    text
}

/// Formats the flags with which a client uses the files in `folder`, each after a space.
fn format_client_flags(folder: &Path) -> String {
    let flags = [("tls-ca", "ca.pem"), ("tls-cert", "cert.pem"), ("tls-key", "key.pem"), ("token-file", "token")];
    let mut text = String::new();
    for (flag, file) in flags {
        let path = folder.join(file).display().to_string();
        text += &format!(" --{flag} {}", word(&path));
    }
    text
}

/// Example shell commands that use the generated files.
fn format_example_commands(dir: &Path, host: &str, has_roles: bool) -> String {
    let coordinator = dir.join("coordinator");
    let member = dir.join("member");
    let is_ipv6 = host.parse::<Ipv6Addr>().is_ok();
    let everywhere = if is_ipv6 { "[::]" } else { "0.0.0.0" };
    let listen = word(&format!("cluster.listen={everywhere}:7070")).to_string();
    let http = word(&format!("cluster.http={everywhere}:7071")).to_string();
    let listening = format!(" --set {listen} --set {http}") + &format_file_settings(&coordinator, &SERVER_SETTINGS);
    let dialling = format_file_settings(&member, &MEMBER_SETTINGS);

    let url = if is_ipv6 { format!("https://[{host}]:7070") } else { format!("https://{host}:7070") };
    let format_client = |machines: &str, program: &str, role: &str| {
        let folder = dir.join(if has_roles { role } else { "member" });
        let mut flags = format_client_flags(&folder);
        if role != "viewer" {
            flags += &format!(" --metrics {}", word(&format!("{everywhere}:0")));
        }
        format!("# {machines} (copy {} there)\n{program} --coordinator {url}{flags}\n", folder.display())
    };
    let others = format_client("the learner's machines", "learner", "learner")
        + &format_client("the workers' machines", "rollout-worker", "worker")
        + &format_client("machines that only look", "quorum status", "viewer");
    let coordinator = coordinator.display();
    let member = member.display();
    format!(
        "# the coordinator's machine (keep {coordinator} there); add the job, and an --out that the learner also mounts
quorum{listening}
# the same, with a learner and workers of its own (keep {member} there, too)
quorum --workers 1{listening}{dialling}
{others}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runs::token::TOKEN_BYTES;
    use std::os::unix::fs::PermissionsExt;

    fn options(dir: &Path) -> CertsOptions {
        CertsOptions {
            dir: dir.to_owned(),
            hosts: vec!["gpu-7.example".into()],
            workers: vec!["a".into()],
            no_roles: false,
            days: 30,
            keep: false,
        }
    }

    #[test]
    fn secrets_are_private_and_nothing_is_overwritten() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("certs");
        run(&options(&dir)).unwrap();
        let mode = |file: &str| fs::metadata(dir.join(file)).unwrap().permissions().mode() & 0o777;
        for secret in ["coordinator/key.pem", "coordinator/token", "member/key.pem", "member/token"] {
            assert_eq!(mode(secret) & 0o077, 0, "{secret} can be read by others");
        }
        let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap();
        assert_eq!(read("coordinator/token"), read("member/token"));
        assert_eq!(read("coordinator/token").trim().len(), 2 * TOKEN_BYTES);
        assert_eq!(read("coordinator/ca.pem"), read("member/ca.pem"));
        assert_ne!(read("coordinator/key.pem"), read("member/key.pem"));
        let keys = ["coordinator", "member"].map(|d| fs::read_dir(dir.join(d)).unwrap().count());
        assert_eq!((keys, fs::read_dir(&dir).unwrap().count()), ([5, 4], 6), "the authority's key is not kept");

        assert!(run(&options(&dir)).unwrap_err().to_string().contains("exists"));
        let before = read("member/token");
        run(&CertsOptions { keep: true, ..options(&dir) }).unwrap();
        assert_eq!(read("member/token"), before);
        fs::remove_file(dir.join("member/token")).unwrap();
        let error = run(&CertsOptions { keep: true, ..options(&dir) }).unwrap_err().to_string();
        assert!(error.contains("exists; choose a new directory"), "half a set is not kept: {error}");
    }

    #[test]
    fn hosts_are_names_or_addresses_that_clients_can_check() {
        for (given, taken) in [
            ("gpu-7.example", "gpu-7.example"),
            ("gpu_7", "gpu_7"),
            ("10.0.0.7", "10.0.0.7"),
            ("[fd00::7]", "fd00::7"),
            ("::1", "::1"),
        ] {
            assert_eq!(parse_host(given).unwrap(), taken);
        }
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("certs");
        for odd in [
            "",
            " ",
            "a b",
            "a/b",
            "https://a",
            "a:7070",
            "[a]",
            "[::1]:7070",
            "no ünicode",
            "-a",
            "a..b",
            "a.b.",
            "*.a",
            "10.0.0.300",
        ] {
            let e =
                run(&CertsOptions { hosts: vec!["good".into(), odd.into()], ..options(&dir) }).unwrap_err().to_string();
            assert!(e.contains("--host") && e.contains(odd), "{odd:?}: {e}");
            assert!(!dir.exists(), "{odd:?}: {e}");
        }
        let text = format_example_commands(Path::new("/x/it's a place"), "fd00::7", true);
        assert!(
            text.contains("https://[fd00::7]:7070") && text.contains(r"'/x/it'\''s a place/worker/ca.pem'"),
            "{text}"
        );
        assert!(
            format_example_commands(Path::new("certs"), "h", false).contains("--tls-ca certs/member/ca.pem "),
            "no quotes without need"
        );
    }
}
