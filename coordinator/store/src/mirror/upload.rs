//! The task that uploads: the newest checkpoint only, one at a time.

use super::manifest::{Entry, FORMAT, Manifest, name};
use super::store::Store;
use super::{Bucket, LONGEST_COPY, MirrorError, claim};
use crate::ledger::{CheckpointRow, Ledger, recover};
use crate::rundir::RunDir;
use crate::rundir::reviewed::{JOURNAL, UNDONE};
use crate::settings::LOADER;
use quorum_core::metric;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Timeout for aborting an abandoned upload.
const ABORT: Duration = Duration::from_secs(5);
/// Where an upload is prepared, in the run directory.
const STAGE: &str = ".mirror";

#[derive(Debug, Clone, Default)]
struct Wish {
    newest: Option<CheckpointRow>,
    closing: bool,
    /// The shutdown timeout has expired, so all uploads must stop.
    abandoned: bool,
}

#[derive(Debug, Clone, Default)]
struct News {
    fenced: Option<String>,
    ended: bool,
}

/// Handle to the task; cheap to clone.
#[derive(Debug, Clone)]
pub struct Mirror {
    wish: watch::Sender<Wish>,
    news: watch::Receiver<News>,
}

impl Mirror {
    /// Claims the location for this epoch and starts the upload task, which retains the newest `keep` copies (at least
    /// 2).
    ///
    /// # Errors
    /// The bucket cannot be used, belongs to another run, or a newer coordinator writes there.
    pub async fn start(
        location: Bucket,
        dir: &RunDir,
        run_id: &str,
        epoch: u64,
        keep: u32,
    ) -> Result<Self, MirrorError> {
        let store = Store::open(&location)?;
        claim::claim(&store, run_id, epoch).await?;
        let uploader = Uploader {
            store,
            dir: dir.path().to_path_buf(),
            run_id: run_id.to_owned(),
            epoch,
            keep: keep.max(2) as usize,
        };
        Ok(Self::with(uploader))
    }

    pub(super) fn with(uploader: Uploader) -> Self {
        let (wish, wishes) = watch::channel(Wish::default());
        let (news_tx, news) = watch::channel(News::default());
        tokio::spawn(uploader.run(wishes, news_tx));
        Self { wish, news }
    }

    /// Requests a copy of the run at this checkpoint, replacing any request that has not started.
    pub fn offer(&self, checkpoint: &CheckpointRow) {
        self.wish.send_modify(|w| w.newest = Some(checkpoint.clone()));
    }

    /// Waits until a newer coordinator takes over, and returns a message for the user. Never resolves otherwise.
    pub async fn fenced(&self) -> String {
        let mut news = self.news.clone();
        let reason = news.wait_for(|n| n.fenced.is_some()).await.ok().and_then(|n| n.fenced.clone());
        match reason {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }

    /// Waits up to `timeout` for the pending upload, then aborts it.
    pub async fn finish(&self, timeout: Duration) {
        self.wish.send_modify(|w| w.closing = true);
        let mut news = self.news.clone();
        if tokio::time::timeout(timeout, news.wait_for(|n| n.ended)).await.is_err() {
            tracing::warn!("the last upload to run.mirror did not end within {} s", timeout.as_secs());
            self.wish.send_modify(|w| w.abandoned = true);
            let _ = tokio::time::timeout(ABORT, news.wait_for(|n| n.ended)).await;
        }
    }
}

pub(super) struct Uploader {
    pub(super) store: Store,
    pub(super) dir: PathBuf,
    pub(super) run_id: String,
    pub(super) epoch: u64,
    pub(super) keep: usize,
}

impl Uploader {
    async fn run(self, mut wishes: watch::Receiver<Wish>, news_tx: watch::Sender<News>) {
        let mut done: Option<CheckpointRow> = None;
        loop {
            let wish = wishes.borrow_and_update().clone();
            match wish.newest.filter(|newest| !wish.abandoned && done.as_ref() != Some(newest)) {
                Some(newest) => {
                    match self.one(&newest, wishes.clone()).await {
                        Err(error @ MirrorError::Fenced { .. }) => {
                            news_tx.send_modify(|n| (n.fenced, n.ended) = (Some(error.to_string()), true));
                            return;
                        }
                        Err(error) => {
                            metric::CHECKPOINT_FAILURES.with(["mirror"]).increment(1);
                            tracing::warn!(
                                "run.mirror: {} was not copied: {error}; the run continues, the next checkpoint tries \
                                 again",
                                newest.name
                            );
                        }
                        Ok(()) => {}
                    }
                    done = Some(newest);
                }
                None if wish.closing => break,
                None => {
                    if wishes.changed().await.is_err() {
                        break;
                    }
                }
            }
        }
        news_tx.send_modify(|n| n.ended = true);
    }

    /// One copy, under its deadline.
    async fn one(&self, row: &CheckpointRow, mut wishes: watch::Receiver<Wish>) -> Result<(), MirrorError> {
        let began = Instant::now();
        let copied = tokio::select! {
            copied = self.copy(row) => copied,
            _ = tokio::time::timeout(LONGEST_COPY, wishes.wait_for(|wish| wish.abandoned)) => {
                Err(self.local(&format!("the upload was given up after {} s", began.elapsed().as_secs())))
            }
        };
        self.store.abort().await;
        let _ = tokio::fs::remove_dir_all(self.dir.join(STAGE)).await;
        copied?;
        metric::CHECKPOINT_DURATION_SECONDS.with(["mirror"]).record(began.elapsed().as_secs_f64());
        tracing::info!(checkpoint = row.name, place = %self.store.location, seconds = began.elapsed().as_secs_f64(), "copied");
        Ok(())
    }

    pub(super) async fn copy(&self, row: &CheckpointRow) -> Result<(), MirrorError> {
        claim::check(&self.store, self.epoch).await?;
        let dir = self.dir.clone();
        let row_owned = row.clone();
        let staged = tokio::task::spawn_blocking(move || stage(&dir, &row_owned)).await;
        let staged = staged.map_err(|e| self.local(&e.to_string()))?.map_err(|e| self.local(&e))?;
        let folder = name(row.steps, self.epoch);
        let mut files = Vec::new();
        for (path, file) in staged {
            let (bytes, sha256) = self.store.upload(&format!("{folder}/{path}"), &file).await?;
            files.push(Entry { path, bytes, sha256 });
        }
        let manifest = Manifest {
            format: FORMAT,
            run_id: self.run_id.clone(),
            epoch: self.epoch,
            steps: row.steps,
            checkpoint: row.name.clone(),
            files,
        };
        let text = serde_json::to_vec_pretty(&manifest).map_err(|e| self.local(&e.to_string()))?;
        claim::check(&self.store, self.epoch).await?;
        let file = format!("{folder}.json");
        if !self.store.create(&file, &text).await? && self.store.read(&file).await? != text {
            return Err(MirrorError::Fenced {
                place: self.store.location.clone(),
                own: self.epoch,
                theirs: self.epoch,
            });
        }
        self.prune().await
    }

    fn local(&self, reason: &str) -> MirrorError {
        MirrorError::Local { path: self.dir.display().to_string(), reason: reason.to_owned() }
    }

    /// Removes all copies, complete or not, that are older than the newest `keep` complete ones. Manifests go first.
    pub(super) async fn prune(&self) -> Result<(), MirrorError> {
        let names = self.store.list("snapshots").await?;
        let manifests: Vec<&String> =
            names.iter().filter(|n| n.ends_with(".json") && n.matches('/').count() == 1).collect();
        let Some(oldest) = manifests.iter().rev().nth(self.keep - 1) else { return Ok(()) };
        let bound = oldest.trim_end_matches(".json");
        let folder = |n: &str| n.trim_end_matches(".json").splitn(3, '/').take(2).collect::<Vec<_>>().join("/");
        let (mut first, rest): (Vec<&String>, Vec<&String>) =
            names.iter().filter(|n| folder(n).as_str() < bound).partition(|n| manifests.contains(n));
        first.extend(rest);
        for name in first {
            self.store.remove(name).await?;
        }
        Ok(())
    }
}

/// The checkpoint that the run would advise instead of its `newest`, if it may be drifting.
fn find_checkpoint_before_drift(dir: &Path, newest: &CheckpointRow) -> Option<CheckpointRow> {
    let history = Ledger::inspect(&dir.join(crate::rundir::LEDGER)).ok()?;
    let config = LOADER.parse_resolved(history.meta.get("config")?, "the ledger").ok()?;
    if !config.learns_from_itself() {
        return None;
    }
    let recovery = recover(&history, None).ok()?;
    let drift = crate::rundir::late_checks::assess_drift(dir, &config, &recovery, recovery.points.len())?;
    let good = recovery.checkpoints.into_iter().find(|checkpoint| checkpoint.steps == drift.good_step)?;
    (good != *newest && drift.has_begun()).then_some(good)
}

/// Stages a copy's files so that pruning and writes cannot affect them.
/// Returns (path in the run directory, staged file).
fn stage(dir: &Path, row: &CheckpointRow) -> Result<Vec<(String, PathBuf)>, String> {
    let stage = dir.join(STAGE);
    let describe = |path: &Path, e: std::io::Error| format!("{}: {e}", path.display());
    if stage.exists() {
        std::fs::remove_dir_all(&stage).map_err(|e| describe(&stage, e))?;
    }
    std::fs::create_dir_all(&stage).map_err(|e| describe(&stage, e))?;
    let mut files = Vec::new();
    let mut keep = |relative: String, source: &Path| -> Result<(), String> {
        let to = stage.join(relative.replace('/', "~"));
        std::fs::hard_link(source, &to)
            .or_else(|_| std::fs::copy(source, &to).map(drop))
            .map_err(|e| describe(source, e))?;
        files.push((relative, to));
        Ok(())
    };
    for checkpoint in std::iter::once(row.clone()).chain(find_checkpoint_before_drift(dir, row)) {
        let from = dir.join("checkpoints").join(&checkpoint.name);
        for entry in std::fs::read_dir(&from).map_err(|e| describe(&from, e))?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            keep(format!("checkpoints/{}/{name}", checkpoint.name), &entry.path())?;
        }
    }
    // Run files are replaced, never modified in place, so a hard link preserves their content.
    for entry in std::fs::read_dir(dir).map_err(|e| describe(dir, e))?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name == "config.resolved.toml" || (name.starts_with("eval-") && name.ends_with(".jsonl")) {
            keep(name, &entry.path())?;
        }
    }
    // An undo writes these in the opposite order, so one that happens meanwhile is never missing from both.
    for name in [JOURNAL, UNDONE] {
        let path = dir.join(name);
        if path.is_file() {
            keep(name.to_owned(), &path)?;
        }
    }
    let ledger = stage.join(crate::rundir::LEDGER);
    Ledger::copy(&dir.join(crate::rundir::LEDGER), &ledger).map_err(|e| e.to_string())?;
    let named = Ledger::inspect(&ledger).map_err(|e| e.to_string())?.checkpoints();
    if !named.iter().take(2).any(|c| c == row) {
        return Err(format!("{} is no longer one of the two newest checkpoints", row.name));
    }
    files.push((crate::rundir::LEDGER.into(), ledger));
    Ok(files)
}
