//! What another account of the machine gets from the ports of a run, of a sub-run and of `view`.

use super::LIMIT;
use quorum_tests::{Cluster, coordinator, executable, get, small, tiny};
use serde_json::Value;
use std::fs::{self, Permissions};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

const NOBODY: u32 = 65534;
const PRIVATE_PATHS: [&str; 5] = ["/", "/status", "/api/v1/run", "/api/v1/groups", "/metrics/../api/v1/run"];
const PUBLIC_PATHS: [&str; 5] = ["/metrics", "/metrics/all", "/sd", "/healthz", "/readyz"];

fn can_switch_accounts() -> bool {
    quorum_cluster::os::user_id() == 0
}

/// The status of a GET request from another account, with these further header lines.
fn ask_as_stranger(address: SocketAddr, path: &str, headers: &str) -> u16 {
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{headers}\r\n");
    let script = r#"exec 3<>"/dev/tcp/$0/$1" && printf %s "$2" >&3 && read -t 60 -r _ status _ <&3 && echo $status"#;
    let mut shell = Command::new("bash");
    shell.args(["-c", script, &address.ip().to_string(), &address.port().to_string(), &request]);
    quorum_tests::stdout(shell.uid(NOBODY).gid(NOBODY).current_dir("/")).trim().parse().unwrap()
}

fn format_bearer(secret: &str) -> String {
    format!("authorization: Bearer {secret}\r\n")
}

/// A user's files.
struct Home(tempfile::TempDir);

/// A coordinator that listens.
struct Listening {
    cluster: Cluster,
    grpc: SocketAddr,
    http: SocketAddr,
}

impl Home {
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        fs::set_permissions(home.0.path(), Permissions::from_mode(0o755)).unwrap();
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn spawn(&self, name: &str, command: &mut Command) -> Cluster {
        Cluster::spawn(&self.path(name), command.env("XDG_STATE_HOME", self.path("state")))
    }

    fn start(&self, name: &str, command: &mut Command) -> Listening {
        let cluster = self.spawn(name, command);
        let endpoints: Value = cluster.wait_for("its addresses", LIMIT, |dir| {
            serde_json::from_slice(&fs::read(dir.join("endpoints.json")).ok()?).ok()
        });
        let read = |key: &str| endpoints[key].as_str().unwrap().parse().unwrap();
        Listening { grpc: read("grpc"), http: read("http"), cluster }
    }

    /// Starts a run that waits for its members.
    fn train(&self, name: &str, sets: &[&str]) -> Listening {
        let settings = tiny(&[&["eval.enabled=false", "cluster.join_seconds=600"], sets].concat());
        self.start(name, &mut small(&self.path(name), 0, &settings))
    }

    fn locate_secrets(&self, dashboard: SocketAddr) -> PathBuf {
        self.path(&format!("state/quorum/cluster/secrets-{}.txt", dashboard.port()))
    }

    fn read_secret(&self, dashboard: SocketAddr, role: &str) -> String {
        let lines = fs::read_to_string(self.locate_secrets(dashboard)).unwrap();
        let mut words = lines.split(['=', ' ', '\n']);
        words.find(|word| word.starts_with(&format!("quorum_{role}_"))).unwrap().to_owned()
    }

    /// One of Quorum's programs under another account, which may be unable to reach the build's folder.
    fn run_as_stranger(&self, name: &str, program: &str, args: &[&str], secret: &str) -> Cluster {
        let copy = self.path(program);
        if !copy.exists() && fs::hard_link(executable(program), &copy).is_err() {
            // A copy that this process wrote could still be open in a child that another test is starting.
            quorum_tests::stdout(Command::new("cp").arg(executable(program)).arg(&copy));
        }
        let mut command = Command::new(copy);
        command.args(args).env("QUORUM_SECRET", secret).env("QUORUM_CACHE_DIR", self.path("no-cache"));
        self.spawn(name, command.uid(NOBODY).gid(NOBODY).current_dir("/"))
    }

    fn assert_is_refused(&self, grpc: SocketAddr, program: &str, secret: &str, reason: &str) {
        let mut member = self.run_as_stranger("stranger", program, &["--coordinator", &grpc.to_string()], secret);
        assert!(!member.status(LIMIT).success());
        assert!(member.log().contains(reason), "{}", member.log());
        fs::remove_file(self.path("stranger.log")).unwrap();
    }
}

fn assert_only_metrics_are_public(http: SocketAddr) {
    for path in PRIVATE_PATHS {
        assert_eq!(ask_as_stranger(http, path, ""), 401, "{path}");
    }
    for path in PUBLIC_PATHS {
        assert_eq!(ask_as_stranger(http, path, ""), 200, "{path}");
    }
}

#[test]
fn the_dashboard_is_open_to_its_owner_and_to_who_has_the_secret_or_the_token() {
    let home = Home::new();
    let token = "0123456789abcdef";
    fs::write(home.path("token"), token).unwrap();
    let with_token = format!("cluster.token_file={}", home.path("token").display());
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let other_address = if has_ipv6 { "cluster.http=[::1]:0" } else { "cluster.http=127.0.0.1:0" };
    let plain = home.train("plain", &[]);
    let guarded = home.train("guarded", &[&with_token, other_address]);

    for (run, other) in [(&plain, &guarded), (&guarded, &plain)] {
        assert!(get(&format!("http://{}/api/v1/run", run.http)).text().unwrap().contains("config_toml"));
        assert_eq!(home.locate_secrets(run.http).metadata().unwrap().permissions().mode() & 0o077, 0);
        let secret = home.read_secret(run.http, "viewer");
        assert!(!run.cluster.log().contains(&secret));
        if !can_switch_accounts() {
            continue;
        }
        assert_only_metrics_are_public(run.http);
        let ask = |headers: &str| ask_as_stranger(run.http, "/api/v1/run", headers);
        assert_eq!(ask(&format_bearer(&secret)), 200);
        assert_eq!(ask(&format!("cookie: quorum_token={secret}\r\n")), 200);
        assert_eq!(ask_as_stranger(run.http, &format!("/?token={secret}"), ""), 303);
        assert_eq!(ask(&format_bearer(&home.read_secret(other.http, "viewer"))), 401);
        assert_eq!(ask(&format_bearer(token)), if run.http == guarded.http { 200 } else { 401 });
    }
}

#[test]
fn another_account_joins_only_with_the_secret_of_its_role() {
    let home = Home::new();
    let run = home.train("run", &[]);
    let address = run.grpc.to_string();
    let join = |program: &str| home.spawn(program, Command::new(executable(program)).args(["--coordinator", &address]));
    let secret = home.read_secret(run.http, "worker");

    let _worker = if can_switch_accounts() {
        for program in ["rollout-worker", "learner"] {
            home.assert_is_refused(run.grpc, program, "", "private to the account");
        }
        home.assert_is_refused(run.grpc, "learner", &secret, "a worker's secret may not");
        let status = ["status", "--http", &run.http.to_string()];
        for (given, is_answered) in [("", false), (&home.read_secret(run.http, "viewer"), true)] {
            assert_eq!(
                home.run_as_stranger("status", "coordinator", &status, given).status(LIMIT).success(),
                is_answered
            );
        }
        home.run_as_stranger("guest", "rollout-worker", &["--coordinator", &address], &secret)
    } else {
        join("rollout-worker")
    };
    let _learner = join("learner");
    assert_eq!(run.cluster.finish(LIMIT)["steps"], 4);
    assert!(!home.locate_secrets(run.http).exists());
}

#[test]
fn the_run_inside_eval_is_private_and_so_is_its_folder() {
    let home = Home::new();
    fs::create_dir(home.path("tmp")).unwrap();
    let mut command = coordinator(&["eval", "--config=tests/configs/small.toml", "--workers=0"]);
    let eval = home.spawn("eval", command.env("TMPDIR", home.path("tmp")));
    let (scratch, endpoints) = eval.wait_for("its run", LIMIT, |_| {
        let scratch = fs::read_dir(home.path("tmp")).ok()?.next()?.ok()?.path();
        let endpoints: Value = serde_json::from_slice(&fs::read(scratch.join("run/endpoints.json")).ok()?).ok()?;
        Some((scratch, endpoints))
    });
    assert_eq!(scratch.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    if can_switch_accounts() {
        let read = |key: &str| endpoints[key].as_str().unwrap().parse().unwrap();
        assert_only_metrics_are_public(read("http"));
        home.assert_is_refused(read("grpc"), "rollout-worker", "", "private to the account");
    }
}

#[test]
fn resume_and_view_keep_the_viewers_secret() {
    let home = Home::new();
    let first = home.train("run", &[]);
    let secret = home.read_secret(first.http, "viewer");
    first.cluster.kill();
    fs::remove_file(home.path("run/endpoints.json")).unwrap();
    let resumed = home.start("run", coordinator(&["resume"]).arg(home.path("run")));
    assert_eq!(home.read_secret(resumed.http, "viewer"), secret);
    resumed.cluster.kill();

    let view = home.spawn("view", coordinator(&["view", "--http=127.0.0.1:0"]).arg(home.path("run")));
    let http: SocketAddr =
        view.wait_for("its address", LIMIT, |_| view.log().split_once("http://")?.1.split_once('/')?.0.parse().ok());
    assert!(get(&format!("http://{http}/api/v1/run")).text().unwrap().contains("config_toml"));
    assert_eq!(home.read_secret(http, "viewer"), secret);
    if can_switch_accounts() {
        assert_eq!(ask_as_stranger(http, "/api/v1/run", ""), 401);
        assert_eq!(ask_as_stranger(http, "/api/v1/run", &format_bearer(&secret)), 200);
    }
}
