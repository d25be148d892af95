//! No command ignores or destroys what it was given: settings for a run that has begun, and files that exist.

use quorum_tests::{Cluster, coordinator, small, stdout, tiny};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const SETS: [&str; 2] = ["run.steps=2", "eval.questions=2"];

/// A folder with a finished run. In a command line, `@` stands for the folder.
struct Setup(tempfile::TempDir);

impl Setup {
    fn new() -> Self {
        let scene = Self(tempfile::tempdir().unwrap());
        Cluster::fresh(&scene.at("run"), 1, &tiny(&SETS)).finish(LIMIT);
        scene
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> std::process::Command {
        let line = line.replace('@', &format!("{}/", self.0.path().display()));
        coordinator(&Vec::from_iter(line.split_whitespace()))
    }

    /// The command must fail with this message, and leave every file as it was.
    fn refuses(&self, line: &str, expected: &str) {
        let before = read_files(self.0.path());
        let output = self.command(line).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains(expected), "{line}: {error}");
        assert!(before == read_files(self.0.path()), "{line} has changed a file");
    }
}

/// Leaves out the files that a mere reader of a run touches.
fn read_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let is_bookkeeping = ["lock", "owner.json", "ledger.db-shm"].iter().any(|name| path.ends_with(name));
        if path.is_dir() {
            files.extend(read_files(&path));
        } else if !is_bookkeeping && path.metadata().unwrap().len() > 0 {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

#[test]
fn a_run_refuses_what_it_cannot_use_before_it_changes() {
    let scene = Setup::new();
    for workers in ["", "--workers 1"] {
        let extend = format!("extend @run --steps 3 {workers}");
        scene.refuses(&format!("{extend} --data assets/data/validation.parquet"), "the content of --data changed");
        scene.refuses(&format!("{extend} --set optim.learning_rate=0.5"), "optim.learning_rate (was");
        scene.refuses(&format!("{extend} --set run.steps=4"), "run.steps (was 3, is 4)");
        scene.refuses(&format!("{extend} --short-answers"), "no step was added");
        scene.refuses(&format!("{extend} --out @other"), "stays in its directory");
    }
    scene.refuses("resume @run --out @other", "stays in its directory");
    scene.refuses("--resume @run --set run.dir=@other", "stays in its directory");
    scene.refuses("resume @run --preset digits-grpo", "another value of preset");
    scene.refuses("train --continue --out @run --preset digits-grpo", "another value of preset");
    scene.refuses("eval @run --preset digits-grpo", "supplies the model");
    scene.refuses("answer @run --set model.path=assets/model --to @a.csv", "supplies the model");
}

#[test]
fn extend_keeps_the_settings_that_a_run_may_change() {
    let scene = Setup::new();
    fs::copy(
        quorum_tests::repository().join("tests/fixtures/tiny_digits/questions.parquet"),
        scene.at("moved.parquet"),
    )
    .unwrap();
    stdout(&mut scene.command("extend @run --steps 3 --data @moved.parquet --set checkpoint.keep=7"));
    let report = Cluster::resume(&scene.at("run"), 1).finish(LIMIT);
    assert_eq!(report["steps"], 3);
    let config = fs::read_to_string(scene.at("run/config.resolved.toml")).unwrap();
    assert!(config.contains("moved.parquet") && config.contains("keep = 7"), "{config}");
}

#[test]
fn an_output_replaces_only_its_own_kind() {
    let scene = Setup::new();
    let writers = [
        ("eval @run --step 2 --to", "results.jsonl"),
        ("report @run --to", "page.html"),
        ("ledger @run export --parquet", "responses.parquet"),
    ];
    for (command, file) in writers.iter().chain(&writers) {
        stdout(&mut scene.command(&format!("{command} @{file}")));
    }

    let questions = quorum_tests::repository().join("tests/fixtures/tiny_digits/questions.parquet");
    fs::copy(questions, scene.at("data.parquet")).unwrap();
    fs::write(scene.at("notes.html"), "<!doctype html>\n<title>Quorum</title>My notes").unwrap();
    let results = fs::read_to_string(scene.at("results.jsonl")).unwrap();
    fs::write(scene.at("mixed.jsonl"), results + "{\"row\": 1, \"note\": \"mine\"}\n").unwrap();
    for (command, own) in writers {
        let files = ["data.parquet", "notes.html", "mixed.jsonl"].into_iter().chain(writers.map(|(_, file)| file));
        for file in files.filter(|file| *file != own) {
            scene.refuses(&format!("{command} @{file}"), "exists, and is not");
        }
    }

    fs::write(scene.at("new.summary.json"), "{\"mine\": 1}").unwrap();
    scene.refuses("synthesize --config tests/configs/small.toml --to @new.parquet", "new.summary.json exists");
}

#[test]
fn a_new_run_does_not_overwrite_the_results_of_another_program() {
    let scratch = tempfile::tempdir().unwrap();
    for name in ["metrics.jsonl", "checkpoints/step-000002/model.safetensors"] {
        let dir = tempfile::tempdir_in(&scratch).unwrap();
        let file = dir.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "mine").unwrap();
        let output = small(dir.path(), 1, &tiny(&SETS)).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("would overwrite"), "{output:?}");
        assert_eq!(fs::read_to_string(file).unwrap(), "mine");
    }
}
