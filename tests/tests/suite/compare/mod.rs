//! `quorum compare` with real processes. The labels are the start model's own answers, so every row that differs is a
//! loss.

mod judges;

use quorum_tests::{Cluster, coordinator, report, repository, small, stdout};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(300);
const ROWS: usize = 25;
/// Enough for the start model to answer every row.
const TOKENS: &str = "eval.max_new_tokens=40";

fn lines(file: impl AsRef<Path>) -> Vec<Value> {
    fs::read_to_string(file).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn write(file: &Path, rows: &[Value]) {
    fs::write(file, rows.iter().map(|row| format!("{row}\n")).collect::<String>()).unwrap();
}

/// The result of a command that must succeed, and its standard error.
fn found(command: &mut Command) -> (Value, String) {
    let out = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{stderr}");
    (serde_json::from_slice(&out.stdout).unwrap(), stderr)
}

fn refused(command: &mut Command) -> String {
    let out = command.output().unwrap();
    assert!(!out.status.success(), "{out:?}");
    String::from_utf8_lossy(&out.stderr).into_owned()
}

/// A folder with a ruined `run`, `questions.jsonl`, the same as `labelled.jsonl`, and the start model's
/// `answers.jsonl`.
struct Scene(TempDir);

impl Scene {
    /// A copy of one in which both models have answered.
    fn new() -> Self {
        static FILES: OnceLock<Vec<(PathBuf, Vec<u8>)>> = OnceLock::new();
        let scene = Self(tempfile::tempdir().unwrap());
        for (name, bytes) in FILES.get_or_init(|| Self::first().files("".as_ref())) {
            fs::create_dir_all(scene.path(name).parent().unwrap()).unwrap();
            fs::write(scene.path(name), bytes).unwrap();
        }
        scene
    }

    fn first() -> Self {
        let scene = Self(tempfile::tempdir().unwrap());
        let ruinous =
            ["run.steps=1", "optim.learning_rate=0.003", "optim.warmup_steps=0", "eval.enabled=false", TOKENS];
        let outcome = &Cluster::fresh(&scene.path("run"), 1, &ruinous).finish(LIMIT)["outcome"];
        assert!(outcome["level"] == "not_measured", "{outcome}");
        assert!(outcome.to_string().contains("quorum compare"), "{outcome}");
        let digits = lines(repository().join("tests/fixtures/answers/options.jsonl"));
        let row = |at: usize| json!({"image": digits[at / 5]["image"], "question": digits[at % 5]["question"]});
        let mut rows = Vec::from_iter((0..ROWS).map(row));
        write(&scene.path("questions.jsonl"), &rows);
        let mut answer = coordinator(&["answer", "--config=tests/configs/small.toml", "--set", TOKENS, "--data"]);
        stdout(answer.arg(scene.path("questions.jsonl")).arg("--to").arg(scene.path("answers.jsonl")));
        rows.iter_mut()
            .zip(lines(scene.path("answers.jsonl")))
            .for_each(|(row, its)| row["answer"] = its["answer"].clone());
        write(&scene.path("labelled.jsonl"), &rows);
        found(scene.compare("questions.jsonl", &["--csv"]).arg(scene.path("first.csv")));
        scene
    }

    fn files(&self, dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
        let names = fs::read_dir(self.path(dir)).unwrap().map(|entry| dir.join(entry.unwrap().file_name()));
        let below = |name: PathBuf| match self.path(&name) {
            path if path.is_dir() => self.files(&name),
            path => vec![(name, fs::read(path).unwrap())],
        };
        names.flat_map(below).collect()
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    fn compare(&self, data: &str, more: &[&str]) -> Command {
        let mut command = coordinator(&["compare", "--json"]);
        command.arg(self.path("run")).arg("--data").arg(self.path(data)).args(more);
        command
    }
}

#[test]
fn labels_give_the_exact_change_and_it_becomes_the_runs_outcome() {
    let scene = Scene::new();
    let (all, stderr) = found(&mut scene.compare("labelled.jsonl", &["--by-labels"]));
    assert!(!stderr.contains("model answers"), "the same questions are not asked again: {stderr}");
    let [start, trained] = ["start_answers", "candidate_answers"].map(|file| lines(all[file].as_str().unwrap()));
    assert_eq!(start, lines(scene.path("answers.jsonl")));
    let changed = start.iter().zip(&trained).filter(|(a, b)| a["answer"] != b["answer"]).count();
    assert_eq!(
        [&all["rows"], &all["differing"], &all["losses"], &all["wins"]],
        [ROWS, changed, changed, 0].map(Value::from).each_ref()
    );
    assert_eq!(
        (&all["gain"]["change"], &all["start_accuracy"]["mean"]),
        (&json!(-(changed as f64) / ROWS as f64), &json!(1.0))
    );
    assert_eq!(all["outcome"]["level"], "worse", "{all}");

    let (few, _) = found(&mut scene.compare("labelled.jsonl", &["--by-labels", "--judgements=2", "--seed=5"]));
    assert_eq!([&few["judged"], &few["outcome"]["level"]], [&json!(2), &json!("cannot_tell")]);
    let run = scene.path("run");
    let line = all["outcome"]["line"].as_str().unwrap();
    assert!(line.contains("judged by labels"), "{line}");
    assert_eq!(report(&run)["outcome"], all["outcome"]);
    let [finding, evidence] = ["finding", "evidence"].map(|part| all["outcome"][part].as_str().unwrap());
    assert!(
        refused(coordinator(&["status"]).arg(&run)).starts_with(&format!("worse: {finding}\nevidence: {evidence}\n"))
    );
    stdout(coordinator(&["report"]).arg(&run));
    assert!(fs::read_to_string(run.join("report.html")).unwrap().contains(line));
    let export =
        coordinator(&["export", "--step=last"]).arg(&run).arg("--to").arg(scene.path("model")).output().unwrap();
    assert!(String::from_utf8_lossy(&export.stderr).contains(&format!("measured as worse: {finding}")), "{export:?}");
    let card = fs::read_to_string(scene.path("model/README.md")).unwrap();
    assert!(
        card.contains(&format!("Result: **worse**: {finding}; {evidence}")) && !card.contains("nothing is claimed"),
        "{card}"
    );

    stdout(coordinator(&["extend", "--steps=2", "--workers=1"]).arg(&run));
    assert_eq!(report(&run)["outcome"]["level"], "not_measured", "the comparison was of other weights");
    let (later, stderr) = found(&mut scene.compare("labelled.jsonl", &["--by-labels"]));
    assert!(stderr.contains("the trained model answers") && !stderr.contains("the start model answers"), "{stderr}");
    assert!(later["step"] == 2, "{later}");
    assert!(later["candidate_answers"] != all["candidate_answers"], "{later}");
}

#[test]
fn start_answers_may_be_given_if_they_are_of_the_same_rows() {
    let scene = Scene::new();
    assert!(refused(&mut scene.compare("questions.jsonl", &["--by-labels"])).contains("no label"));
    let mut rows = lines(scene.path("labelled.jsonl"));
    let given = scene.path("given.jsonl");
    let mut answers = lines(scene.path("answers.jsonl"));
    answers[0]["answer"] = "wrong".into();
    write(&given, &answers);
    let options = ["--by-labels", "--start-answers", given.to_str().unwrap()];
    write(&scene.path("few.jsonl"), &rows[..4]);
    let (few, stderr) = found(&mut scene.compare("few.jsonl", &options));
    assert!(!stderr.contains("model answers"), "the trained model has answered these rows before: {stderr}");
    assert_eq!([&few["rows"], &few["start_accuracy"]["mean"]], [&json!(4), &json!(0.75)]);
    rows.swap(1, 2);
    write(&scene.path("few.jsonl"), &rows[..4]);
    assert!(refused(&mut scene.compare("few.jsonl", &options)).contains("has no row 1"));
}

#[test]
fn identical_rows_count_once() {
    let scene = Scene::new();
    let rows = lines(scene.path("labelled.jsonl"));
    write(&scene.path("often.jsonl"), &[&rows[..3]; 20].concat());
    write(&scene.path("once.jsonl"), &rows[..3]);
    let [once, often] = ["once.jsonl", "often.jsonl"].map(|data| found(&mut scene.compare(data, &["--by-labels"])).0);
    assert_eq!([&often["gain"], &often["rows"], &often["repeated"]], [&once["gain"], &json!(3), &json!(57)]);
    assert!(often["outcome"]["level"] == "cannot_tell", "{often}");
    assert!(often["outcome"].to_string().contains("57 repeated rows"), "{often}");
}

#[test]
fn more_rows_keep_answers_and_judgements_and_are_a_further_look() {
    let scene = Scene::new();
    let sheet =
        |data: &str, name: &str, more: &[&str]| found(scene.compare(data, more).arg("--csv").arg(scene.path(name)));
    let fill = |name: &str| {
        fs::write(scene.path(name), fs::read_to_string(scene.path(name)).unwrap().replace(",\n", ",both\n"))
    };
    fill("first.csv").unwrap();
    let (first, _) = sheet("questions.jsonl", "first.csv", &[]);
    let (same, stderr) = sheet("questions.jsonl", "unneeded.csv", &["--set=eval.temperature=0.5"]);
    assert!(first["look"] == 1, "{same} {stderr}");
    assert!(same == first, "{same} {stderr}");
    assert!(!stderr.contains("model answers"), "{same} {stderr}");

    let mut rows = lines(scene.path("questions.jsonl"));
    rows.insert(0, json!({"image": rows[0]["image"], "question": "What is the sum of the two digits? Be brief."}));
    write(&scene.path("more.jsonl"), &rows);
    let (more, stderr) = sheet("more.jsonl", "second.csv", &[]);
    assert!(more["judged"] == first["judged"], "{more} {stderr}");
    assert!(more["rows"] == ROWS + 1, "{more} {stderr}");
    assert!(stderr.contains("answering 1 row "), "{more} {stderr}");
    let answers = |of: &Value| {
        Vec::from_iter(lines(of["start_answers"].as_str().unwrap()).iter().map(|row| row["response"].clone()))
    };
    assert_eq!(answers(&more)[1..], answers(&first));
    // There is no second sheet if the models agree on the new row.
    let _ = scene.path("second.csv").exists().then(|| fill("second.csv"));
    assert_eq!(sheet("more.jsonl", "second.csv", &[]).0["look"], 2);

    fs::write(
        scene.path("first.csv"),
        fs::read_to_string(scene.path("first.csv")).unwrap().replacen(",both\n", ",\n", 2),
    )
    .unwrap();
    assert!(sheet("more.jsonl", "first.csv", &[]).1.contains("is empty in 2 rows judged earlier"));
}

#[test]
fn pseudo_labels_are_compared_before_training_and_trained_rows_are_warned_of() {
    let scene = Scene::new();
    assert!(refused(&mut scene.compare("labelled.jsonl", &["--pseudo-labels"])).contains("no pseudo-labels"));
    let run = scene.path("run");
    let data = format!("data.train={}", scene.path("labelled.jsonl").display());
    fs::remove_dir_all(&run).unwrap();
    let teacher = ["objective.kind=imitation", "objective.beta=0", "teacher.samples=3", "teacher.temperature=1.2"];
    let settings = [&teacher[..], &[&data, "run.steps=2", "eval.enabled=false", TOKENS]].concat();
    stdout(small(&run, 1, &settings).arg("--answers-only"));
    let (before, stderr) = found(&mut scene.compare("labelled.jsonl", &["--by-labels"]));
    assert!(before["step"].is_null(), "{before} {stderr}");
    assert!(stderr.contains("--data is not read"), "{before} {stderr}");
    let labels = lines(before["candidate_answers"].as_str().unwrap());
    let greedy = lines(scene.path("answers.jsonl"));
    assert!((1..=20).contains(&labels.len()), "{before}");
    assert!(before["rows"] == labels.len(), "{before}");
    let of_start = |label: &Value| greedy[label["row"].as_u64().unwrap() as usize].clone();
    assert_eq!(lines(before["start_answers"].as_str().unwrap()), Vec::from_iter(labels.iter().map(of_start)));
    assert_eq!(before["losses"], labels.iter().filter(|label| label["answer"] != of_start(label)["answer"]).count());

    let outcome = &Cluster::resume(&run, 1).finish(LIMIT)["outcome"];
    assert_eq!(outcome["level"], "not_measured", "pseudo-labels are no trained model");
    let (after, stderr) = found(&mut scene.compare("labelled.jsonl", &["--by-labels"]));
    assert!(stderr.contains("warning: the training data holds 25 of 25"), "{stderr}");
    assert!(after["trained_on"] == ROWS, "{stderr}");
}
