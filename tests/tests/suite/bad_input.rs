//! Bad input ends in one clear line that names the thing and what to do.

use quorum_tests::{Cluster, copy_model, executable, repository};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

fn coordinator(args: &[&str]) -> Output {
    let mut command = Command::new(executable("coordinator"));
    // A run on this machine may hold the default ports. A later setting replaces these.
    command.args(["--set", "cluster.listen=127.0.0.1:0", "--set", "cluster.http=127.0.0.1:0"]);
    command.args(args).current_dir(repository()).output().expect("coordinator starts")
}

/// Asserts that the process fails with an error that contains all of `parts`, without a panic or backtrace.
fn fails_with(args: &[&str], parts: &[&str]) {
    let out = coordinator(args);
    let text = String::from_utf8_lossy(&out.stderr);
    assert!(!out.status.success(), "{args:?} succeeded");
    assert!(!text.contains("panicked"), "{args:?} panicked: {text}");
    for part in parts {
        assert!(text.contains(part), "{args:?} does not say `{part}`: {text}");
    }
    assert!(text.trim().lines().count() <= 3, "more than a clear line: {text}");
}

#[test]
fn unknown_key_names_the_nearest() {
    fails_with(&["--set", "run.stpes=3"], &["run.stpes", "run.steps"]);
}

#[test]
fn missing_model_directory_is_named() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = format!("run.dir={}", scratch.path().join("run").display());
    fails_with(
        &["--workers", "1", "--preset", "digits", "--set", &dir, "--model", "no/such/model"],
        &["no/such/model", "--model: "],
    );
}

#[test]
fn truncated_weights_are_named_before_anything_starts() {
    let scratch = tempfile::tempdir().unwrap();
    let model = scratch.path().join("model");
    copy_model(&model);
    let weights = std::fs::File::options().write(true).open(model.join("model.safetensors")).unwrap();
    weights.set_len(100_000).unwrap();
    let run = scratch.path().join("run");
    let sets = [format!("run.dir={}", run.display()), format!("model.path={}", model.display())];
    fails_with(
        &["--workers", "1", "--set", "preset=digits", "--set", &sets[0], "--set", &sets[1]],
        &["model.safetensors"],
    );
    assert!(!run.exists(), "no run was begun");
}

/// The arguments of one step of the tests' small run, with the model in `model`.
fn one_step(model: &str) -> Vec<&str> {
    vec!["--config", "tests/configs/small.toml", "--workers", "1", "--set", "run.steps=1", "--model", model]
}

#[test]
fn a_checkpoint_leads_to_its_run_and_a_moved_model_to_a_remedy_that_works() {
    let scratch = tempfile::tempdir().unwrap();
    let at = |name: &str| scratch.path().join(name).display().to_string();
    copy_model(at("model").as_ref());
    assert!(coordinator(&[one_step(&at("model")), vec!["--out", &at("run")]].concat()).status.success());

    let checkpoint = at("run/checkpoints/step-000001");
    let advice = format!("give its run, {}.", at("run"));
    fails_with(&["resume", &checkpoint], &[&advice]);
    fails_with(&["export", &checkpoint, "--to", &at("trained")], &[&advice, "--step"]);

    std::fs::rename(at("model"), at("moved")).unwrap();
    let export = ["export", &at("run"), "--to", &at("trained")];
    fails_with(&export, &[&format!("`quorum resume {} --model DIR`", at("run"))]);
    assert!(coordinator(&["resume", &at("run"), "--model", &at("moved")]).status.success());
    assert!(coordinator(&export).status.success());
}

#[test]
fn a_tilde_in_a_setting_stands_for_the_home_directory() {
    let home = tempfile::tempdir().unwrap();
    copy_model(&home.path().join("model"));
    let mut command = quorum_tests::coordinator(&one_step("~/model"));
    quorum_tests::stdout(command.args(["--set", "run.dir=~/run"]).env("HOME", home.path()));
    assert!(home.path().join("run/report.json").is_file());
}

#[test]
fn missing_data_is_named() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = format!("run.dir={}", scratch.path().join("run").display());
    let digits = ["--workers", "1", "--preset", "digits", "--set", &dir];
    fails_with(&[&digits[..], &["--data", "no/such.parquet"]].concat(), &["no/such.parquet", "--data: "]);
}

#[test]
fn a_port_in_use_is_named() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let scratch = tempfile::tempdir().unwrap();
    let dir = format!("run.dir={}", scratch.path().join("run").display());
    let listen = format!("cluster.listen={address}");
    fails_with(
        &["--workers", "1", "--set", &dir, "--set", &listen, "--set", "cluster.http=127.0.0.1:0"],
        &[&address, "cluster.listen"],
    );
}

#[test]
fn wide_open_ports_need_a_word() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = format!("run.dir={}", scratch.path().join("run").display());
    fails_with(&["--workers", "1", "--set", &dir, "--set", "cluster.listen=0.0.0.0:0"], &["0.0.0.0:0", "--insecure"]);
}

#[test]
fn resuming_nothing_names_the_directory() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("nothing");
    fails_with(&["--resume", dir.to_str().unwrap()], &[dir.to_str().unwrap()]);
}

#[test]
fn a_device_that_cannot_be_used_is_refused_with_a_remedy() {
    let scratch = tempfile::tempdir().expect("scratch");
    let dir = scratch.path().join("run");
    let dir_setting = format!("run.dir={}", dir.display());
    for (device, word) in
        [("cuda:9", "--device auto"), ("cuda:0+cuda:1", "vllm serve"), ("cpu,gpu", "no device is called \"gpu\"")]
    {
        let named = device.trim_start_matches("cpu,");
        fails_with(&["--workers", "1", "--device", device, "--set", &dir_setting], &[named, word]);
        assert!(!dir.exists(), "{device} left a run directory behind");
    }
}

#[test]
fn members_of_a_run_that_failed_say_so_and_leave_with_a_status_of_their_own() {
    // Each waits for the other, which never comes.
    for (member, missing) in [("rollout-worker", "no learner has joined"), ("learner", "no rollout worker has joined")]
    {
        let scratch = tempfile::tempdir().expect("scratch");
        let dir = scratch.path().join("run");
        let sets = ["cluster.join_seconds=4", "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"];
        let mut cluster = Cluster::fresh(&dir, 0, &sets);
        let out = Command::new(executable(member))
            .arg("--coordinator-file")
            .arg(dir.join("endpoints.json"))
            .output()
            .expect("the member starts");
        let text = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(70), "{text}");
        assert!(text.contains("has failed") && text.contains(missing), "{text}");
        let late = Instant::now() + Duration::from_secs(10);
        while !cluster.ended() {
            assert!(Instant::now() < late, "the coordinator still waits\n{}", cluster.log());
            std::thread::sleep(Duration::from_millis(20));
        }
        assert!(cluster.log().contains(missing), "{}", cluster.log());
    }
}

#[test]
fn a_worker_without_a_coordinator_names_it() {
    let out = Command::new(executable("rollout-worker"))
        .args(["--coordinator", "http://127.0.0.1:9", "--join-seconds", "1"])
        .output()
        .expect("rollout-worker starts");
    let text = String::from_utf8_lossy(&out.stderr);
    assert!(!out.status.success());
    assert!(text.contains("127.0.0.1:9") && !text.contains("panicked"), "{text}");
}
