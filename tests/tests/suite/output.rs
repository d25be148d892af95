//! Failing to print must never end a run: it finishes normally when its outputs are full, closed or unread, or its
//! terminal is gone.

use quorum_tests::{Cluster, executable, small, tiny};
use std::fs::File;
use std::io::Write;
use std::os::fd::{FromRawFd, OwnedFd};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const SETS: [&str; 1] = ["eval.questions=2"];

/// Every write fails: no space left on device.
fn full() -> Stdio {
    File::options().write(true).open("/dev/full").expect("/dev/full").into()
}

/// A pipe without a reader, so every write fails.
fn closed() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

/// Writes succeed until the pipe is full, and then wait for ever: the reader does not read.
fn stalled() -> Stdio {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    std::mem::forget(reader);
    writer.into()
}

/// Both ends of a new terminal.
fn terminal() -> (OwnedFd, OwnedFd) {
    let mut outer = 0;
    let mut inner = 0;
    let size = libc::winsize { ws_row: 24, ws_col: 100, ws_xpixel: 0, ws_ypixel: 0 };
    let none = std::ptr::null_mut();
    // SAFETY: both descriptors are written before they are read, and nothing else owns them.
    unsafe {
        assert_eq!(libc::openpty(&mut outer, &mut inner, none, none.cast(), &size), 0);
        // A process that had its own terminal's other end would keep it open.
        libc::fcntl(outer, libc::F_SETFD, libc::FD_CLOEXEC);
        (OwnedFd::from_raw_fd(outer), OwnedFd::from_raw_fd(inner))
    }
}

#[test]
fn outputs_that_take_nothing_change_nothing() {
    let scratch = tempfile::tempdir().unwrap();
    let usual = Cluster::fresh(&scratch.path().join("usual"), 1, &tiny(&SETS)).finish(LIMIT);
    let same = |cluster: Cluster| assert_eq!(cluster.finish(LIMIT)["weights_sha256"], usual["weights_sha256"]);

    for (name, output) in [("full", full as fn() -> Stdio), ("closed", closed), ("stalled", stalled)] {
        let dir = scratch.path().join(name);
        let mut command = small(&dir, 0, &tiny(&SETS));
        let cluster = Cluster::redirected(&dir, command.args(["--log", "trace"]).stdout(output()).stderr(output()));
        let members = ["learner", "rollout-worker"].map(|program| {
            let mut command = Command::new(executable(program));
            command.arg("--coordinator-file").arg(dir.join("endpoints.json")).args(["--log", "trace"]);
            command.stdout(output()).stderr(output()).spawn().unwrap()
        });
        same(cluster);
        members.into_iter().for_each(|mut member| assert!(member.wait().unwrap().success(), "{name}"));
    }

    let json = |dir: &Path| {
        let mut command = small(dir, 1, &tiny(&SETS));
        command.args(["--log", "json,debug"]).stdout(closed()).stderr(full());
        Cluster::redirected(dir, &mut command)
    };
    same(json(&scratch.path().join("json")));
}

#[test]
fn a_terminal_that_was_stopped_holds_no_run_up() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let (outer, inner) = terminal();
    // Ctrl-S: from here on every write to it waits.
    File::from(outer.try_clone().unwrap()).write_all(b"\x13").unwrap();
    let mut command = small(&dir, 1, &["eval.enabled=false"]);
    command.args(["--progress", "bar", "--log", "debug"]).stdout(inner.try_clone().unwrap()).stderr(inner);
    assert_eq!(Cluster::redirected(&dir, &mut command).finish(LIMIT)["steps"], 4);
    drop(outer);
}

#[test]
fn a_bar_outlives_its_terminal() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let (outer, inner) = terminal();
    let mut command = small(&dir, 1, &["eval.enabled=false", "run.steps=5"]);
    command.args(["--progress", "bar", "--log", "debug"]).stdout(inner.try_clone().unwrap()).stderr(inner);
    let cluster = Cluster::redirected(&dir, &mut command);
    drop(command);
    let mut shown = File::from(outer.try_clone().unwrap());
    let reader = std::thread::spawn(move || {
        let mut text = Vec::new();
        while !String::from_utf8_lossy(&text).contains("/5") {
            let mut part = [0; 4096];
            let n = std::io::Read::read(&mut shown, &mut part).unwrap();
            text.extend_from_slice(&part[..n]);
        }
    });
    reader.join().unwrap();
    drop(outer);
    assert_eq!(cluster.finish(LIMIT)["steps"], 5);
}
