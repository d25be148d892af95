//! The dashboard's API over real TCP, for a run that is not live.

use super::source::LISTENERS;
use super::{Source, local_names, router};
use quorum_core::vote::{VoteRule, vote};
use quorum_data::Dataset;
use quorum_store::ledger::{Ledger, Write};
use quorum_votes::inputs::{Model, RunInputs};
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Serves a dashboard for a ledger with one step of one group, whose data set is missing. Returns its address.
async fn page(dir: &Path) -> String {
    let path = dir.join("ledger.db");
    let (ledger, _) = Ledger::open(&path).unwrap();
    let record = vote(&["7", "7", "8"].map(|a| Some(a.to_owned())), &VoteRule::default());
    let group = Write::Group {
        step: 0,
        slot: 0,
        prompt: 3,
        version: 0,
        samples: 3,
        vote: serde_json::to_string(&record).unwrap(),
        rewards: "[1,1,0]".into(),
        worker: "w".into(),
        body: Vec::new(),
    };
    let step = Write::Commit {
        step: 0,
        version: 1,
        digest: "d".into(),
        metrics: "{}".into(),
        timings: "{}".into(),
        checkpoint: String::new(),
        manifest: String::new(),
    };
    ledger.commit(vec![group, step]).await.unwrap();
    let config = quorum_core::config::load(None, &["preset=digits-grpo".into()]).unwrap();
    let data = Dataset::absent(Path::new("/nonexistent/questions.parquet"));
    let inputs = Arc::new(RunInputs::new(config, String::new(), data, None, Model::default()));
    let source = Source::at_rest(&path, inputs, "run", dir, Value::Null, Some("gone".into()), Some("lost".into()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, local_names(router(source.into(), Vec::new()))).await });
    address
}

async fn send(address: &str, method: &str, path: &str, host: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("{method} {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

/// Sends a request and returns the status and body.
async fn ask(address: &str, method: &str, path: &str, host: &str) -> (u16, String) {
    let mut text = String::new();
    send(address, method, path, host).await.read_to_string(&mut text).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[tokio::test]
async fn what_cannot_be_answered_is_said_in_json_with_its_status() {
    let scratch = tempfile::tempdir().unwrap();
    let address = page(scratch.path()).await;
    let cases = [
        ("GET", "groups/x/0", 400, "x"),
        ("GET", "groups/-1/0", 400, "-1"),
        ("GET", "groups/1/1", 404, "slot 1 of step 1"),
        ("GET", "groups/0/0", 400, "counted from 1"),
        ("GET", "groups?step=0", 400, "counted from 1"),
        ("GET", "prompts/nine", 400, "nine"),
        ("GET", "images/00", 404, "no image 00"),
        ("GET", "groups?outcome=ties", 400, "`tie`"),
        ("GET", "groups?order=best", 400, "`agreement`"),
        ("GET", "groups?max_agreement=1.5", 400, "0 to 1"),
        ("GET", "groups?max_agreement=nan", 400, "0 to 1"),
        ("GET", "groups?limit=0", 400, "1 to 500"),
        ("GET", "groups?missing=perhaps", 400, "`true`"),
        ("GET", "groups?colour=red", 400, "`outcome`"),
        ("GET", "steps?from=-3", 400, "from"),
        ("GET", "steps?keys=reward_mean,rewards", 400, "\"rewards\"; there are agreement_by_field, agreement_mean, "),
        ("GET", "nothing", 404, "/api/v1/nothing"),
        ("POST", "run", 405, "GET"),
    ];
    for (method, path, status, word) in cases {
        let (found, body) = ask(&address, method, &format!("/api/v1/{path}"), "localhost").await;
        let error = serde_json::from_str::<Value>(&body).unwrap_or_else(|e| panic!("{path}: {e}: {body}"));
        let error = error["error"].as_str().unwrap();
        assert_eq!(found, status, "{path}: {found} {error}");
        assert!(error.contains(word), "{path}: {found} {error}");
    }
    let (status, body) =
        ask(&address, "GET", "/api/v1/groups?outcome=used&max_agreement=0.9&limit=1", "localhost").await;
    assert_eq!(status, 200, "{body}");
    assert!(body.contains("\"matching\":1"), "{body}");
    let (status, body) = ask(&address, "GET", "/api/v1/steps?keys=reward_mean,step", "localhost").await;
    assert_eq!(status, 200, "{body}");
    assert!(body.contains("\"count\":1"), "{body}");
    let (status, body) = ask(&address, "GET", "/api/v1/steps.csv", "localhost").await;
    assert_eq!((status, body.lines().count()), (200, 2), "{body}");
    // A text search covers the whole run: question, answers, id and row.
    for (text, matching) in [("8", 1), ("row%203", 1), ("9", 0)] {
        let (_, body) = ask(&address, "GET", &format!("/api/v1/groups?text={text}"), "localhost").await;
        let found: Value = serde_json::from_str(&body).unwrap();
        assert_eq!((&found["matching"], &found["whole"]), (&matching.into(), &true.into()), "{text}: {body}");
    }
    // Without its data set a group still has its vote, and a note on what is missing.
    let (status, body) = ask(&address, "GET", "/api/v1/groups/1/0", "localhost").await;
    let group: Value = serde_json::from_str(&body).unwrap();
    assert_eq!((status, group["majority"].as_str(), &group["question"]), (200, Some("7"), &Value::Null));
    assert!(group["note"].as_str().unwrap().contains("not found at /nonexistent/questions.parquet"), "{group}");
}

#[tokio::test]
async fn a_page_without_a_token_answers_to_local_names_alone() {
    let scratch = tempfile::tempdir().unwrap();
    let address = page(scratch.path()).await;
    for host in ["localhost:9000", "127.0.0.1", "[::1]:7071"] {
        let (status, run) = ask(&address, "GET", "/api/v1/run", host).await;
        assert_eq!(status, 200, "{host}: {run}");
        assert!(run.contains("\"halted\":\"lost\""), "{host}: {run}");
    }
    let (status, text) = ask(&address, "GET", "/api/v1/run", "evil.example:7071").await;
    assert_eq!(status, 403, "{status} {text}");
    assert!(text.contains("evil.example") && text.contains("ssh -L"), "{status} {text}");
}

#[tokio::test]
async fn a_quiet_run_sends_nothing_and_one_listener_too_many_is_told_so() {
    let scratch = tempfile::tempdir().unwrap();
    let address = page(scratch.path()).await;
    let mut seats = Vec::new();
    for _ in 0..LISTENERS {
        let mut stream = send(&address, "GET", "/api/v1/events", "localhost").await;
        let mut head = [0u8; 12];
        stream.read_exact(&mut head).await.unwrap();
        assert_eq!(&head, b"HTTP/1.1 200");
        seats.push(stream);
    }
    let (status, text) = ask(&address, "GET", "/api/v1/events", "localhost").await;
    assert_eq!(status, 503, "{status} {text}");
    assert!(text.contains("64 listeners"), "{status} {text}");
    let mut heard = Vec::new();
    let listening = seats[0].read_to_end(&mut heard);
    assert!(tokio::time::timeout(Duration::from_millis(2500), listening).await.is_err(), "the stream stays open");
    assert_eq!(String::from_utf8_lossy(&heard).matches("event: run").count(), 1);
    // Disconnecting frees capacity for a new client.
    drop(seats);
    for _ in 0..100 {
        let mut stream = send(&address, "GET", "/api/v1/events", "localhost").await;
        let mut head = [0u8; 12];
        stream.read_exact(&mut head).await.unwrap();
        if &head == b"HTTP/1.1 200" {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("no seat was given back");
}
