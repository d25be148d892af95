//! Scored choices, the pool stage and `--recipe adapt`, in whole runs of the tiny SmolVLM fixture and of the bundled
//! model.

mod accepted_rows;
mod documents;
mod endpoint;
mod fields;
mod first_use;
mod forgetting;
mod gguf;
mod guidance;
mod int8;
mod lists;
mod markup;
mod replay;
mod review;
mod shop;
mod voters;
mod warm_start;

use quorum_core::vote::VoteRecord;
use quorum_store::ledger::{Browser, Ledger};
use quorum_tests::{Cluster, coordinator, repository, stdout};
use quorum_votes::teacher_answer::TeacherAnswer;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);
const ROWS: usize = 24;
const ADAPT: &str = "train --model model --data rows.jsonl --recipe adapt --choices choices.txt";
const SETTINGS: &str =
    "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0;cluster.prompts_per_lease=2;checkpoint.every=2";

/// Plain images of three colours in `rows.jsonl`, all labelled with a synonym of the first choice.
struct Project(tempfile::TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(repository().join("tests/fixtures/smolvlm"), project.at("model")).unwrap();
        for (name, fixture) in [("siglip", "siglip"), ("clip", "clip"), ("other", "internvl")] {
            std::os::unix::fs::symlink(repository().join("tests/fixtures").join(fixture), project.at(name)).unwrap();
        }
        fs::write(project.at("choices.txt"), "red, pink\ngreen\nblue\n").unwrap();
        for i in 0..ROWS {
            let colour = std::array::from_fn(|channel| if channel == i % 3 { 250 } else { 2 * i as u8 });
            image::RgbImage::from_pixel(32, 32, image::Rgb(colour)).save(project.at(&format!("{i}.png"))).unwrap();
        }
        project.rows("rows.jsonl", |_| json!({"question": "Colour?", "answer": "pink"}));
        project
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn rows(&self, file: &str, row: impl Fn(usize) -> Value) {
        let line = |i| {
            let mut row = row(i);
            row["image"] = format!("{i}.png").into();
            format!("{row}\n")
        };
        fs::write(self.at(file), String::from_iter((0..ROWS).map(line))).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = coordinator(&Vec::from_iter(line.split_whitespace()));
        command.current_dir(self.0.path()).env("QUORUM_SET", SETTINGS).env("QUORUM_CACHE_DIR", self.at("cache"));
        command.env("QUORUM_VOTER_KEY", "secret").env("FONTCONFIG_FILE", self.at("fonts.conf"));
        command
    }

    /// The command that starts or continues the run of this name.
    fn build_run_command(&self, name: &str, line: &str) -> Command {
        self.command(&format!("{line} --progress plain --continue --set run.dir={name}"))
    }

    fn start(&self, name: &str, line: &str) -> Cluster {
        Cluster::spawn(&self.at(name), &mut self.build_run_command(name, line))
    }

    fn kill_after(&self, steps: usize, name: &str, line: &str) {
        Cluster::kill_after(steps, &self.at(name), &mut self.build_run_command(name, line), LIMIT);
    }

    /// The digest of the weights that a run ends with.
    fn train(&self, name: &str, line: &str) -> Value {
        self.start(name, line).finish(LIMIT)["weights_sha256"].take()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&stdout(&mut self.command(line))).unwrap()
    }

    fn lines(&self, name: &str) -> Vec<Value> {
        self.read(name).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Runs a command that must succeed, and returns its stderr and stdout.
    fn output_of(&self, line: &str) -> String {
        let out = self.command(line).output().unwrap();
        let text = String::from_utf8_lossy(&[out.stderr, out.stdout].concat()).into_owned();
        assert!(out.status.success(), "{line}: {text}");
        text
    }

    fn refuses(&self, line: &str, expected: &str) {
        let out = self.command(line).output().unwrap();
        let text = String::from_utf8_lossy(&out.stderr);
        assert!(!out.status.success(), "{line}: {text}");
        assert!(text.contains(expected), "{line}: {text}");
    }
}

/// The ledger's teacher answers of this task kind, by row.
fn teacher_answers(run: &Path, kind: &str) -> BTreeMap<u64, TeacherAnswer> {
    let evals = Ledger::inspect(&run.join("ledger.db")).map(|history| history.evals).unwrap_or_default();
    evals.iter().filter(|e| e.purpose == kind).map(|e| (e.row, serde_json::from_str(&e.outcome).unwrap())).collect()
}

/// Each row's pseudo-label, if it has one.
fn pseudo_labels(run: &Path) -> Vec<Option<String>> {
    teacher_answers(run, "pool").values().map(|l| l.answer().filter(|_| l.is_trained_on()).map(str::to_owned)).collect()
}

#[test]
fn a_run_killed_in_any_phase_ends_with_the_same_weights() {
    let project = Project::new();
    let whole = project.train("whole", ADAPT);
    let log = project.read("whole.log");
    for expected in ["a few words and looks at each image as a whole", "answers in the form", "of 24 kept"] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
    for kind in ["spell", "teach", "pool"] {
        let run = project.start("killed", &format!("{ADAPT} --workers 2"));
        run.wait_for(kind, LIMIT, |dir| (!teacher_answers(dir, kind).is_empty()).then_some(()));
        run.kill();
        assert!(!project.at("killed/report.json").exists(), "the run had ended before it was killed in `{kind}`");
    }
    assert_eq!(project.train("killed", ADAPT), whole);
    assert_eq!(teacher_answers(&project.at("killed"), "pool"), teacher_answers(&project.at("whole"), "pool"));

    for teacher_answer in teacher_answers(&project.at("whole"), "pool").values() {
        let name = teacher_answer.answer().unwrap();
        let response = teacher_answer.response.as_ref().unwrap();
        assert!(["red", "green", "blue"].contains(&name), "{teacher_answer:?}");
        assert!(response.text.to_lowercase().contains(name), "{teacher_answer:?}");
    }
    let shown = stdout(&mut project.command("ledger whole show 1 0"));
    assert!(shown.contains("pseudo-label: ") && shown.contains("neighbour: row "), "{shown}");
    assert!(stdout(&mut project.command("ledger whole rescore")).contains("every reward matches"));
    for list in ["red\ngreen\n", "red, crimson\ngreen\nblue\n"] {
        fs::write(project.at("choices.txt"), list).unwrap();
        project.refuses(&format!("{ADAPT} --continue --set run.dir=whole"), "different: --choices");
        project.refuses(&format!("{ADAPT} --set teacher.run=whole --set run.dir=changed"), "other choices");
    }
}

#[test]
fn the_pool_s_selection_reaches_the_weights_and_is_rescored() {
    let project = Project::new();
    let whole = project.train("whole", ADAPT);
    let again = format!("{ADAPT} --set teacher.run=whole");
    assert_eq!(project.train("again", &again), whole, "scores and features are taken over");
    let mut of_answer: BTreeMap<String, (usize, usize)> = BTreeMap::new();
    for teacher_answer in teacher_answers(&project.at("whole"), "pool").values() {
        let (all, selected) = of_answer.entry(teacher_answer.answer().unwrap().into()).or_default();
        *all += 1;
        *selected += usize::from(teacher_answer.is_trained_on());
    }
    assert!(of_answer.values().all(|&(all, selected)| selected == (7 * all).div_ceil(10)), "{of_answer:?}");

    let set = "pool.keep=0.3";
    assert_ne!(project.train("keep", &format!("{again} --set {set}")), whole);
    let was = pseudo_labels(&project.at("whole"));
    let now = pseudo_labels(&project.at("keep"));
    let rescored = &project.json(&format!("ledger whole rescore --json --set {set}"))["pseudo_labels"];
    assert_eq!(rescored["changed"], was.iter().zip(&now).filter(|(a, b)| a != b).count());
    assert_eq!(rescored["would"]["kept"], now.iter().flatten().count());
    assert!(project.read("whole.log").contains("the prior correction is off for 24 rows"));
}

#[test]
fn answer_and_eval_give_only_the_choices() {
    let project = Project::new();
    let model = "--model model --set data.tiles=false";
    stdout(
        &mut project
            .command(&format!("answer {model} --choices choices.txt --data rows.jsonl --samples 4 --to out.jsonl")),
    );
    let rows = project.lines("out.jsonl");
    for row in &rows {
        let all: BTreeMap<String, f64> = serde_json::from_value(row["probabilities"].clone()).unwrap();
        assert_eq!(Vec::from_iter(all.keys()), ["blue", "green", "red"]);
        assert!((all.values().sum::<f64>() - 1.0).abs() < 1e-5, "{row}");
        let best = all[row["answer"].as_str().unwrap()];
        assert!(row["probability"] == best, "{row}");
        assert!(all.values().all(|&p| p <= best), "{row}");
    }
    assert_ne!(rows[0]["probability"], rows[1]["probability"], "the image counts");

    // Every label is a synonym of the answer that the model gives.
    fs::write(project.at("choices.txt"), "red, red-ish\ngreen, green-ish\nblue, blue-ish\n").unwrap();
    stdout(&mut project.command(&format!("answer {model} --choices choices.txt --data rows.jsonl --to ish.jsonl")));
    let rows = project.lines("ish.jsonl");
    project.rows(
        "test.jsonl",
        |i| json!({"question": "Colour?", "answer": format!("{}-ish", rows[i]["answer"].as_str().unwrap())}),
    );
    let eval = format!("eval {model} --short-answers --test test.jsonl --set eval.samples=2");
    let right = |flags: &str, to: &str| {
        stdout(&mut project.command(&format!("{eval} {flags} --to {to}")));
        project.lines(to).iter().filter(|row| row["greedy"] == true).count()
    };
    assert_eq!((right("--choices choices.txt", "a.jsonl"), right("", "b.jsonl")), (ROWS, 0));

    project.refuses(&format!("{eval} --set eval.scores=true"), "no options to score");
    project.refuses(&format!("{eval} --choices none.txt"), "one answer a line");
    fs::write(project.at("choices.txt"), "apple\npear, Apples\n").unwrap();
    project.refuses(ADAPT, "`apple` of answer 1 and `Apples` of answer 2");
    fs::write(project.at("choices.txt"), format!("apple\n{}\n", "long ".repeat(20))).unwrap();
    project.refuses(ADAPT, "--set rollout.max_new_tokens=");
}

#[test]
fn own_options_are_scored_and_the_pool_turns_itself_off_where_questions_do_not_recur() {
    let project = Project::new();
    project.rows("rows.jsonl", |i| json!({"question": format!("Chart {i}?"), "choices": ["up", "down"]}));
    project.train("run", "train --model model --data rows.jsonl --recipe adapt");
    let log = project.read("run.log");
    assert!(log.contains("selection are off for 24 rows: fewer than 20 rows have their question"), "{log}");
    let own =
        teacher_answers(&project.at("run"), "teach").into_values().map(|l| Some(l.scores.unwrap().answers.remove(0).0));
    let labels = pseudo_labels(&project.at("run"));
    assert_eq!(labels, Vec::from_iter(own));
    assert!(labels.iter().flatten().all(|letter| letter == "A" || letter == "B"), "{labels:?}");
}

#[test]
fn grpo_is_rewarded_by_pooled_votes() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let set = "run.steps=2 rollout.prompts_per_step=80 teacher.samples=4 pool.keep=0.5 pool.prior=1 pool.neighbours=2 \
               eval.enabled=false view.count=1 rollout.group_size=2 objective.beta=0 data.template=<image>Sum?";
    Cluster::fresh(&dir, 2, &Vec::from_iter(set.split_whitespace())).finish(LIMIT);
    let pooled = teacher_answers(&dir, "pool");
    let selected = pooled
        .values()
        .filter(|teacher_answer| teacher_answer.is_trained_on() && teacher_answer.pseudo_label().is_some())
        .count();
    assert!((40..100).contains(&selected), "{selected}");
    let ledger = |args: &[&str]| stdout(coordinator(&["ledger"]).arg(&dir).args(args));
    let browser = Browser::new(&dir.join("ledger.db"));
    let groups = [0, 1].map(|step| browser.whole_groups(step).unwrap()).concat();
    assert_eq!(groups.len(), 160);
    for group in groups {
        let vote: VoteRecord = serde_json::from_str(&group.vote).unwrap();
        let teacher_answer = &pooled[&group.prompt];
        let agrees = |answer: Option<&str>| f32::from(answer.is_some() && answer == teacher_answer.answer());
        let want = Vec::from_iter(vote.answers().into_iter().filter(|_| teacher_answer.is_trained_on()).map(agrees));
        assert_eq!(serde_json::from_str::<Vec<f32>>(&group.rewards).unwrap(), want, "{teacher_answer:?}");
    }
    assert!(ledger(&["rescore"]).contains("every reward matches"));
}
