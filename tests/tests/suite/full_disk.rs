//! A run whose disk fills up pauses, reports it, and ends bit-identically once space is freed. The test mounts a small
//! file system in a user namespace. On machines that forbid this, only the ledger and checkpoint tests cover full
//! disks.

use quorum_tests::{Cluster, executable, repository};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

/// Status of the script where nothing can be mounted.
const NO_MOUNT: i32 = 99;

/// Fills a 64 MB disk until no checkpoint fits, and waits until the run has reported it.
const FILL_DISK: &str = r#"
mount -t tmpfs -o size=64m tmpfs "$PLACE" 2>/dev/null || exit 99
head -c 55000000 /dev/zero > "$PLACE/ballast"
"$COORDINATOR" "$@" > "$OUT/log" 2>&1 &
run=$!
until grep -q "disk full" "$OUT/log"; do
  kill -0 $run 2>/dev/null || exit 98
  sleep 0.1
done
"#;

const FREE_SPACE: &str = r#"
ls -A "$PLACE/run/checkpoints" > "$OUT/left"
rm "$PLACE/ballast"
wait $run || exit 97
cp "$PLACE/run/metrics.jsonl" "$PLACE/run/report.json" "$OUT"
"#;

const SETS: [&str; 2] = ["eval.enabled=false", "checkpoint.every=2"];

/// Runs `script` once the disk is full, with `out` as `$OUT`. Returns the run's log, unless nothing can be mounted.
fn run_on_full_disk(out: &Path, script: &str) -> Option<String> {
    let mount_point = out.join("place");
    std::fs::create_dir_all(&mount_point).unwrap();
    let config = repository().join("tests/configs/small.toml");
    let run_dir = format!("run.dir={}", mount_point.join("run").display());
    let seconds = LIMIT.as_secs().to_string();
    let script = format!("{FILL_DISK}{script}");
    let status = Command::new("timeout")
        .args([&seconds, "unshare", "--map-root-user", "--mount", "sh", "-c", &script, "sh", "--config"])
        .arg(config)
        .args(["--workers", "1", "--progress", "plain", "--set", &run_dir, "--set", SETS[0], "--set", SETS[1]])
        .envs([("PLACE", mount_point.as_path()), ("OUT", out), ("COORDINATOR", &executable("coordinator"))])
        .current_dir(repository())
        .status();
    let log = std::fs::read_to_string(out.join("log")).unwrap_or_default();
    match status {
        Ok(status) if status.success() => return Some(log),
        Ok(status) if status.code() != Some(NO_MOUNT) && out.join("log").exists() => panic!("{status}\n{log}"),
        other => eprintln!("not run: no file system can be mounted here ({other:?})"),
    }
    None
}

#[test]
fn an_interrupted_run_does_not_wait_for_room() {
    let scratch = tempfile::tempdir().unwrap();
    let Some(log) = run_on_full_disk(scratch.path(), "kill -TERM $run; wait $run; true") else { return };
    assert!(log.contains("resume") && !log.contains("room on the disk again"), "{log}");
}

#[test]
fn a_full_disk_pauses_the_run_until_there_is_room() {
    let scratch = tempfile::tempdir().unwrap();
    let out = scratch.path().join("out");
    let Some(log) = run_on_full_disk(&out, FREE_SPACE) else { return };
    let warnings = log.lines().filter(|line| line.contains("disk full")).collect::<Vec<_>>();
    assert_eq!(warnings.len(), 1, "{log}");
    assert!(warnings[0].contains("step-000002") && warnings[0].contains("free some space"), "{log}");
    assert!(log.contains("room on the disk again"), "{log}");
    assert_eq!(std::fs::read_to_string(out.join("left")).unwrap(), "", "a draft that failed is removed at once");
    let dir = scratch.path().join("undisturbed");
    let report = Cluster::fresh(&dir, 1, &SETS).finish(LIMIT);
    let after: serde_json::Value = serde_json::from_slice(&std::fs::read(out.join("report.json")).unwrap()).unwrap();
    assert_eq!(after["weights_sha256"], report["weights_sha256"]);
    let metrics = |dir: &Path| std::fs::read_to_string(dir.join("metrics.jsonl")).unwrap();
    assert_eq!(metrics(&out), metrics(&dir));
}
