//! Fetches versions straight into the servers' directory, bypassing this worker's memory.
//! The learner's files are linked if they are accessible.

use super::copies::{Copies, WeightsCopy};
use super::files::{self, FileSink};
use crate::error::WorkerError;
use crate::relay::RelayCache;
use quorum_cluster::member::Session;
use quorum_cluster::weights::{Both, PolicyVersion, Shards, Stream, fetch_into};
use quorum_core::config::Precision;
use quorum_core::digest::weight_size;
use quorum_model::{Checkpoint, Partition};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{fs, io};
use tokio::time::Instant;

/// A fetched version and its files.
struct StoredVersion {
    weights: Weak<PolicyVersion>,
    copy: Arc<WeightsCopy>,
}

/// The files of the versions in use, for all servers of a worker.
pub(crate) struct VersionFiles {
    held: Mutex<Vec<StoredVersion>>,
    next_number: AtomicU64,
    model: Arc<Checkpoint>,
    header: Vec<u8>,
    bytes: u64,
    /// Whether the servers see the same file system as this worker, so that symbolic links work.
    shared_filesystem: bool,
    /// Owns the parent directory, so it is dropped last.
    copies: Arc<Copies>,
}

impl VersionFiles {
    pub fn new(model: Arc<Checkpoint>, parts: &Partition, copies: Arc<Copies>, shared_filesystem: bool) -> Self {
        let header = files::build_header(&parts.trainable, |_| parts.precision == Precision::Bf16);
        let bytes = (parts.trainable.total() * weight_size(parts.precision)) as u64;
        Self { held: Mutex::default(), next_number: AtomicU64::new(0), model, header, bytes, shared_filesystem, copies }
    }

    fn held(&self) -> MutexGuard<'_, Vec<StoredVersion>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The files of a version that `fetch` returned.
    pub(super) fn find(&self, weights: &Arc<PolicyVersion>) -> Option<Arc<WeightsCopy>> {
        let held = self.held();
        let stored = held.iter().find(|stored| stored.weights.as_ptr() == Arc::as_ptr(weights))?;
        Some(stored.copy.clone())
    }

    /// Fetches a version to disk; the result's `params` is empty.
    /// The files remain until the first fetch after the result is dropped.
    pub async fn fetch(
        &self,
        session: &Session,
        stream: Stream,
        cache: &RelayCache,
        timeout: Duration,
    ) -> Result<Arc<PolicyVersion>, WorkerError> {
        let start = Instant::now();
        let is_policy = matches!(stream, Stream::Whole(_));
        self.held().retain(|stored| stored.weights.strong_count() > 0);
        let name = format!("weights-{}", self.next_number.fetch_add(1, Ordering::Relaxed));
        let copy = self
            .copies
            .get_or_write(&name, |dir| files::create_model_dir(dir, &self.model))
            .map_err(|e| WorkerError::EngineDir(format!("{e:#}")))?;
        let dir = copy.dir();

        let fetch = || async {
            let mut sink = FileSink::new(dir, &self.header);
            let is_relayed = is_policy && cache.listens();
            let mut tee = cache.tee(!is_relayed);
            let link = |from: &Path| {
                self.link(from, dir).inspect_err(|error| tracing::debug!(%error, "weights are copied")).is_ok()
            };
            let fetched = fetch_into(session, stream, &mut Both(&mut sink, &mut tee), link).await?;
            Ok((fetched, sink, tee))
        };
        let (fetched, sink, tee) = session.retry("FetchWeights", timeout, fetch).await?;
        sink.finish()?;

        let shards =
            Shards::open(dir, self.bytes).map_err(|e| WorkerError::EngineDir(format!("{}: {e}", dir.display())))?;
        tee.finish_in_files(&fetched.weights, shards);
        if is_policy {
            fetched.report(session, start.elapsed().as_secs_f64()).await;
        }
        self.held().push(StoredVersion { weights: Arc::downgrade(&fetched.weights), copy });
        Ok(fetched.weights)
    }

    /// Links all files of `from` into `to`, or none.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        let link = |name| match fs::hard_link(from.join(name), to.join(name)) {
            Err(_) if self.shared_filesystem => std::os::unix::fs::symlink(from.join(name), to.join(name)),
            linked => linked,
        };
        let linked = names.iter().try_for_each(link).and_then(|()| Shards::open(to, self.bytes));
        if linked.is_err() {
            for name in &names {
                let _ = fs::remove_file(to.join(name));
            }
        }
        linked.map(drop)
    }
}
