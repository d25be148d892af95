//! The modes of the folders that hold a run or a command's work.

use super::LIMIT;
use quorum_tests::{Cluster, TINY_MODEL, coordinator, stdout, tiny};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const QUESTIONS: &str = "tests/fixtures/tiny_digits/questions.parquet";

fn read_mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[test]
fn a_run_directory_is_closed_when_it_is_made_and_when_it_resumes() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    Cluster::fresh(&dir, 1, &tiny(&["run.steps=1", "eval.enabled=false"])).finish(LIMIT);
    assert_eq!(read_mode(&dir), 0o700);

    for (before, after) in [(0o755, 0o700), (0o2775, 0o770)] {
        fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
        Cluster::resume(&dir, 1).finish(LIMIT);
        assert_eq!(read_mode(&dir), after);
    }
}

#[test]
fn the_run_beside_labels_and_unfinished_work_are_closed() {
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name);
    fs::write(path("data.jsonl"), "{\"id\": \"a\", \"question\": \"Which?\"}\n").unwrap();
    fs::write(path("votes.jsonl"), "{\"id\": \"a\", \"answer\": \"this\"}\n").unwrap();
    let label = ["label", "data.jsonl", "--voter=votes.jsonl", "--to=labels.csv"];
    stdout(coordinator(&label).current_dir(scratch.path()));
    assert_eq!(read_mode(&path("labels.csv.run")), 0o700);

    let mut command = coordinator(&["answer", "--data", QUESTIONS, "--model", TINY_MODEL, "--workers=0"]);
    command.arg("--config=tests/configs/small.toml").arg("--to").arg(path("answers.jsonl"));
    let answer = Cluster::spawn(&path("answer"), &mut command);
    let work = path("answers.jsonl.work");
    answer.wait_for("its work", LIMIT, |_| work.join("answer.lock").exists().then_some(()));
    assert_eq!(read_mode(&work), 0o700);
}
