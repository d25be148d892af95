//! `ask`, `answer` and the other sample-only commands, run from a directory that has no learner executable.

mod results;
mod workbook;

use quorum_tests::{Cluster, executable, executables, repository};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);
const SMALL: &str = "--config small.toml";
const PHOTOS: &str = "--model assets/model --short-answers --data photos --question Sum?";

/// A working directory with the bundled assets and a folder of three images, of which the second is broken.
struct AnswerFolder(tempfile::TempDir);

impl AnswerFolder {
    fn new() -> Self {
        // On the file system of the executables, for hard links.
        let work = Self(tempfile::tempdir_in(executables()).unwrap());
        for name in ["coordinator", "rollout-worker"] {
            fs::hard_link(executable(name), work.at(name)).unwrap();
        }
        std::os::unix::fs::symlink(repository().join("assets"), work.at("assets")).unwrap();
        fs::copy(repository().join("tests/configs/small.toml"), work.at("small.toml")).unwrap();
        fs::create_dir(work.at("photos")).unwrap();
        for (from, to) in [("img_56x56.png", "photos/a.png"), ("img_84x56.png", "photos/c.png")] {
            fs::copy(repository().join("tests/fixtures/images").join(from), work.at(to)).unwrap();
        }
        fs::write(work.at("photos/b.png"), "no image").unwrap();
        work
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.at("coordinator"));
        command.args(line.split_whitespace()).current_dir(self.0.path());
        command
    }

    /// Stdout and stderr of a command that ends with `status`.
    fn run(&self, line: &str, status: i32) -> [String; 2] {
        let out = self.command(line).output().unwrap();
        let output = [out.stdout, out.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!(out.status.code(), Some(status), "{line}: {output:?}");
        output
    }

    fn refuses(&self, line: &str, expected: &str) {
        let [out, error] = self.run(line, 1);
        assert!(out.is_empty(), "{line}: {out}{error}");
        assert!(error.contains(expected), "{line}: {out}{error}");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    fn column(&self, file: &str, name: &str) -> Value {
        self.read(file).lines().map(|line| serde_json::from_str::<Value>(line).unwrap()[name].take()).collect()
    }

    /// Writes `n` labelled questions to questions.jsonl.
    fn questions(&self, n: usize) {
        let row = |i| json!({"question": format!("What is the sum of {i}?"), "image": "photos/a.png", "answer": "7"});
        fs::write(self.at("questions.jsonl"), (0..n).map(|i| row(i).to_string() + "\n").collect::<String>()).unwrap();
    }
}

#[test]
fn a_folder_is_answered_as_ask_answers_its_images() {
    let work = AnswerFolder::new();
    let [_, output] = work.run(&format!("answer {PHOTOS} --to out.jsonl"), 0);
    assert!(output.contains("2 of 2") && output.contains(" left") && !output.contains("training"), "{output}");
    assert_eq!(work.column("out.jsonl", "image"), json!(["a.png", "b.png", "c.png"]));
    assert!(!work.read("out.jsonl").contains("agreement"));
    assert!(!work.at("out.jsonl.work").exists());
    assert!(work.column("out.jsonl", "answer")[2].is_null(), "this model's response is cut off after 16 tokens");
    let ask =
        |rest: &str| work.run(&format!("ask --model assets/model --set eval.max_new_tokens=16 {rest}"), 0)[0].clone();
    let expected = format!("{}\n", work.column("out.jsonl", "response")[2].as_str().unwrap());
    assert_eq!(ask("--image photos/c.png Sum?"), expected);
    assert_eq!(ask("--image photos/c.png --question Sum?"), expected);
    assert_ne!(ask("Sum?"), ask("--image photos/a.png --image photos/c.png Sum?"));
}

#[test]
fn every_input_row_has_an_output_row_in_each_format() {
    let work = AnswerFolder::new();
    let row = |id, question: &str, image| {
        json!({"id": id, "question": question, "image": format!("photos/{image}.png")}).to_string()
    };
    let twice = row("z", "Sum, \"all\"\nof it?", "a");
    let rows = [
        twice.clone(),
        row("broken", "Sum?", "b"),
        "{".into(),
        row("gone", "Sum?", "x"),
        row("long", &"1 ".repeat(2000), "a"),
        twice,
    ];
    fs::write(work.at("in.jsonl"), rows.join("\n")).unwrap();
    // The configuration's limit on held-out questions does not apply.
    fs::write(work.at("small.toml"), work.read("small.toml").replace("questions = 6", "questions = 1")).unwrap();
    for format in ["jsonl", "csv", "parquet"] {
        work.run(&format!("answer {SMALL} --data in.jsonl --samples 3 --to out.{format}"), 0);
    }
    let ids = json!(["z", "broken", null, "gone", "long", "z"]);
    assert_eq!(work.column("out.jsonl", "id"), ids);
    let [responses, errors] = ["response", "error"].map(|name| work.column("out.jsonl", name));
    assert!(responses[0].is_string());
    assert!(responses[0] == responses[5]);
    assert!(errors[0].is_null());
    assert!((1..5).all(|i| responses[i].is_null() && errors[i].is_string()), "{errors}");
    for format in ["csv", "parquet"] {
        // Read back as data, with the responses as ids.
        let to = format!("{format}.jsonl");
        let columns = "--set data.id_column=response";
        work.run(&format!("answer {SMALL} {columns} --data out.{format} --to {to}"), 0);
        assert_eq!(work.column(&to, "id")[5], responses[5]);
        assert_eq!(work.column(&to, "question")[5], "Sum, \"all\"\nof it?");
    }
}

#[test]
fn a_checkpoint_answers_and_votes_as_in_its_evaluation() {
    let work = AnswerFolder::new();
    work.questions(6);
    let test = format!("data.test={}", work.at("questions.jsonl").display());
    let set = [&test, "run.steps=1", "eval.samples=5", "optim.learning_rate=1e-2", "vote.extract.whole=true"];
    Cluster::fresh(&work.at("run"), 1, &set).finish(LIMIT);
    work.run("answer run --data questions.jsonl --samples 5 --to out.jsonl", 0);
    work.run("eval run --to eval.jsonl", 0);
    for (ours, its) in [("answer", "greedy_answer"), ("vote", "vote_answer")] {
        assert_eq!(work.column("out.jsonl", ours), work.column("eval.jsonl", its));
        assert_ne!(work.column("out.jsonl", ours), work.column("run/eval-before.jsonl", its));
    }
    let ask_output = work.command("ask run --image photos/a.png").arg("What is the sum of 0?").output().unwrap();
    assert_eq!(work.column("out.jsonl", "response")[0], String::from_utf8_lossy(&ask_output.stdout).trim());
}

#[test]
fn a_killed_answer_resumes_with_the_same_model_data_and_settings_only() {
    let work = AnswerFolder::new();
    work.questions(8);
    // Reads the answers of six groups, then waits for as long as `hold` exists.
    let reader = r#"while read -r line; do
        echo >> calls
        while [ -e hold ] && [ "$(wc -l < calls)" -gt 6 ]; do touch held; sleep 0.05; done
        case "$line" in
            *truncated*truncated*) echo '{"answers": [3, 5, null, 5]}' ;;
            *) echo '{"answers": [1]}' ;;
        esac
    done"#;
    fs::write(work.at("reader.sh"), reader).unwrap();
    fs::write(work.at("small.toml"), work.read("small.toml") + "[vote]\nextract_command = 'sh reader.sh'").unwrap();
    fs::write(work.at("hold"), "").unwrap();
    let line = format!("answer {SMALL} --data questions.jsonl --samples 4 --to out.jsonl");
    let running = Cluster::spawn(&work.at("held"), &mut work.command(&line));
    running.wait_for("six groups", LIMIT, |held| held.exists().then_some(()));
    work.refuses(&line, "another `quorum answer`");
    quorum_tests::kill(work.read("out.jsonl.work/run/lock").trim().parse().unwrap());
    running.kill();
    fs::remove_file(work.at("hold")).unwrap();
    assert!(!work.at("out.jsonl").exists());

    work.refuses(&format!("{line} --model assets/miniature-model"), "another model");
    work.refuses(&format!("{line} --set data.suffix=Why?"), "other settings: data.suffix");
    work.refuses("--resume out.jsonl.work/run", "not a training run");
    work.questions(7);
    work.refuses(&line, "other data");
    work.questions(8);
    assert!(work.run(&format!("{line} --workers 2"), 0)[1].contains("already answered"));
    fs::remove_file(work.at("calls")).unwrap();
    work.run(&line.replace("out.jsonl", "whole.jsonl"), 0);
    assert_eq!(work.read("calls").len(), 16, "a greedy and a sampled group for each question, and no more");
    assert_eq!(work.read("out.jsonl"), work.read("whole.jsonl"));
    assert_eq!(["vote", "agreement"].map(|name| work.column("out.jsonl", name)[7].take()), [json!("5"), json!(0.5)]);
}

#[test]
fn mistakes_are_named_and_no_file_is_lost() {
    let work = AnswerFolder::new();
    work.questions(1);
    let before = work.read("questions.jsonl");
    work.refuses(&format!("answer {SMALL} --data questions.jsonl --to photos/../questions.jsonl"), "is the input");
    fs::create_dir_all(work.at("mine.csv.work/notes")).unwrap();
    for (to, expected) in [
        ("questions.jsonl", "exists"),
        ("photos/out.csv", "inside the input"),
        ("out.txt", ".jsonl, .csv or .parquet"),
        ("mine.csv", "holds other files"),
    ] {
        work.refuses(&format!("answer {PHOTOS} --to {to}"), expected);
    }
    work.refuses("answer --model assets/model --data nothing.jsonl --to out.csv", "nothing.jsonl");
    assert!(work.read("questions.jsonl") == before);
    assert!(!work.at("out.csv.work").exists());
    work.refuses("ask Sum?", "give a model");
    work.refuses("ask --model assets/model", "give a question");
    work.refuses("ask --model assets/model what is this", "in quotes");
    work.refuses("ask --model assets/model --image photos/b.png Sum?", "--image photos/b.png");
}

#[test]
fn eval_probe_and_synthesize_need_no_learner() {
    let work = AnswerFolder::new();
    let synthesize =
        "synthesize --model assets/miniature-model --mode describe --ask Look. --limit 2 --to made.parquet";
    for (line, status, expected) in [
        ("eval", 0, "greedy"),
        ("probe --prompts 4 --set rollout.max_new_tokens=1", 3, "--short-answers"),
        (&format!("{synthesize} --set rollout.max_new_tokens=56"), 0, "in made.parquet"),
    ] {
        let output = work.run(&format!("{SMALL} {line}"), status).concat();
        assert!(output.contains(expected) && !output.contains("training row"), "{output}");
    }
}
