//! This system's implementation and the portable one pass the same tests.

use super::*;
use std::io::{BufRead, BufReader, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Makes this executable act as the parent in `a_child_ends_with_its_killed_parent`.
/// The value selects the mechanism under test.
const TIE: &str = "QUORUM_TEST_TIE";

fn wait_until(what: &str, done: impl Fn() -> bool) {
    let began = Instant::now();
    while !done() {
        assert!(began.elapsed() < Duration::from_secs(60), "gave up waiting until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn the_machine_is_described() {
    let uname = Command::new("uname").arg("-n").output().unwrap();
    assert_eq!(hostname(), String::from_utf8_lossy(&uname.stdout).trim());
    assert_eq!(boot_id().unwrap().len(), 36);
    let Memory { total, available } = memory();
    assert!(total > 1 << 28, "{available} of {total} bytes");
    assert!((1..=total).contains(&available), "{available} of {total} bytes");
}

#[test]
fn a_child_is_seen_running_stopped_and_gone() {
    let mut command = Command::new("sleep");
    dies_with_us(command.arg("600"), Signal::KILL);
    let mut child = command.spawn().unwrap();
    let own = std::process::id();
    let pid = child.id();
    let both = |pid| [process(pid), portable::process(pid)].map(Option::unwrap);
    wait_until("it has started", || arguments(pid) == ["sleep", "600"]);
    assert_eq!(portable::arguments(pid), ["sleep", "600"]);
    for found in [children(own), portable::children(own)] {
        assert!(found.iter().any(|p| p.pid == pid && p.name == "sleep" && !p.stopped), "{found:?}");
        assert!(found.iter().all(|p| p.parent == own), "{found:?}");
    }
    // SAFETY: a signal to a child that is not reaped yet.
    unsafe { libc::kill(pid.cast_signed(), libc::SIGSTOP) };
    wait_until("it is stopped", || both(pid).iter().all(|p| p.stopped));
    child.kill().and_then(|()| child.wait()).unwrap();
    assert_eq!([process(pid), portable::process(pid)], [None, None]);

    let before = both(own);
    wait_until("CPU time has risen", || both(own).iter().zip(&before).all(|(now, before)| now.ticks > before.ticks));
}

/// What each implementation that this machine can run says of a socket.
fn judge_socket(from: SocketAddr, to: SocketAddr) -> Vec<bool> {
    let mut verdicts = vec![is_own_socket(from, to)];
    if Command::new("lsof").arg("-v").output().is_ok() {
        verdicts.push(portable::is_own_socket(from, to));
    }
    verdicts
}

#[test]
fn a_socket_is_our_own_only_while_our_account_holds_it() {
    // Some machines have no IPv6.
    for listener in ["127.0.0.1:0", "[::1]:0"].into_iter().flat_map(TcpListener::bind) {
        let server = listener.local_addr().unwrap();
        let stream = TcpStream::connect(server).unwrap();
        let (_accepted, client) = listener.accept().unwrap();
        assert!(!judge_socket(client, server).contains(&false), "{server}");

        let nowhere = SocketAddr::new(server.ip(), 9);
        assert!(!judge_socket(server, nowhere).contains(&true), "a listening socket is no connection");
        drop(stream);
        // A process that another test is starting may hold a copy for a moment.
        wait_until("the socket has no owner", || !judge_socket(client, server).contains(&true));

        if user_id() == 0 {
            let hold = format!("exec 3<>/dev/tcp/{}/{}; read -r", server.ip(), server.port());
            let mut command = Command::new("bash");
            let mut other = command.args(["-c", &hold]).uid(65534).stdin(Stdio::piped()).spawn().unwrap();
            let (_accepted, client) = listener.accept().unwrap();
            assert!(!judge_socket(client, server).contains(&true), "{server}");
            other.wait().unwrap();
        }
    }
}

/// Starts a child that shares our stderr, prints its id there, and waits for it.
fn be_the_parent(tie: &str) {
    let mut command = Command::new("sleep");
    command.arg("120");
    match tie {
        "native" => dies_with_us(&mut command, Signal::KILL),
        "portable" => portable::dies_with_us(&mut command, Signal::KILL),
        // SAFETY: as in `portable::dies_with_us`.
        _ => _ = unsafe { command.pre_exec(|| portable::die_with_parent(Signal::KILL)) },
    }
    let mut child = command.spawn().unwrap();
    eprintln!("{}", child.id());
    child.wait().unwrap();
}

#[test]
fn a_child_ends_with_its_killed_parent() {
    if let Ok(tie) = std::env::var(TIE) {
        return be_the_parent(&tie);
    }
    for tie in ["native", "portable", "portable, by the child"] {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["a_child_ends_with_its_killed_parent", "--nocapture"]).env(TIE, tie);
        let mut parent = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut pipe = BufReader::new(parent.stderr.take().unwrap());
        let mut line = String::new();
        pipe.read_line(&mut line).unwrap();
        let child: u32 = line.trim().parse().unwrap();
        if tie != "native" {
            let sleeps = |watcher: &Process| children(watcher.pid).iter().any(|p| p.name == "sleep");
            wait_until("the watcher has looked and spared the child", || children(child).iter().any(sleeps));
        }
        parent.kill().and_then(|()| parent.wait()).unwrap();
        let reader = std::thread::spawn(move || pipe.read_to_string(&mut line));
        wait_until(&format!("the child has ended ({tie})"), || reader.is_finished());
    }
}

#[test]
fn the_watcher_ends_with_the_child() {
    let mut command = Command::new("sleep");
    portable::dies_with_us(command.arg("600"), Signal::KILL);
    let mut child = command.spawn().unwrap();
    let watcher = children(child.id())[0].pid;
    let watches = || arguments(watcher).iter().any(|word| word == "quorum-watcher");
    wait_until("the watcher has started", watches);
    child.kill().and_then(|()| child.wait()).unwrap();
    wait_until("the watcher has ended", || !watches());
}
