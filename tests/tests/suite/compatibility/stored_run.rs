//! A run directory that release 8061c0e wrote is served, viewed, resumed and exported.

use crate::compatibility::{assert_preserved, fixtures, leaves, read_interface};
use quorum_core::digest::sha256_hex;
use quorum_tests::{Cluster, coordinator, copy_dir, repository, stdout};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);
/// Of the `model.safetensors` that the release exports from the finished run.
const EXPORT_SHA256: &str = "320a7ec7e4e3d3779f6458ea0bef92964cba4050d6c2f00d81782ef016c54bb7";
/// The routes that `view` does not have.
const LIVE_ONLY: [&str; 5] = ["/metrics", "/status", "/sd", "/healthz", "/readyz"];

fn released() -> PathBuf {
    fixtures("8061c0e")
}

fn snapshot(name: &str) -> String {
    fs::read_to_string(released().join(name)).expect("the snapshot is there")
}

/// A copy of the run, with this checkout's model and data.
fn run_in(scratch: &Path) -> PathBuf {
    copy_of("run", scratch)
}

fn copy_of(run: &str, scratch: &Path) -> PathBuf {
    let dir = scratch.join("run");
    copy_dir(&released().join(run), &dir);
    let config =
        snapshot(&format!("{run}/config.resolved.toml")).replace("/tmp/quorum", &repository().to_string_lossy());
    fs::write(dir.join("config.resolved.toml"), config).expect("scratch is writable");
    dir
}

/// The lines of `routes.txt`, without the page's own scripts, which no other program asks for.
fn list_routes() -> Vec<String> {
    read_interface("routes.txt").lines().filter(|line| !line.ends_with("text/javascript")).map(str::to_owned).collect()
}

/// Requests the route of a line of `routes.txt`.
fn assert_served(address: &str, line: &str) {
    let (route, expected) = line.split_once(' ').expect("a route and its media type");
    let response = quorum_tests::get(&format!("http://{address}{route}"));
    let content_type = response.headers().get("content-type").and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    let mut found = vec![format!("{route} {media_type}")];
    if media_type == "application/json" {
        let json: Value = serde_json::from_reader(response).expect("the body is JSON");
        found.extend(json.as_object().into_iter().flatten().map(|(field, _)| format!("{route} {field}")));
    }
    assert_preserved(expected.split(' ').map(|word| format!("{route} {word}")), &found);
}

fn last_line(path: &Path) -> Value {
    let text = fs::read_to_string(path).expect("the run wrote the file");
    serde_json::from_str(text.lines().last().expect("a line")).expect("the line is JSON")
}

#[test]
fn routes_are_kept() {
    let scratch = tempfile::tempdir().unwrap();
    let waiting = Cluster::resume(&run_in(scratch.path()), 0);
    let endpoints: Value = waiting
        .wait_for("its address", LIMIT, |dir| serde_json::from_slice(&fs::read(dir.join("endpoints.json")).ok()?).ok());
    list_routes().iter().for_each(|line| assert_served(endpoints["http"].as_str().unwrap(), line));
}

#[test]
fn it_is_viewed_and_exported_as_it_was_left() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = run_in(scratch.path());
    let view = Cluster::spawn(&dir, coordinator(&["view", "--http=127.0.0.1:0"]).args([&dir, &dir]));
    let address = view
        .wait_for("its address", LIMIT, |_| Some(view.log().split_once("http://")?.1.split_once('/')?.0.to_owned()));
    for line in list_routes().iter().filter(|line| !LIVE_ONLY.iter().any(|route| line.starts_with(route))) {
        assert_served(&address, line);
    }
    assert_served(&address, "/api/v1/runs/1/run application/json run_id");
    let model = scratch.path().join("model");
    let printed = stdout(coordinator(&["export"]).arg(&dir).arg("--to").arg(&model));
    assert!(printed.contains("step-000002"), "{printed}");
    assert!(model.join("model.safetensors").is_file(), "{printed}");
}

#[test]
fn it_resumes_to_the_weights_and_fields_of_the_release() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = run_in(scratch.path());
    let model = scratch.path().join("model");
    let expected: Value = serde_json::from_str(&snapshot("report.json")).unwrap();
    let report = Cluster::resume(&dir, 1).finish(LIMIT);
    assert_eq!(report["weights_sha256"], expected["weights_sha256"].as_str().unwrap());
    let fields = |value: &Value| leaves(value).into_keys().collect::<Vec<_>>();
    assert_preserved(fields(&expected), &fields(&report));
    for file in ["metrics.jsonl", "eval-before.jsonl"] {
        assert_preserved(fields(&last_line(&released().join("run").join(file))), &fields(&last_line(&dir.join(file))));
    }

    stdout(coordinator(&["export"]).arg(&dir).arg("--to").arg(&model));
    assert_eq!(sha256_hex(&fs::read(model.join("model.safetensors")).unwrap()), EXPORT_SHA256);
}

#[test]
fn a_run_whose_data_reads_differently_is_shown_and_goes_on_under_todays_rules() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = copy_of("options-run", scratch.path());
    let show = || coordinator(&["ledger"]).arg(&dir).args(["show", "1", "0"]).output().unwrap();
    let shown = show();
    assert!(String::from_utf8_lossy(&shown.stderr).contains("reads differently"), "{shown:?}");
    assert!(String::from_utf8_lossy(&shown.stdout).contains("(A)"), "{shown:?}");

    let resume = || coordinator(&["resume", "--workers=1"]).arg(&dir).output().unwrap();
    let resumed = resume();
    let said = String::from_utf8_lossy(&resumed.stderr);
    assert!(resumed.status.success(), "{said}");
    assert_eq!(said.matches("goes on under today's rules").count(), 1, "{said}");
    assert!(said.contains("returns to step 0"), "{said}");
    let expected: Value = serde_json::from_str(&snapshot("options-report.json")).unwrap();
    let report: Value = serde_json::from_slice(&fs::read(dir.join("report.json")).unwrap()).unwrap();
    assert_eq!(report["steps"], expected["steps"]);

    for later in [resume(), show()] {
        assert!(later.status.success() && !String::from_utf8_lossy(&later.stderr).contains("today's"), "{later:?}");
    }
}
