//! The bundled model and data outside a checkout, whatever happens to the cache that they are unpacked into.

use quorum_tests::{Cluster, coordinator, copy_model, repository, stdout};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);
const SHORT_RUN: &str = "--preset=digits-grpo --workers=1 --set=run.steps=1 --set=rollout.prompts_per_step=4 \
    --set=eval.questions=2 --set=cluster.listen=127.0.0.1:0 --set=cluster.http=127.0.0.1:0";

/// The coordinator of a user who works in `home`.
fn at(home: &Path, line: &str) -> Command {
    let mut command = coordinator(&line.split_whitespace().collect::<Vec<_>>());
    command.current_dir(home).env_remove("QUORUM_CACHE_DIR");
    command.env("XDG_CACHE_HOME", home.join("cache")).env("TMPDIR", home);
    command
}

fn path_of(config: &mut Command, key: &str) -> PathBuf {
    let config: Value = toml::from_str(&stdout(config)).expect("the configuration is TOML");
    config.pointer(key).and_then(Value::as_str).expect("a path").into()
}

#[test]
fn a_run_matches_the_checkouts_and_outlives_the_cache() {
    let scratch = tempfile::tempdir().unwrap();
    let home = scratch.path();
    let cache = scratch.path().join("cache");
    let train = |from: &Path, name: &str| {
        let mut command = at(home, SHORT_RUN);
        command.current_dir(from).arg(format!("--set=run.dir={}", home.join(name).display()));
        Cluster::spawn(&home.join(name), &mut command).finish(LIMIT)["weights_sha256"].as_str().unwrap().to_owned()
    };
    let digest = train(&repository(), "checkout");
    assert_eq!(train(home, "run"), digest);

    let weights = path_of(&mut at(home, "config"), "/model/path").join("model.safetensors");
    assert!(weights.starts_with(&cache), "{weights:?}");
    let mut bytes = fs::read(&weights).unwrap();
    bytes[100_000] ^= 1;
    fs::write(&weights, bytes).unwrap();
    assert!(stdout(&mut at(home, "export run --to model")).contains(&digest));

    fs::remove_dir_all(&cache).unwrap();
    assert!(stdout(&mut at(home, "eval run --workers=1 --set=eval.questions=2")).contains("greedy"));

    // Put a file at the directory's path: unlike permissions, that also stops root.
    fs::remove_dir_all(&cache).unwrap();
    fs::write(&cache, "").unwrap();
    stdout(&mut at(home, "extend run --steps=2"));
    let resumed = Cluster::spawn(&home.join("run"), &mut at(home, "--resume=run --workers=1")).finish(LIMIT);
    assert!(resumed["steps"].as_u64() > Some(1), "{resumed}");
}

#[test]
fn pages_are_rendered_into_the_configured_cache_if_the_home_is_unusable() {
    let scratch = tempfile::tempdir().unwrap();
    let home = scratch.path();
    fs::write(home.join("cache"), "").unwrap();
    let invoices = repository().join("tests/fixtures/31eb2b64/documents/invoices");
    let model = repository().join("assets/model");
    let mut answer = at(home, "answer --question=Which? --to=answers.jsonl --set=cache.dir=other");
    answer
        .args(["--set=data.max_pixels=3136", "--set=rollout.max_new_tokens=2", "--model"])
        .arg(model)
        .arg("--data")
        .arg(invoices);
    stdout(&mut answer);
    assert_eq!(fs::read_to_string(home.join("answers.jsonl")).unwrap().lines().count(), 3);
    assert!(home.join("other/pages").is_dir());
}

#[test]
fn every_file_of_the_model_and_every_data_set_is_bundled() {
    let home = tempfile::tempdir().unwrap();
    let cache = home.path().join("elsewhere");
    let model = path_of(at(home.path(), "config --preset=digits").env("QUORUM_CACHE_DIR", &cache), "/model/path");
    assert!(model.starts_with(cache), "{model:?}");
    for folder in ["model", "data"] {
        // digits.json records how the data was made.
        let files = fs::read_dir(repository().join("assets").join(folder)).unwrap().flatten();
        for file in files.filter(|file| file.file_name() != "digits.json") {
            let unpacked = model.with_file_name(folder).join(file.file_name());
            assert!(fs::read(&unpacked).ok() == fs::read(file.path()).ok(), "{unpacked:?}");
        }
    }
}

#[test]
fn a_local_path_wins_and_a_substitute_is_announced() {
    let scratch = tempfile::tempdir().unwrap();
    let home = scratch.path().canonicalize().unwrap();
    let stderr = |line| String::from_utf8(at(&home, line).output().unwrap().stderr).unwrap();
    assert_eq!(stderr("config"), "");
    assert!(stderr("config --model=assets/model").contains("assets/model is not in this folder"));
    assert_eq!(path_of(&mut at(&home, "config --model=my/assets/model"), "/model/path"), home.join("my/assets/model"));
    copy_model(&home.join("assets/model"));
    assert_eq!(path_of(&mut at(&home, "config --preset=digits"), "/model/path"), home.join("assets/model"));
}

#[test]
fn a_copy_with_foreign_files_is_not_used() {
    let home = tempfile::tempdir().unwrap();
    let model = || path_of(&mut at(home.path(), "config --preset=digits"), "/model/path");
    let foreign = model().join("chat_template.jinja");
    fs::write(&foreign, "").unwrap();
    assert!(model().join("config.json").exists());
    assert!(!model().join("chat_template.jinja").exists());

    let out = at(home.path(), SHORT_RUN).env("TMPDIR", foreign).output().unwrap();
    let stderr = String::from_utf8_lossy(&out.stderr);
    assert!(!out.status.success(), "{stderr}");
    assert!(stderr.contains("set cache.dir or TMPDIR"), "{stderr}");
}

#[test]
fn the_mm_upt_preset_needs_no_checkout_and_resumes_exactly_with_a_third_worker() {
    let scratch = tempfile::tempdir().unwrap();
    let home = scratch.path();
    let train = |name: &str| {
        let mut command = at(home, &SHORT_RUN.replace("digits-grpo --workers=1", "digits_mm_upt --workers=2"));
        command.args(["--set=run.steps=3", "--out"]).arg(home.join(name));
        command
    };
    let whole = Cluster::spawn(&home.join("whole"), train("whole").current_dir(repository())).finish(LIMIT);
    assert!(whole["groups_used"].as_f64() > Some(0.0), "{whole}");

    Cluster::kill_after(2, &home.join("run"), &mut train("run"), LIMIT);
    fs::remove_dir_all(home.join("cache")).unwrap();
    let resumed = Cluster::spawn(&home.join("run"), &mut at(home, "resume run --workers=3")).finish(LIMIT);
    assert_eq!(resumed["weights_sha256"], whole["weights_sha256"].as_str().unwrap());
}
