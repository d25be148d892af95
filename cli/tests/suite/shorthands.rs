//! `--short-answers`, `--question` and hub names on the command line. The hub is never contacted.

use quorum_core::answer::Notation;
use quorum_core::config::from_toml;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// The command's stdout and stderr when it runs in `dir`, which also holds its hub cache.
fn printed(dir: &Path, args: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_coordinator"));
    command.current_dir(dir).env_remove("QUORUM_SET").env("HF_HUB_OFFLINE", "1").env("HF_HUB_CACHE", dir);
    let output = command.args(args).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_flags_are_stronger_than_a_recipe_and_weaker_than_later_settings() {
    let config = |more: &[&str]| {
        let flags = ["--model=m", "--data=d", "--recipe=ttrl", "--short-answers", "--question=\"{x}\"?", "config"];
        from_toml(&printed(Path::new("."), &[&flags, more].concat()), "printed").unwrap()
    };
    let c = config(&[]);
    assert_eq!((&*c.data.template, &*c.data.suffix), ("\"{{x}}\"?", ""));
    assert_eq!((c.vote.notation, c.vote.extract.whole, c.eval_tokens()), (Notation::Text, true, 16));
    let c = config(&["--set=rollout.max_new_tokens=5", "--set=data.template=Why?"]);
    assert_eq!((c.rollout.max_new_tokens, &*c.data.template), (5, "Why?"));
    assert!(printed(Path::new("."), &["--question= ", "config"]).contains("the question is empty"));
}

#[test]
fn grade_and_vote_compare_short_answers() {
    let dir = tempfile::tempdir().unwrap();
    let line = json!({
        "a": "The tomatoes.", "b": "tomato",
        "text": "Aubergines.", "answer": ["eggplant", "aubergine"],
        "responses": ["Cookies.", "A cookie", "Cake"],
    });
    std::fs::write(dir.path().join("in.jsonl"), line.to_string()).unwrap();
    let result = |args: &[&str]| serde_json::from_str::<Value>(&printed(dir.path(), args)).unwrap();
    for input in ["--pairs=in.jsonl", "--responses=in.jsonl"] {
        assert_eq!(result(&["grade", input])["equivalent"], false);
        assert_eq!(result(&["grade", input, "--short-answers"])["equivalent"], true);
    }
    assert_eq!(result(&["vote", "--groups=in.jsonl", "--short-answers"])["vote"]["majority"], "cookie");
}

#[cfg(feature = "hub")]
#[test]
fn a_model_name_is_a_local_directory_or_else_a_hub_name() {
    let dir = tempfile::tempdir().unwrap();
    let assets = Path::new(env!("CARGO_MANIFEST_DIR")).join("../assets");
    let data = format!("--data={}", assets.join("data/validation.parquet").display());
    let plan = || printed(dir.path(), &["plan", "--json", "--model=owner/name", &data]);
    let missing = plan();
    assert!(missing.contains("no such local directory") && missing.contains("hub name"), "{missing}");

    let cached = dir.path().join("models--owner--name");
    let commit = "0".repeat(40);
    for part in ["refs", "snapshots"] {
        std::fs::create_dir_all(cached.join(part)).unwrap();
    }
    std::fs::write(cached.join("refs/main"), &commit).unwrap();
    std::os::unix::fs::symlink(assets.join("model"), cached.join("snapshots").join(commit)).unwrap();
    let found = plan();
    assert!(!found.contains("model.path:") && found.contains("parameters"), "{found}");

    std::fs::create_dir_all(dir.path().join("owner/name")).unwrap();
    let empty = plan();
    assert!(empty.contains("model.path:") && empty.contains("/owner/name"), "{empty}");
}
