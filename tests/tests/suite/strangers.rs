//! Thousands of idle connections to both listeners of a coordinator with few file descriptors: members still join and
//! the run finishes.

use quorum_tests::{Cluster, executable, small};
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);
/// Silent connections on each listener, where the test may open as many.
const EACH: usize = 5000;
/// File descriptors of the coordinator: fewer than there are strangers.
const FILES: libc::rlimit = libc::rlimit { rlim_cur: 256, rlim_max: 1024 };

/// Opens connections until `most` were made, and from then on a new one for the oldest.
struct Storm {
    made: Arc<AtomicUsize>,
    over: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Storm {
    fn on(address: SocketAddr, most: usize) -> Self {
        let made = Arc::<AtomicUsize>::default();
        let over = Arc::<AtomicBool>::default();
        let counted = made.clone();
        let ended = over.clone();
        let thread = std::thread::spawn(move || {
            let mut held = VecDeque::new();
            while !ended.load(Ordering::Relaxed) {
                if let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_secs(1)) {
                    held.push_back(stream);
                    counted.fetch_add(1, Ordering::Relaxed);
                }
                if held.len() > most {
                    held.pop_front();
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
        });
        Self { made, over, thread }
    }

    fn end(self) {
        self.over.store(true, Ordering::Relaxed);
        self.thread.join().expect("the storm does not panic");
    }
}

/// The most of `EACH` that this process may open twice, having raised its own limit.
fn allowed() -> usize {
    let mut limit = FILES;
    // SAFETY: the pointers are valid for the calls.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit);
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &limit);
    }
    let files = usize::try_from(limit.rlim_cur).unwrap_or(usize::MAX);
    let each = EACH.min(files.saturating_sub(100) / 2);
    println!("{each} silent connections on each listener (this process may open {files} files)");
    each
}

fn healthy(http: SocketAddr) -> bool {
    let request_health = || {
        let mut stream = TcpStream::connect_timeout(&http, Duration::from_secs(1))?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
        let mut text = String::new();
        stream.read_to_string(&mut text).map(|_| text)
    };
    request_health().is_ok_and(|text| text.starts_with("HTTP/1.1 200"))
}

#[test]
fn silent_connections_end_no_run_and_keep_nobody_out() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let each = allowed();
    let mut command = small(&dir, 0, &["eval.enabled=false", "cluster.join_seconds=240"]);
    // SAFETY: setrlimit(2) is a plain system call with a valid pointer.
    unsafe {
        command.pre_exec(|| match libc::setrlimit(libc::RLIMIT_NOFILE, &FILES) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        })
    };
    let cluster = Cluster::spawn(&dir, &mut command);
    let endpoints = dir.join("endpoints.json");
    let addresses = cluster.wait_for("its addresses", LIMIT, |_| {
        let text = std::fs::read_to_string(&endpoints).ok()?;
        let found: serde_json::Value = serde_json::from_str(&text).ok()?;
        ["grpc", "http"]
            .map(|key| found[key].as_str()?.parse::<SocketAddr>().ok())
            .into_iter()
            .collect::<Option<Vec<_>>>()
    });
    let storms: Vec<Storm> = addresses.iter().map(|address| Storm::on(*address, each)).collect();
    cluster.wait_for("the storm", LIMIT, |_| {
        storms.iter().all(|storm| storm.made.load(Ordering::Relaxed) >= each).then_some(())
    });
    let members = ["learner", "rollout-worker"].map(|program| {
        Command::new(executable(program))
            .arg("--coordinator-file")
            .arg(&endpoints)
            .args(["--log", "off"])
            .spawn()
            .unwrap()
    });
    cluster.wait_for("an answer of the page", LIMIT, |_| healthy(addresses[1]).then_some(()));
    assert_eq!(cluster.finish(LIMIT)["steps"], 4);
    storms.into_iter().for_each(Storm::end);
    members.into_iter().for_each(|mut member| assert!(member.wait().unwrap().success()));
}
