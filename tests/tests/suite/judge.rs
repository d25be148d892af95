//! `quorum eval --judge-url` against a scripted OpenAI-compatible server.

use quorum_tests::chat::{message, serve};
use quorum_tests::coordinator;
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};

/// Serves `reply(prompt)` to who has the key, and is too busy for the fourth call; its address.
fn judge(reply: fn(&str) -> &'static str) -> String {
    serve(move |n, request| {
        assert_eq!(request["temperature"], 0);
        (if n == 3 { 429 } else { 200 }, message(reply(request["messages"][0]["content"].as_str().unwrap()).into()))
    })
}

struct EvalOutput {
    ok: bool,
    /// The JSON result.
    seen: Value,
    stderr: String,
}

fn eval(dir: &Path, url: &str, key: &str, more: &[&str]) -> EvalOutput {
    let lines: String =
        (0..10).map(|i| format!("{{\"question\": \"Which is {i}?\", \"answer\": \"label {i}\"}}\n")).collect();
    std::fs::write(dir.join("test.jsonl"), lines).unwrap();
    let mut command = coordinator(&[
        "--config",
        "tests/configs/small.toml",
        "--set",
        "eval.questions=10",
        "eval",
        "--json",
        "--judge-model",
        "wise",
        "--judge-url",
        url,
    ]);
    command
        .arg("--test")
        .arg(dir.join("test.jsonl"))
        .args(more)
        .env("QUORUM_JUDGE_KEY", key)
        // The judge is on loopback, so this proxy, which refuses connections, must not be used.
        .env("http_proxy", "http://127.0.0.1:1")
        .env_remove("NO_PROXY")
        .env_remove("no_proxy");
    let out = command.output().unwrap();
    EvalOutput {
        ok: out.status.success(),
        seen: serde_json::from_slice(&out.stdout).unwrap_or_default(),
        stderr: String::from_utf8_lossy(&out.stderr).into(),
    }
}

fn likes_one(prompt: &str) -> &'static str {
    if prompt.contains("Which is 9?") {
        "Hard to say"
    } else if prompt.contains("are five") || prompt.contains("Which is 2?\n\nReference answer:\nlabel 2\n") {
        "Yes."
    } else {
        "No"
    }
}

#[test]
fn the_judge_adds_a_figure_and_its_failure_loses_none() {
    let dir = tempfile::tempdir().unwrap();
    let [unjudged, judged] = ["a.jsonl", "b.jsonl"].map(|name| dir.path().join(name).display().to_string());
    let rambles = judge(|prompt| if prompt.contains("Which is") { "Perhaps" } else { likes_one(prompt) });
    let EvalOutput { ok, seen, stderr } = eval(dir.path(), &rambles, "secret", &["--to", &unjudged]);
    assert!(!ok, "{stderr}");
    assert!(stderr.contains("10 of 10") && stderr.contains("Perhaps"), "{stderr}");
    assert!(seen["all"]["figures"]["greedy"]["mean"] == 0.0, "{seen}");
    assert!(seen["all"]["figures"]["judged"].is_null(), "{seen}");

    let EvalOutput { ok, seen, stderr } =
        eval(dir.path(), &judge(likes_one), "secret", &["--to", &judged, "--against", &unjudged]);
    assert!(ok, "{seen} {stderr}");
    assert!(seen["all"]["figures"]["judged"]["mean"] == 0.1, "{seen} {stderr}");
    assert!(stderr.contains("1 of 10"), "{seen} {stderr}");
    assert!(seen["change"]["figures"]["judged"].is_null(), "{seen}");
    assert!(seen["change"]["n"] == 10, "{seen}");
    for line in std::fs::read_to_string(judged).unwrap().lines().filter(|line| !line.contains("\"row\":9")) {
        let line: Value = serde_json::from_str(line).unwrap();
        assert!(line["judged"] == (line["row"] == 2), "{line}");
        assert!(line["greedy_tail"].is_string(), "{line}");
    }
}

#[test]
fn a_judge_of_no_use_is_refused_before_anything_is_sampled() {
    let dir = tempfile::tempdir().unwrap();
    for (url, key, word) in [
        (judge(|_| "Yes"), "secret", "take a larger model"),
        (judge(likes_one), "guess", "QUORUM_JUDGE_KEY"),
        ("https://127.0.0.1:1/v1".into(), "secret", "does not answer"),
        ("localhost:8000".into(), "secret", "http://HOST"),
    ] {
        let EvalOutput { ok, seen, stderr } = eval(dir.path(), &url, key, &[]);
        assert!(!ok, "{word}: {stderr}");
        assert!(seen.is_null(), "{word}: {stderr}");
        assert!(stderr.contains(word), "{word}: {stderr}");
    }
}

#[test]
fn a_rate_limited_reasoning_model_that_answers_in_parts_judges() {
    let mut open = None;
    let url = serve(move |_, request| {
        if Instant::now() < *open.get_or_insert_with(|| Instant::now() + Duration::from_secs(2)) {
            return (429, Value::Null);
        }
        if request.get("temperature").is_some() {
            return (400, json!({"error": {"param": "temperature", "code": "unsupported_value"}}));
        }
        let judgement = likes_one(request["messages"][0]["content"].as_str().unwrap());
        (200, message(json!([{"type": "reasoning", "text": "No. Or is it"}, {"type": "text", "text": judgement}])))
    });
    let EvalOutput { ok, seen, stderr } = eval(tempfile::tempdir().unwrap().path(), &url, "secret", &[]);
    assert!(ok, "{seen} {stderr}");
    assert!(seen["all"]["figures"]["judged"]["mean"] == 0.1, "{seen} {stderr}");
    assert!(stderr.contains("temperature 0"), "{seen} {stderr}");
}

#[test]
fn the_key_does_not_travel_unencrypted() {
    let scratch = tempfile::tempdir().unwrap();
    // Only the scripted server could get a request, as the proxy for that name.
    let proxy = serve(|_, _| panic!("nothing may be sent"));
    let mut command = coordinator(&["eval", "--config=tests/configs/small.toml", "--judge-model=wise"]);
    command.arg("--judge-url=http://judge.invalid/v1").env("QUORUM_JUDGE_KEY", "key").env("TMPDIR", scratch.path());
    let output = command.env("http_proxy", &proxy).env("HTTP_PROXY", &proxy).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains("would travel unencrypted"), "{stderr}");
}
