//! `quorum certs`: creates a private CA, a certificate per role and a token, which a multi-machine run needs.
//! The CA's key is never saved, so no further certificate can be issued. To renew, create a new directory.

use crate::runs::token::generate_token;
use anyhow::{Context, ensure};
use clap::Args;
use quorum_cluster::certificate::{LEARNER_NAME, VIEWER_NAME, WORKER_NAME};
use quorum_cluster::foreign::is_id;
use quorum_cluster::tls::MEMBER_NAME;
use quorum_core::shell::word;
use quorum_output::{Inputs, Output};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use std::fs;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio_rustls::rustls::pki_types::ServerName;

/// Certificates are backdated by this much to allow for clock skew.
const SKEW: Duration = Duration::from_secs(3600);
const DAY: u64 = 24 * 3600;
/// Names that always reach a coordinator on its own machine.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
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
struct Side {
    folder: String,
    /// The subject alternative name that restricts the certificate to a role.
    role: Option<&'static str>,
}

fn sides(workers: &[String]) -> anyhow::Result<Vec<Side>> {
    let always = [
        (COORDINATOR, None),
        ("member", None),
        ("learner", Some(LEARNER_NAME)),
        ("worker", Some(WORKER_NAME)),
        ("viewer", Some(VIEWER_NAME)),
    ];
    let mut sides = Vec::from(always.map(|(folder, role)| Side { folder: folder.into(), role }));
    for name in workers {
        ensure!(is_id(name), "--worker {name:?}: a name has letters, digits and any of . _ - : @");
        let folder = format!("worker-{name}");
        ensure!(sides.iter().all(|side| side.folder != folder), "--worker {name} is named twice");
        sides.push(Side { folder, role: Some(WORKER_NAME) });
    }
    Ok(sides)
}

pub(super) fn run(options: &CertsOptions) -> anyhow::Result<()> {
    let mut sides = sides(&options.workers)?;
    sides.retain(|side| side.role.is_none() || !options.no_roles);
    let files =
        |side: &Side| ["ca.pem", "cert.pem", "key.pem", "token"].map(|f| options.dir.join(&side.folder).join(f));
    // Accept directories from older versions, which have no per-role folders.
    let needed = sides.iter().filter(|side| side.role.is_none() || side.folder.starts_with("worker-"));
    if options.keep && needed.flat_map(files).all(|f| f.is_file()) {
        return quorum_output::print::show(&format!(
            "{} holds certificates and token already\n",
            options.dir.display()
        ));
    }
    if let Some(there) = sides.iter().flat_map(files).find(|f| f.exists()) {
        anyhow::bail!("{} exists; choose a new directory, or remove the old files to renew them", there.display());
    }
    let hosts = options.hosts.iter().map(|h| host(h)).collect::<anyhow::Result<Vec<_>>>()?;
    let names: Vec<String> = LOCAL.iter().map(|n| (*n).to_owned()).chain(hosts.iter().cloned()).collect();
    let (ca, pairs) = make(&sides, &names, options.days)?;
    let token = generate_token()?;
    for dir in sides.iter().map(|side| options.dir.join(&side.folder)) {
        fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
    }
    for (side, pair) in sides.iter().zip(pairs) {
        let dir = &options.dir.join(&side.folder);
        write(&dir.join("ca.pem"), &ca, 0o644)?;
        write(&dir.join("cert.pem"), &pair.cert, 0o644)?;
        write(&dir.join("key.pem"), &pair.key, 0o600)?;
        write(&dir.join("token"), &format!("{token}\n"), 0o600)?;
    }
    let revoked = options.dir.join(COORDINATOR).join(REVOKED);
    if !revoked.exists() {
        write(&revoked, "# Certificates that are refused; add one with `cat cert.pem >> revoked.pem`.\n", 0o644)?;
    }
    quorum_output::print::show(&commands(
        &options.dir,
        hosts.first().map_or("localhost", String::as_str),
        !options.no_roles,
    ))
}

/// Validates a host name or address as TLS clients do. An IPv6 address may be in brackets.
fn host(text: &str) -> anyhow::Result<String> {
    let bare = text.strip_prefix('[').and_then(|t| t.strip_suffix(']')).filter(|t| t.parse::<Ipv6Addr>().is_ok());
    let host = bare.unwrap_or(text);
    let name = ServerName::try_from(host).ok().filter(|_| !host.ends_with('.'));
    name.with_context(|| format!("--host {text:?}: not a host name or address; no port, no URL, no dot at the end"))?;
    Ok(host.to_owned())
}

/// Returns the CA certificate and a certificate and key per side. `names` are the coordinator's host names.
fn make(sides: &[Side], names: &[String], days: u64) -> anyhow::Result<(String, Vec<CertAndKey>)> {
    let mut params = CertificateParams::default();
    params.distinguished_name = name("Quorum run authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    period(&mut params, days)?;
    let key = KeyPair::generate()?;
    let ca = params.self_signed(&key)?.pem();
    let issuer = Issuer::new(params, key);
    let signed = |who: &str, names: &[String], uses: &[ExtendedKeyUsagePurpose]| -> anyhow::Result<CertAndKey> {
        let mut params = CertificateParams::new(names.to_vec())?;
        params.distinguished_name = name(who);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses.to_vec();
        period(&mut params, days)?;
        let key = KeyPair::generate()?;
        Ok(CertAndKey { cert: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() })
    };
    let client = ExtendedKeyUsagePurpose::ClientAuth;
    let server = ExtendedKeyUsagePurpose::ServerAuth;
    let pair = |side: &Side| {
        let who = format!("quorum {}", side.folder);
        match side.role {
            None if side.folder == COORDINATOR => signed(&who, names, std::slice::from_ref(&server)),
            Some(VIEWER_NAME) => signed(&who, &[VIEWER_NAME.into()], std::slice::from_ref(&client)),
            // A member uses it as a client of the coordinator, and as the server of its own HTTP page and relay.
            role => {
                let names = [MEMBER_NAME, role.unwrap_or("localhost")].map(str::to_owned);
                signed(&who, &names, &[client.clone(), server.clone()])
            }
        }
    };
    Ok((ca, sides.iter().map(pair).collect::<anyhow::Result<_>>()?))
}

fn name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

fn period(params: &mut CertificateParams, days: u64) -> anyhow::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock is before 1970")?;
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(SKEW);
    params.not_after = epoch + now + Duration::from_secs(days * DAY);
    Ok(())
}

/// Writes a new file that never had wider permissions than `mode`.
fn write(path: &Path, content: &str, mode: u32) -> anyhow::Result<()> {
    Output::fresh(path, &Inputs::default())?.with_mode(mode).write(content)
}

/// Example shell commands that use the generated files.
fn commands(dir: &Path, host: &str, roles: bool) -> String {
    let own = dir.join("coordinator");
    let member = dir.join("member");
    let set =
        |key: &str, side: &Path, file: &str| word(&format!("cluster.{key}={}", side.join(file).display())).into_owned();
    let sets = |pairs: &[(&str, &Path, &str)]| {
        pairs.iter().map(|(key, side, file)| format!(" --set {}", set(key, side, file))).collect::<String>()
    };
    let listening = sets(&[
        ("tls_cert", &own, "cert.pem"),
        ("tls_key", &own, "key.pem"),
        ("tls_client_ca", &own, "ca.pem"),
        ("tls_revoked", &own, REVOKED),
        ("token_file", &own, "token"),
    ]);
    let dialling = sets(&[
        ("tls_ca", &member, "ca.pem"),
        ("tls_member_cert", &member, "cert.pem"),
        ("tls_member_key", &member, "key.pem"),
    ]);
    let url = if host.parse::<Ipv6Addr>().is_ok() {
        format!("https://[{host}]:7070")
    } else {
        format!("https://{host}:7070")
    };
    let dial = |who: &str, program: &str, side: &str| {
        let side = dir.join(if roles { side } else { "member" });
        let flags = [("tls-ca", "ca.pem"), ("tls-cert", "cert.pem"), ("tls-key", "key.pem"), ("token-file", "token")]
            .map(|(flag, file)| format!(" --{flag} {}", word(&side.join(file).display().to_string())));
        format!("# {who} (copy {} there)\n{program} --coordinator {url}{}\n", side.display(), flags.concat())
    };
    let others = dial("the learner's machines", "learner", "learner")
        + &dial("the workers' machines", "rollout-worker", "worker")
        + &dial("machines that only look", "quorum status", "viewer");
    let own = own.display();
    let member = member.display();
    format!(
        "# the coordinator's machine (keep {own} there)
quorum --set cluster.listen=0.0.0.0:7070{listening}
# the same, with a learner and workers of its own (keep {member} there, too)
quorum --workers 1 --set cluster.listen=0.0.0.0:7070{listening}{dialling}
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
        assert!(run(&CertsOptions { keep: true, ..options(&dir) }).is_err(), "half a set is not kept");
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
            assert_eq!(host(given).unwrap(), taken);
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
            assert!(e.contains("--host") && e.contains(odd) && !dir.exists(), "{odd:?}: {e}");
        }
        let text = commands(Path::new("/x/it's a place"), "fd00::7", true);
        assert!(
            text.contains("https://[fd00::7]:7070") && text.contains(r"'/x/it'\''s a place/worker/ca.pem'"),
            "{text}"
        );
        assert!(
            commands(Path::new("certs"), "h", false).contains("--tls-ca certs/member/ca.pem "),
            "no quotes without need"
        );
    }
}
