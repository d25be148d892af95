//! Tests that the same command can continue after a kill at any point of start-up.

use super::*;
use quorum_store::ledger::moments::watch;
use quorum_store::rundir::{CONFIG, RunDir};
use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::rc::Rc;

/// Two questions for the bundled model.
fn request(dir: &Path, data: &Path) -> RunRequest {
    let model = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../assets/model");
    let set = [
        format!("run.dir={}", dir.display()),
        format!("model.path={}", model.display()),
        format!("data.train={}", data.display()),
        "run.steps=2".to_owned(),
        "rollout.prompts_per_step=1".to_owned(),
        "rollout.max_new_tokens=8".to_owned(),
        "eval.enabled=false".to_owned(),
    ];
    RunRequest { set: set.into(), ..RunRequest::default() }
}

fn start(request: &RunRequest) -> Prepared {
    let config = configuration(request).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(prepare(request, config)).unwrap()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        let path = entry.path();
        let to = to.join(entry.file_name());
        if path.is_dir() { copy(&path, &to) } else { _ = fs::copy(&path, &to).unwrap() }
    }
}

#[test]
fn whenever_a_start_is_cut_off_the_same_command_goes_on() {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("run");
    let data = tmp.path().join("train.jsonl");
    fs::write(&data, "{\"problem\": \"What is 1?\"}\n{\"problem\": \"What is 2?\"}\n").unwrap();
    let moments = Rc::new(Cell::new(0));
    let seen = moments.clone();
    let from = dir.clone();
    let left = tmp.path().to_path_buf();
    let watcher = move || {
        copy(&from, &left.join(seen.get().to_string()));
        seen.set(seen.get() + 1);
    };
    let first = watch(watcher, || start(&request(&dir, &data)));
    assert!(moments.get() > 12, "{} moments", moments.get());
    let mut begun = Vec::new();
    for moment in 0..moments.get() {
        let dir = tmp.path().join(moment.to_string());
        begun.push(RunDir::begun(&dir).unwrap());
        let resume = begun[moment].then(|| dir.clone());
        let again = start(&RunRequest { resume, ..request(&dir, &data) });
        assert_eq!(again.run_id == first.run_id, begun[moment], "moment {moment}");
        assert_eq!(again.history.meta["run_id"], again.run_id, "moment {moment}");
        drop(again);
        assert!(RunDir::begun(&dir).unwrap(), "moment {moment}");
        assert!(!dir.join("ledger.db.new").exists(), "moment {moment}");
    }
    assert!(begun.is_sorted() && !begun[0] && begun[moments.get() - 1], "{begun:?}");
}

#[test]
fn a_configuration_file_that_is_gone_is_written_anew() {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("run");
    let data = tmp.path().join("train.jsonl");
    fs::write(&data, "{\"problem\": \"What is 1?\"}\n").unwrap();
    let first = start(&request(&dir, &data));
    let text = fs::read_to_string(dir.join(CONFIG)).unwrap();
    drop(first.dir);
    fs::remove_file(dir.join(CONFIG)).unwrap();
    let again = start(&RunRequest { resume: Some(dir.clone()), ..RunRequest::default() });
    assert_eq!((again.run_id, fs::read_to_string(dir.join(CONFIG)).unwrap()), (first.run_id, text));
}
