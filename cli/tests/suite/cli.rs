//! The executable: bad input ends with one line on stderr that names it, and status 1; nothing is left behind.

use crate::executable;

use executable::{coordinator, copy_model, repository};
use std::process::{Command, Output};

const PORTS: [&str; 4] = ["--set", "cluster.listen=127.0.0.1:0", "--set", "cluster.http=127.0.0.1:0"];

#[test]
fn bad_input_gets_one_line() {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("run");
    let run_dir = format!("run.dir={}", dir.display());
    let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = held.local_addr().unwrap().to_string();
    let in_use = format!("cluster.listen={taken}");
    let nowhere = tmp.path().join("nowhere").display().to_string();
    let cases: [(&[&str], &[&str]); 12] = [
        (&["--device", "cuda:0"], &["--device", "--workers"]),
        #[cfg(not(feature = "s3"))]
        (&["--set", "run.mirror=s3://bucket/run"], &["run.mirror", "--features s3"]),
        #[cfg(feature = "s3")]
        (&["--set", "run.mirror=s3://bu cket/run"], &["bu cket"]),
        (&["--set", "run.step=3"], &["`run.step`", "`run.steps`"]),
        (&["--set", "run.steps=many"], &["run.steps"]),
        (&["--preset", "digits", "--set", "model.path=/nonexistent/model"], &["model.path", "/nonexistent/model"]),
        (&["--model", "some/model"], &["data.train is not set", "some/model --data PATH"]),
        (&["--data", "a b.jsonl"], &["model.path is not set", "--model DIR --data '", "a b.jsonl' ("]),
        (&["--config", "/nonexistent/run.toml"], &["/nonexistent/run.toml"]),
        (&["--set", &in_use], &[taken.as_str(), "cluster.listen"]),
        (&["--set", "cluster.listen=0.0.0.0:0"], &["cluster.listen", "--insecure"]),
        (&["--resume", &nowhere], &["nowhere", "holds no run"]),
        (&["export", &nowhere, "--to", "x"], &["nowhere", "holds no run"]),
    ];
    for (args, expected) in cases {
        let mut all: Vec<&str> =
            if args[0] == "export" { Vec::new() } else { [&PORTS[..], &["--set", &run_dir]].concat() };
        all.extend(args);
        let out = coordinator(&all);
        let text = String::from_utf8(out.stderr).unwrap();
        assert_eq!(out.status.code(), Some(1), "{args:?}: {text}");
        assert_eq!(text.lines().count(), 1, "{args:?}: {text}");
        assert!(text.starts_with("error: "), "{args:?}: {text}");
        assert!(expected.iter().all(|w| text.contains(w)), "{args:?}: {text}");
        assert!(!dir.exists(), "{args:?} left a run directory behind");
    }
}

#[test]
fn a_device_that_the_children_do_not_have_is_refused_before_anything_begins() {
    use std::os::unix::fs::PermissionsExt;
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("run");
    let program = tmp.path().join("coordinator");
    std::fs::copy(env!("CARGO_BIN_EXE_coordinator"), &program).unwrap();
    // Stub executables that reject the device cuda:9.
    for name in ["rollout-worker", "learner"] {
        let script = "#!/bin/sh\ncase \"$*\" in *--check-device*cuda:9*) echo \"error: built without CUDA; build \
                      with: X\" >&2; exit 1;; esac\n";
        std::fs::write(tmp.path().join(name), script).unwrap();
        std::fs::set_permissions(tmp.path().join(name), PermissionsExt::from_mode(0o755)).unwrap();
    }
    let run = |devices: &str, more: &[&str]| {
        let run_dir = format!("run.dir={}", dir.display());
        let all = [&PORTS[..], &["--set", &run_dir, "--workers", "1", "--device", devices], more].concat();
        let out = Command::new(&program).args(all).env_remove("QUORUM_SET").output().unwrap();
        (out.status.code(), String::from_utf8(out.stderr).unwrap())
    };
    let (code, text) = run("cpu,cuda:9", &[]);
    assert_eq!((code, text.lines().count()), (Some(1), 1), "{text}");
    assert!(
        text.contains("--device cpu,cuda:9 is not for this rollout-worker: built without CUDA; build with: X"),
        "{text}"
    );
    assert!(!dir.exists(), "a run directory was left behind");
    let (code, text) = run("cpu", &["--preset", "digits", "--model", "/nonexistent/model"]);
    assert!(code == Some(1), "a good device is no obstacle: {text}");
    assert!(text.contains("/nonexistent/model"), "a good device is no obstacle: {text}");
}

#[test]
fn grade_adds_the_verdict_to_each_line() {
    // Uses the default configuration; the bundled recipe has a different notation.
    let tmp = tempfile::tempdir().unwrap();
    let pairs = tmp.path().join("pairs.jsonl");
    std::fs::write(&pairs, "{\"a\":\"60°\",\"b\":\"60\"}\n{\"a\":\"12\",\"b\":\"13\"}\n").unwrap();
    let out = coordinator(&["grade", "--pairs", pairs.to_str().unwrap()]);
    assert!(out.status.success());
    let text = String::from_utf8(out.stdout).unwrap();
    assert_eq!(
        text,
        "{\"a\":\"60°\",\"b\":\"60\",\"equivalent\":true}\n{\"a\":\"12\",\"b\":\"13\",\"equivalent\":false}\n"
    );
    std::fs::write(&pairs, "{\"a\":\"1\",\"b\":\"1\"}\nnonsense\n").unwrap();
    let out = coordinator(&["grade", "--pairs", pairs.to_str().unwrap()]);
    assert_eq!(out.status.code(), Some(1));
    assert!(String::from_utf8(out.stderr).unwrap().contains("line 2"));
}

#[test]
fn the_resolved_configuration_is_printed() {
    let out = coordinator(&["config", "--set", "run.steps=3"]);
    let text = String::from_utf8(out.stdout).unwrap();
    assert!(out.status.success(), "{text}");
    assert!(text.contains("steps = 3") && text.starts_with("# digest "), "{text}");
    assert!(text.contains("\n# Seed for data order"), "every key has its meaning: {text}");
    assert!(text.lines().filter(|l| l.starts_with("# ")).all(|l| l.chars().count() <= 80), "{text}");
    let out = coordinator(&["config", "--explain", "num_generations"]);
    let text = String::from_utf8(out.stdout).unwrap();
    assert!(out.status.success(), "{text}");
    assert!(text.contains("rollout.group_size (default 10)"), "{text}");
    let out = coordinator(&["config", "--explain", "rollout.groupsize"]);
    let text = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success(), "{text}");
    assert!(text.contains("rollout.group_size"), "{text}");
}

fn at_home(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_coordinator"))
        .args(args)
        .env_remove("QUORUM_SET")
        .current_dir(repository())
        .output()
        .unwrap()
}

#[test]
fn a_plan_tells_every_mistake_at_once() {
    let tmp = tempfile::tempdir().unwrap();
    let run = format!("run.dir={}", tmp.path().join("run").display());
    let sets = [
        run.as_str(),
        "run.stpes=3",
        "optim.learning_rate=fast",
        "objective.kind=guess",
        "rollout.top_p=3.0",
        "cluster.listen=0.0.0.0:0",
        "cluster.token_file=no/token",
        "model.path=./no/model",
        "data.train=no/train.parquet",
        "data.test=no/test.parquet",
    ];
    let mut args = vec!["plan"];
    sets.iter().for_each(|s| args.extend(["--set", s]));
    let out = at_home(&args);
    // Long messages wrap onto indented lines; join them.
    let text = String::from_utf8(out.stdout).unwrap().replace("\n         ", " ");
    assert_eq!(out.status.code(), Some(1), "{text}");
    let expected = [
        "`run.steps`?",
        "optim.learning_rate",
        "objective.kind",
        "rollout.top_p",
        "0.0.0.0:0",
        "no/token",
        "no/model",
        "no/train.parquet",
        "no/test.parquet",
    ];
    for word in expected {
        assert_eq!(
            text.lines().filter(|l| l.starts_with("  error: ") && l.contains(word)).count(),
            1,
            "{word}: {text}"
        );
    }
    // Errors come last, so that a long plan does not scroll them away, and are repeated in one line on stderr.
    let tail: Vec<&str> = text.lines().rev().take(10).collect();
    assert!(tail[..9].iter().all(|l| l.starts_with("  error: ")), "{text}");
    assert!(tail[9].starts_with("9 mistakes"), "{text}");
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(stderr.starts_with("error: a run cannot start, 9 mistakes: "), "{stderr}");
    assert_eq!(stderr.trim_end().lines().count(), 1, "{stderr}");
    assert!(!tmp.path().join("run").exists(), "plan wrote something");
}

#[test]
fn a_plan_needs_no_weights_and_starts_nothing() {
    let tmp = tempfile::tempdir().unwrap();
    let model = tmp.path().join("model");
    copy_model(&model);
    std::fs::remove_file(model.join("model.safetensors")).unwrap();
    let run = tmp.path().join("run");
    let path = format!("model.path={}", model.display());
    let run_dir = format!("run.dir={}", run.display());
    let sets = ["--preset", "digits-grpo", "--set", &path, "--set", &run_dir, "--set", "optim.gradient_batches=3"];
    let out = at_home(&[&["plan", "--workers", "2", "--json"][..], &sets[..]].concat());
    let plan: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    // The children's executables are built by other packages.
    let mistakes = plan["mistakes"].as_array().unwrap();
    assert!(mistakes.iter().all(|m| m.as_str().unwrap().contains("cargo build")), "{mistakes:?}");
    assert!(plan["notes"].to_string().contains("*.safetensors"), "{plan}");
    let prompts = &plan["prompts"];
    assert_eq!((&prompts["measured"], &prompts["image_tokens"]["max"]), (&8000.into(), &4.into()));
    assert_eq!(plan["batch"]["gradient_batches"], serde_json::json!([42, 43, 43]));
    assert_eq!(plan["memory"]["workers"], 2);
    let total = |p: &str| -> u64 {
        plan["memory"][p].as_object().unwrap().values().filter_map(serde_json::Value::as_u64).sum()
    };
    let sum = total("coordinator") + 2 * total("worker") + total("learner");
    assert_eq!(plan["memory"]["total"].as_u64(), Some(sum));
    assert!(!run.exists());
    // A plan also works from the shapes alone, and reports what is missing.
    std::fs::remove_file(model.join("tokenizer.json")).unwrap();
    let out = at_home(&[&["plan"][..], &sets[..]].concat());
    let text = String::from_utf8(out.stdout).unwrap();
    assert_eq!(out.status.code(), Some(0), "{text}");
    assert!(
        text.contains("neither tokenizer.json") && text.contains("tokens are assumed") && text.contains("this machine"),
        "{text}"
    );
}

#[test]
fn a_plan_finds_the_weights_that_a_run_would_refuse() {
    let tmp = tempfile::tempdir().unwrap();
    let model = tmp.path().join("model");
    copy_model(&model);
    let run = tmp.path().join("run");
    let path = format!("model.path={}", model.display());
    let run_dir = format!("run.dir={}", run.display());
    let plan = || {
        let out = at_home(&[
            "plan",
            "--preset",
            "digits",
            "--workers",
            "0",
            "--sample",
            "1",
            "--json",
            "--set",
            &path,
            "--set",
            &run_dir,
        ]);
        let plan: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
        (out.status.code(), plan["mistakes"].to_string())
    };
    assert_eq!(plan(), (Some(0), "[]".to_owned()));
    let weights = model.join("model.safetensors");
    let good = std::fs::read(&weights).unwrap();
    let mut nan = good.clone();
    let n = nan.len();
    nan[n - 4..].copy_from_slice(&[0xff; 4]);
    let pointer = b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 99\n".to_vec();
    for (bytes, word) in [(nan, "not finite"), (good[..n - 10].to_vec(), "truncated"), (pointer, "git lfs pull")] {
        std::fs::write(&weights, bytes).unwrap();
        let (code, mistakes) = plan();
        assert!(code == Some(1), "{word}: {mistakes}");
        assert!(mistakes.contains(word), "{word}: {mistakes}");
    }
}

#[test]
fn a_column_of_labels_is_asked_of_the_held_out_questions_alone() {
    let tmp = tempfile::tempdir().unwrap();
    let file = |name: &str, row: &str| {
        let path = tmp.path().join(name);
        std::fs::write(&path, format!("{row}\n")).unwrap();
        path.display().to_string()
    };
    let train = file("train.jsonl", r#"{"question": "What is 1 + 2?"}"#);
    let test = file("test.jsonl", r#"{"question": "What is 2 + 2?", "sum": "4"}"#);
    let model = repository().join("assets/model").display().to_string();
    let plan = |more: &[&str]| {
        let out = at_home(&[&["plan", "--model", &model, "--data", &train, "--test", &test][..], more].concat());
        (out.status.code(), String::from_utf8(out.stdout).unwrap())
    };
    let (code, text) = plan(&[]);
    assert!(code == Some(1), "{text}");
    assert!(text.contains("data.answer_column"), "{text}");
    let (code, text) = plan(&["--set", "data.answer_column=sum"]);
    assert_eq!(code, Some(0), "{text}");
    // A run also reports the errors of both data sets at once.
    let dir = format!("run.dir={}", tmp.path().join("run").display());
    let own = [
        "--model",
        &model,
        "--data",
        &train,
        "--test",
        &test,
        "--set",
        &dir,
        "--set",
        "data.question_column=ask",
        "--set",
        "data.answer_column=lable",
    ];
    let text = String::from_utf8(coordinator(&[&PORTS[..], &own].concat()).stderr).unwrap();
    assert_eq!(text.lines().count(), 2, "{text}");
    assert!(text.lines().all(|l| l.starts_with("error: --")), "{text}");
    assert!(text.contains("train.jsonl") && text.contains("for the question, no column `lable`"), "{text}");
}
