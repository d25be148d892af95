//! Runs on disk: rows skipped before they start, and commands on finished runs.

use crate::executable;

use executable::{coordinator, copy_model, repository};
use quorum_data::Record;
use quorum_model::Checkpoint;
use quorum_preflight::prepare::{Prepared, RunRequest, configuration, prepare};
use quorum_store::ledger::{Ledger, Write};
use quorum_store::rundir::RunDir;
use std::path::{Path, PathBuf};

/// Prepares a run of the bundled model in `dir` with these settings.
fn prepared(dir: &Path, sets: &[String]) -> Prepared {
    let home = repository();
    let mut set = vec![
        format!("run.dir={}", dir.join("run").display()),
        "preset=digits-grpo".to_owned(),
        format!("model.path={}", home.join("assets/model").display()),
        format!("data.test={}", home.join("assets/data/validation.parquet").display()),
        format!("data.train={}", home.join("assets/data/validation.parquet").display()),
    ];
    set.extend_from_slice(sets);
    let request = RunRequest { set, ..RunRequest::default() };
    let config = configuration(&request).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(prepare(&request, config)).unwrap()
}

fn skipped_rows(dir: &Path) -> Vec<serde_json::Value> {
    let text = std::fs::read_to_string(dir.join("run/set-aside.jsonl")).unwrap();
    text.lines().map(|l| serde_json::from_str(l).unwrap()).collect()
}

#[test]
fn prompts_that_are_too_long_are_skipped_before_the_run() {
    let tmp = tempfile::tempdir().unwrap();
    let p = prepared(tmp.path(), &["rollout.max_prompt_tokens=22".into(), "data.max_skipped=1".into()]);
    let lines = skipped_rows(tmp.path());
    let train: Vec<_> = lines.iter().filter(|l| l["set"] == "train").collect();
    assert!(!train.is_empty());
    assert!(p.inputs.train_len() > 0);
    let all = p.inputs.train_len() + train.len();
    assert_eq!(all, p.inputs.questions() as usize + lines.len() - train.len(), "both sets are the same file here");
    assert!(
        train.iter().all(|l| l["reason"].as_str().unwrap().contains("rollout.max_prompt_tokens = 22")),
        "{lines:?}"
    );
    assert!(train.iter().all(|l| l["file"].as_str().unwrap().ends_with("validation.parquet")));
}

#[test]
fn supervised_records_beyond_the_models_positions_are_skipped() {
    let tmp = tempfile::tempdir().unwrap();
    let data = tmp.path().join("train.jsonl");
    let record = |response: &str| {
        let image = repository().join("tests/fixtures/images/img_30x20.png").canonicalize().unwrap();
        std::fs::copy(image, tmp.path().join("a.png")).unwrap();
        serde_json::json!({"images": ["a.png"], "problem": "<image>What is it?", "response": response}).to_string()
    };
    let lines = [record("It is \\boxed{7}."), record(&"seven ".repeat(900)), record("\\boxed{8}")];
    std::fs::write(&data, lines.join("\n")).unwrap();
    let sets = [format!("data.train={}", data.display()), "objective.kind=sft".into(), "eval.enabled=false".into()];
    let p = prepared(tmp.path(), &sets);
    assert_eq!(p.inputs.train_len(), 2);
    let lines = skipped_rows(tmp.path());
    assert_eq!((lines.len(), lines[0]["row"].as_u64()), (1, Some(1)));
    let reason = lines[0]["reason"].as_str().unwrap();
    assert!(reason.contains("1024 positions"), "{reason}");
    // The run's prompts are drawn from the remaining rows.
    let work = quorum_scheduler::Task { purpose: quorum_core::TaskKind::Train, step: 0, slot: 0 };
    let record: &Record = p.inputs.record(work).unwrap();
    assert_ne!(record.row, 1);
    p.inputs.supervised_group(work).unwrap();
}

/// A run directory with one committed step whose checkpoint holds the bundled model's weights.
fn finished_run(dir: &Path) -> (PathBuf, Vec<f32>) {
    let base = dir.join("base/model");
    copy_model(&base);
    let path = format!("model.path={}", base.display());
    let p = prepared(dir, &["eval.enabled=false".into(), "checkpoint.every=1".into(), path]);
    let model = Checkpoint::open(&base).unwrap();
    let weights = model.load_weights().unwrap();
    let run = dir.join("run");
    let checkpoint_dir = p.dir.checkpoint("step-000001");
    std::fs::create_dir_all(&checkpoint_dir).unwrap();
    quorum_model::save_safetensors(&checkpoint_dir.join("model.safetensors"), &model.layout, &weights).unwrap();
    let commit = Write::Commit {
        step: 0,
        version: 1,
        digest: quorum_core::digest::params_digest(&weights),
        metrics: "{}".into(),
        timings: "{}".into(),
        checkpoint: "step-000001".into(),
        manifest: "m".into(),
    };
    tokio::runtime::Runtime::new().unwrap().block_on(p.ledger.commit(vec![commit])).unwrap();
    drop(p);
    // The ledger's thread closes it after the last handle is dropped, and removes its side files.
    // Wait for that before a test creates files there. A process that another test is starting also shares the
    // directory's lock for a moment.
    let began = std::time::Instant::now();
    while run.join("ledger.db-wal").exists() || RunDir::open(&run).is_err() {
        assert!(began.elapsed().as_secs() < 60, "the ledger is not closed");
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    assert_eq!(Ledger::inspect(&run.join("ledger.db")).unwrap().committed(), 1);
    (run, weights)
}

#[test]
fn a_command_exits_only_when_its_commits_are_in_the_main_file() {
    let tmp = tempfile::tempdir().unwrap();
    let (run, _) = finished_run(tmp.path());
    let ledger = run.join("ledger.db");
    // An open read transaction delays the ledger's closing, as a slow disk would.
    let reader = rusqlite::Connection::open_with_flags(&ledger, rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
    reader.execute_batch("BEGIN; SELECT COUNT(*) FROM steps;").unwrap();

    let rewinding = std::thread::spawn(move || coordinator(&["rewind", run.to_str().unwrap(), "--older"]));
    while !rewinding.is_finished() && Ledger::inspect(&ledger).unwrap().committed() > 0 {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    // This is time enough for a command that does not wait to exit.
    std::thread::sleep(std::time::Duration::from_millis(300));
    drop(reader);
    let out = rewinding.join().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));

    let copy = tmp.path().join("copy.db");
    std::fs::copy(&ledger, &copy).unwrap();
    assert_eq!(Ledger::inspect(&copy).unwrap().committed(), 0, "the rewind is only in the write-ahead log");
}

#[test]
fn an_export_is_sharded_carded_and_never_overwrites() {
    let tmp = tempfile::tempdir().unwrap();
    let (run, weights) = finished_run(tmp.path());
    let to = tmp.path().join("out");
    let run_dir = run.to_str().unwrap();
    let out_dir = to.to_str().unwrap();
    let export = |more: &[&str]| coordinator(&[&["export", run_dir, "--to", out_dir], more].concat());
    let out = export(&["--dtype", "f32", "--max-shard-size", "1MB"]);
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    assert!(String::from_utf8_lossy(&out.stdout).starts_with("exported 1 step from "));
    assert!(to.join("model.safetensors.index.json").is_file());
    assert!(!to.join("model.safetensors").exists());
    assert_eq!(Checkpoint::open(&to).unwrap().load_weights().unwrap(), weights);
    let card = std::fs::read_to_string(to.join("README.md")).unwrap();
    let digest = quorum_core::digest::params_digest(&weights);
    for word in ["base_model: \"model\"", digest.as_str(), "validation.parquet", "| 512 |", "same as the base model's"]
    {
        assert!(card.contains(word), "{word}: {card}");
    }
    assert!(!card.contains(tmp.path().to_str().unwrap()), "a path of this machine is published");
    let again = export(&[]);
    let text = String::from_utf8(again.stderr).unwrap();
    assert!(!again.status.success(), "{text}");
    assert!(text.contains("not empty"), "{text}");
    // Damaged weights are found by their digest in the ledger.
    let file = run.join("checkpoints/step-000001/model.safetensors");
    let mut bytes = std::fs::read(&file).unwrap();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    std::fs::remove_dir_all(&to).unwrap();
    let text = String::from_utf8(export(&[]).stderr).unwrap();
    assert!(text.contains("is damaged") && text.contains("--step"), "{text}");
    assert!(!to.exists(), "{text}");
    // A changed base would produce a different model from the one that the card describes.
    let side = tmp.path().join("base/model/generation_config.json");
    let text = std::fs::read_to_string(&side).unwrap() + " ";
    std::fs::write(&side, text).unwrap();
    let text = String::from_utf8(export(&[]).stderr).unwrap();
    assert!(text.contains("base/model changed since"), "{text}");
    assert!(!to.exists(), "{text}");
}

#[test]
fn the_status_of_a_finished_run_says_what_may_be_done_with_it() {
    let tmp = tempfile::tempdir().unwrap();
    let (run, _) = finished_run(tmp.path());
    let status = || {
        let out = coordinator(&["status", run.to_str().unwrap()]);
        assert_eq!(out.status.code(), Some(1));
        String::from_utf8(out.stderr).unwrap()
    };
    assert!(status().contains("quorum resume"), "one step of many: {}", status());
    std::fs::write(run.join("report.json"), "{}").unwrap();
    // A killed coordinator leaves endpoints.json behind.
    for endpoints in ["", r#"{"http": "127.0.0.1:9"}"#] {
        if !endpoints.is_empty() {
            std::fs::write(run.join("endpoints.json"), endpoints).unwrap();
        }
        let text = status();
        assert!(text.contains("is finished") && !text.contains("quorum resume"), "{text}");
        assert!(text.contains("quorum extend ") && text.contains("quorum export "), "{text}");
    }
}

#[test]
fn a_report_needs_neither_the_data_nor_a_writable_directory() {
    let tmp = tempfile::tempdir().unwrap();
    let (run, _) = finished_run(tmp.path());
    for file in ["ledger.db-wal", "ledger.db-shm"] {
        let _ = std::fs::remove_file(run.join(file));
    }
    // SQLite does not follow the link, so it cannot create its shared memory.
    // This simulates a read-only directory, even for root.
    std::os::unix::fs::symlink("/nonexistent/shm", run.join("ledger.db-shm")).unwrap();
    let to = tmp.path().join("report.html");
    let gone = tmp.path().join("gone.parquet");
    let report =
        |more: &[&str]| coordinator(&[&["report", run.to_str().unwrap(), "--to", to.to_str().unwrap()], more].concat());
    let out = report(&[]);
    let stderr = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{stderr}");
    assert!(!stderr.contains("note"), "{stderr}");
    let out = report(&["--data", gone.to_str().unwrap()]);
    let stderr = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{stderr}");
    assert!(stderr.contains("gone.parquet") && stderr.contains("--data"), "{stderr}");
    assert!(std::fs::read_to_string(&to).unwrap().contains("images are not shown"));
    // Another data set lends the run's rows none of its images.
    let out = report(&["--data", repository().join("assets/data/test.parquet").to_str().unwrap()]);
    let stderr = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{stderr}");
    assert!(!std::fs::read_to_string(&to).unwrap().contains("data:image/png;base64"));
    // Commits that are only in the write-ahead log are not silently left out.
    std::fs::write(run.join("ledger.db-wal"), "x").unwrap();
    let out = report(&[]);
    let stderr = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(!out.status.success(), "{stderr}");
    assert!(stderr.contains("write-ahead log") && stderr.contains("copy"), "{stderr}");
}
