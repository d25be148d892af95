//! Tests with an in-memory bucket: torn and damaged copies are skipped, and only the newest coordinator writes.

#![allow(clippy::unwrap_used)]

use super::manifest::name;
use super::store::Store;
use super::upload::Uploader;
use super::{Bucket, MirrorError, claim, restore};
use crate::ledger::{CheckpointRow, Ledger, Write};
use crate::rundir::journal::{read_lines, write_lines};
use crate::rundir::reviewed::{JOURNAL, UNDONE};
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use quorum_core::digest::sha256_hex;
use std::path::Path;
use std::sync::Arc;

struct Run {
    dir: tempfile::TempDir,
    ledger: Ledger,
    memory: Arc<InMemory>,
    store: Store,
}

fn location() -> Bucket {
    Bucket::parse("s3://bucket/some/run").unwrap()
}

async fn run() -> Run {
    let dir = tempfile::tempdir().unwrap();
    let (ledger, _) = Ledger::open(&dir.path().join("ledger.db")).unwrap();
    std::fs::write(dir.path().join("config.resolved.toml"), "[run]").unwrap();
    std::fs::write(dir.path().join("eval-before.jsonl"), "{}").unwrap();
    let memory = Arc::new(InMemory::new());
    let store = Store::new(memory.clone(), &location());
    Run { dir, ledger, memory, store }
}

impl Run {
    fn uploader(&self, epoch: u64) -> Uploader {
        let store = self.store.clone();
        let dir = self.dir.path().to_path_buf();
        Uploader { store, dir, run_id: "r".into(), epoch, keep: 2 }
    }

    /// Commits a step with a checkpoint.
    async fn step(&self, step: u64) -> CheckpointRow {
        let row_name = format!("step-{:06}", step + 1);
        let dir = self.dir.path().join("checkpoints").join(&row_name);
        std::fs::create_dir_all(&dir).unwrap();
        let content = format!("weights {step}").repeat(1000);
        std::fs::write(dir.join("model.safetensors"), &content).unwrap();
        let file = serde_json::json!({"sha256": sha256_hex(content.as_bytes()), "bytes": content.len()});
        let manifest = serde_json::json!({"files": {"model.safetensors": file}}).to_string();
        std::fs::write(dir.join("MANIFEST.json"), &manifest).unwrap();
        let row = CheckpointRow { name: row_name, steps: step + 1, manifest: sha256_hex(manifest.as_bytes()) };
        let commit = Write::Commit {
            step,
            version: step + 1,
            digest: "d".into(),
            metrics: "{}".into(),
            timings: "{}".into(),
            checkpoint: row.name.clone(),
            manifest: row.manifest.clone(),
        };
        self.ledger.commit(vec![commit]).await.unwrap();
        row
    }

    async fn restored(&self) -> Result<(u64, tempfile::TempDir), MirrorError> {
        let to = tempfile::tempdir().unwrap();
        restore::from(&self.store, to.path()).await.map(|steps| (steps, to))
    }
}

#[tokio::test]
async fn the_newest_complete_copy_comes_back_and_old_ones_go() {
    let run = run().await;
    claim::claim(&run.store, "r", 1).await.unwrap();
    assert!(run.restored().await.unwrap_err().to_string().contains("no complete copy"));
    for step in 0..4 {
        let row = run.step(step).await;
        run.uploader(1).copy(&row).await.unwrap();
    }
    let names = run.store.list("snapshots").await.unwrap();
    let manifests: Vec<&String> = names.iter().filter(|n| n.ends_with("1.json")).collect();
    assert_eq!(manifests, [&format!("{}.json", name(3, 1)), &format!("{}.json", name(4, 1))]);
    assert!(names.iter().all(|n| n.starts_with(&name(3, 1)) || n.starts_with(&name(4, 1))), "{names:?}");
    let (steps, to) = run.restored().await.unwrap();
    let read = |base: &Path, file: &str| std::fs::read(base.join(file)).unwrap();
    let file = "checkpoints/step-000004/model.safetensors";
    assert_eq!((steps, read(to.path(), file)), (4, read(run.dir.path(), file)));
    assert_eq!(read(to.path(), "eval-before.jsonl"), b"{}");
    let (_, history) = Ledger::open(&to.path().join("ledger.db")).unwrap();
    assert_eq!((history.committed(), history.epoch), (4, 2));
    let taken = restore::from(&run.store, to.path()).await.unwrap_err().to_string();
    assert!(taken.contains("empty --run-dir"), "{taken}");
}

#[tokio::test]
async fn a_review_comes_back_but_replaces_no_other() {
    let read = |dir: &Path, name: &str| read_lines::<String>(&dir.join(name), "a string").unwrap();
    let run = run().await;
    claim::claim(&run.store, "r", 1).await.unwrap();
    write_lines(&run.dir.path().join(JOURNAL), ["decided"]).unwrap();
    write_lines(&run.dir.path().join(UNDONE), ["undone"]).unwrap();
    run.uploader(1).copy(&run.step(0).await).await.unwrap();

    let (_, restored) = run.restored().await.unwrap();
    assert_eq!(read(restored.path(), JOURNAL), ["decided"]);
    assert_eq!(read(restored.path(), UNDONE), ["undone"]);

    let reviewed = tempfile::tempdir().unwrap();
    write_lines(&reviewed.path().join(JOURNAL), ["local"]).unwrap();
    assert_eq!(restore::from(&run.store, reviewed.path()).await.unwrap(), 1);
    assert_eq!(read(reviewed.path(), JOURNAL), ["local"]);
    assert!(!reviewed.path().join(UNDONE).exists());
}

#[tokio::test]
async fn torn_and_damaged_copies_are_passed_over() {
    let run = run().await;
    claim::claim(&run.store, "r", 1).await.unwrap();
    let first = run.step(0).await;
    run.uploader(1).copy(&first).await.unwrap();
    let second = run.step(1).await;
    run.uploader(1).copy(&second).await.unwrap();
    let key = |file: &str| object_store::path::Path::from(format!("some/run/{file}"));
    // One flipped file: the copy before it is used.
    let model = format!("{}/checkpoints/step-000002/model.safetensors", name(2, 1));
    run.memory.put(&key(&model), bytes::Bytes::from_static(b"other").into()).await.unwrap();
    assert_eq!(run.restored().await.unwrap().0, 1);
    // Without its manifest a copy is not even looked at.
    run.memory.delete(&key(&format!("{}.json", name(1, 1)))).await.unwrap();
    let nothing = run.restored().await.unwrap_err().to_string();
    assert!(nothing.contains("model.safetensors") && nothing.contains("no complete copy"), "{nothing}");
    assert!(nothing.contains("SHA-256") && !nothing.contains("AWS_"), "credentials are not the cause: {nothing}");
}

#[tokio::test]
async fn only_the_newest_coordinator_writes() {
    let run = run().await;
    claim::claim(&run.store, "r", 1).await.unwrap();
    let twin = claim::claim(&run.store, "r", 1).await.unwrap_err();
    assert!(matches!(twin, MirrorError::Fenced { own: 1, theirs: 1, .. }), "{twin}");
    let foreign = claim::claim(&run.store, "other", 2).await.unwrap_err();
    assert!(matches!(foreign, MirrorError::Foreign { .. }), "{foreign}");
    let row = run.step(0).await;
    run.uploader(1).copy(&row).await.unwrap();
    let (_, to) = run.restored().await.unwrap();
    let (_, history) = Ledger::open(&to.path().join("ledger.db")).unwrap();
    claim::claim(&run.store, "r", history.epoch).await.unwrap();
    let next = run.step(1).await;
    let late = run.uploader(1).copy(&next).await.unwrap_err();
    assert!(matches!(late, MirrorError::Fenced { own: 1, theirs: 2, .. }), "{late}");
    assert!(!run.store.list("snapshots").await.unwrap().iter().any(|n| n.starts_with(&name(2, 1))));
}

/// A mock S3 proxy that rejects every part, or hangs on it. Also returns each request's method, URL and body length.
async fn proxied(hangs: bool) -> (Store, tokio::sync::watch::Receiver<Vec<(String, u64)>>) {
    use axum::http::StatusCode;
    let (sender, seen) = tokio::sync::watch::channel(Vec::new());
    let answer = move |request: axum::extract::Request| async move {
        let line = format!("{} {}", request.method(), request.uri());
        let body = axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap_or_default();
        sender.send_modify(|seen| seen.push((line.clone(), body.len() as u64)));
        if line.contains("partNumber") && hangs {
            std::future::pending::<()>().await;
        }
        let status = if line.contains("partNumber") { StatusCode::FORBIDDEN } else { StatusCode::OK };
        (status, [("etag", "e")], "<Result><UploadId>u1</UploadId></Result>")
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    let builder = object_store::aws::AmazonS3Builder::new().with_access_key_id("a").with_secret_access_key("b");
    (Store::configured(builder.with_proxy_url(&url), Some(url), &location()).unwrap(), seen)
}

#[tokio::test]
async fn a_huge_file_fits_into_ten_thousand_parts_and_an_unfinished_upload_is_aborted() {
    const SIZE: u64 = 120_000_000_000;
    for hangs in [false, true] {
        let (store, mut seen) = proxied(hangs).await;
        let run = Run { store, ..run().await };
        let row = run.step(0).await;
        let sparse = run.dir.path().join("checkpoints").join(&row.name).join("optimizer.safetensors");
        std::fs::File::create(sparse).unwrap().set_len(SIZE).unwrap();
        let mirror = super::Mirror::with(run.uploader(1));
        let minute = std::time::Duration::from_secs(60);
        mirror.offer(&row);
        let large_part = seen.wait_for(|seen| seen.iter().any(|(_, bytes)| bytes * 10_000 >= SIZE));
        assert!(tokio::time::timeout(minute, large_part).await.is_ok());
        mirror.finish(minute * u32::from(!hangs)).await;
        // Only proxied requests have absolute URLs.
        let aborts = |line: &str| line.starts_with("DELETE http://") && line.ends_with("uploadId=u1");
        assert!(seen.borrow().iter().any(|(line, _)| aborts(line)), "{:?}", *seen.borrow());
    }
}
