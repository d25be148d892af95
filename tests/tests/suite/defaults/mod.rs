//! With default settings, a run stops before it does harm, and its export is the model that its outcome is about.

mod children;
mod choices;
mod exports;
mod harm;
mod inputs;
mod outcomes;
mod second_run;
mod sft;
mod stopping;

use quorum_tests::{coordinator, report, small};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

const LIMIT: std::time::Duration = std::time::Duration::from_secs(240);
const PORTS: &str = "--set cluster.listen=127.0.0.1:0 --set cluster.http=127.0.0.1:0";

/// A folder with the run `run`. In a command line, `@` stands for the folder.
struct Lab(tempfile::TempDir);

/// How a command ended. Its standard output and error have all white space as single spaces.
struct Ending {
    status: Option<i32>,
    said: String,
}

impl Ending {
    fn wait_for(command: &mut Command) -> Self {
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        Self { status: output.status.code(), said: Vec::from_iter(text.split_whitespace()).join(" ") }
    }

    #[track_caller]
    fn expect(self, status: i32, phrase: &str) -> String {
        assert!(self.status == Some(status) && self.said.contains(phrase), "{:?}: {}", self.status, self.said);
        self.said
    }
}

impl Lab {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn expand(&self, text: &str) -> String {
        text.replace('@', &format!("{}/", self.0.path().display()))
    }

    /// Starts or continues the run of this name.
    fn train_as(&self, name: &str, sets: &[&str]) -> Ending {
        let sets = Vec::from_iter(sets.iter().map(|set| self.expand(set)));
        Ending::wait_for(small(&self.at(name), 1, &Vec::from_iter(sets.iter().map(String::as_str))).arg("--continue"))
    }

    fn train(&self, sets: &[&str]) -> Ending {
        self.train_as("run", sets)
    }

    fn run(&self, line: &str) -> Ending {
        Ending::wait_for(&mut coordinator(&Vec::from_iter(self.expand(line).split_whitespace())))
    }

    fn report(&self) -> Value {
        report(&self.at("run"))
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    fn read_settings(&self, run: &str) -> quorum_core::RunConfig {
        quorum_core::config::from_toml(&self.read(&format!("{run}/config.resolved.toml")), run).unwrap()
    }

    /// One key of each line of JSON.
    fn read_column(&self, name: &str, key: &str) -> Vec<Value> {
        self.read(name).lines().map(|line| serde_json::from_str::<Value>(line).unwrap()[key].take()).collect()
    }

    /// Writes the first validation questions with their images, each with the keys that `add` gives, or not at all.
    fn write_questions(&self, name: &str, rows: usize, add: impl Fn(usize) -> Option<Value>) {
        let path = quorum_tests::repository().join("assets/data/validation.parquet");
        let data = quorum_data::Dataset::open(&path, &Default::default()).unwrap();
        let mut lines = String::new();
        for (row, record) in data.records().iter().enumerate().take(rows) {
            let Some(mut line) = add(row) else { continue };
            fs::write(self.at(&format!("{row}.png")), record.images[0].load().unwrap()).unwrap();
            line["image"] = format!("{row}.png").into();
            line["question"] = record.question.as_str().into();
            lines += &format!("{line}\n");
        }
        fs::write(self.at(name), lines).unwrap();
    }
}
