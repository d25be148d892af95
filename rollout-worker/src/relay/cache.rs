//! The relay's cache: at most the newest versions, their deltas and the frozen weights of one session.

use super::stream::{CachedStream, IN_MEMORY};
use bytes::Bytes;
use quorum_cluster::member::Session;
use quorum_cluster::weights::{ContentError, PolicyVersion, Shards, Sink, Stream};
use quorum_core::config::Precision;
use quorum_core::footprint::{LARGE_VERSION, VERSIONS};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// Maximum cached streams: two versions, their deltas and the frozen weights.
const MAX_STREAMS: usize = 5;

#[derive(Default)]
struct CacheState {
    run_id: String,
    fanout: usize,
    timeout: Duration,
    precision: Precision,
    /// Versions behind the newest that are still sampled from.
    lag: u64,
    streams: BTreeMap<Stream, Arc<CachedStream>>,
}

impl CacheState {
    /// Adds a stream, and evicts those that are too old or too many. The frozen weights are never evicted.
    fn insert(&mut self, cached: &Arc<CachedStream>) {
        if cached.stream != Stream::Frozen {
            self.evict_outdated(cached);
        }
        if let Some(replaced) = self.streams.insert(cached.stream, cached.clone()) {
            replaced.fail();
        }
        while self.streams.len() > MAX_STREAMS
            && let Some(oldest) = self.oldest_version()
        {
            self.streams.remove(&oldest);
        }
    }

    fn evict_outdated(&mut self, new: &CachedStream) {
        // A cached version keeps its weights alive. If they are large, only one fits, as in the worker's own store.
        let versions = if new.total > LARGE_VERSION as u64 { 1 } else { VERSIONS as u64 };
        let retained = versions + self.lag;
        let is_recent = |stream: Stream| version_or_max(stream).saturating_add(retained) > version_or_max(new.stream);
        self.streams.retain(|&stream, _| stream == Stream::Frozen || is_recent(stream));
    }

    fn oldest_version(&self) -> Option<Stream> {
        let versions = self.streams.keys().copied().filter(|&stream| stream != Stream::Frozen);
        versions.min_by_key(|&stream| version_or_max(stream))
    }
}

/// The streams available for relaying. Cheap to clone.
#[derive(Clone, Default)]
pub struct RelayCache {
    /// Directory for buffering large streams while they arrive.
    dir: Option<PathBuf>,
    /// Whether the relay listens. If not, nothing is cached.
    listening: bool,
    state: Arc<Mutex<CacheState>>,
    changed: Arc<watch::Sender<()>>,
}

impl RelayCache {
    /// Creates the cache of a listening relay. Large streams are buffered in `dir`, if given, while they arrive.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir, listening: true, ..Self::default() }
    }

    fn state(&self) -> MutexGuard<'_, CacheState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a new session and discards the previous session's streams.
    pub fn serve(&self, session: &Session) {
        let fresh = CacheState {
            run_id: session.reply.run_id.clone(),
            fanout: session.config.cluster.relay_fanout as usize,
            timeout: session.relay_timeout(),
            precision: session.config.train.precision,
            lag: session.config.rollout.max_lag.into(),
            streams: BTreeMap::new(),
        };
        let old = std::mem::replace(&mut *self.state(), fresh);
        for cached in old.streams.values() {
            cached.fail();
        }
    }

    pub fn run_id(&self) -> String {
        self.state().run_id.clone()
    }

    /// Whether the relay listens.
    pub fn listens(&self) -> bool {
        self.listening
    }

    /// Streams that are served at once.
    pub fn fanout(&self) -> usize {
        self.state().fanout
    }

    /// How long a downstream worker waits for data or a keepalive.
    pub fn timeout(&self) -> Duration {
        self.state().timeout
    }

    pub fn get(&self, stream: Stream) -> Option<Arc<CachedStream>> {
        self.state().streams.get(&stream).cloned()
    }

    /// Returns a receiver that is notified when a stream is added.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Whether a stream of `total` bytes can be relayed.
    /// Size never rules out a version, which can be served from its weights.
    pub fn keeps(&self, stream: Stream, total: u64) -> bool {
        let can_buffer = total <= IN_MEMORY || self.dir.is_some();
        self.listening && self.state().fanout > 0 && (can_buffer || stream != Stream::Frozen)
    }

    fn put(&self, cached: CachedStream) -> Arc<CachedStream> {
        let cached = Arc::new(cached);
        self.state().insert(&cached);
        self.changed.send_replace(());
        cached
    }

    /// Makes these weights available to other workers, if relaying is enabled.
    pub fn hold(&self, weights: &Arc<PolicyVersion>) {
        let precision = self.state().precision;
        let cached = CachedStream::from_weights(weights.clone(), precision);
        if self.keeps(cached.stream, cached.total) {
            self.put(cached);
        }
    }

    /// Returns a sink that caches a transfer for other workers.
    pub fn tee(&self, passive: bool) -> Tee {
        Tee { cache: self.clone(), passive, cached: None }
    }
}

fn version_or_max(stream: Stream) -> u64 {
    stream.version().unwrap_or(u64::MAX)
}

/// A sink that caches a stream. If it is dropped before the transfer finishes, its readers must switch to another
/// source.
pub struct Tee {
    cache: RelayCache,
    passive: bool,
    cached: Option<Arc<CachedStream>>,
}

impl Tee {
    /// Finishes with a full version stored in `shards`, whether or not it was streamed through this sink.
    pub(crate) fn finish_in_files(mut self, weights: &PolicyVersion, shards: Shards) {
        if self.cached.is_none() {
            // On failure, other workers fall back to the coordinator.
            let _ = self.begin(Stream::Whole(weights.version), shards.total(), &weights.digest);
        }
        if let Some(cached) = self.cached.take() {
            cached.complete_in_files(shards);
        }
    }

    /// Marks the transfer as complete and verified.
    /// `weights` is the resulting version, or `None` for the frozen weights.
    pub fn finish(mut self, weights: Option<&Arc<PolicyVersion>>) {
        let Some(cached) = self.cached.take() else { return };
        let precision = self.cache.state().precision;
        match (cached.stream, weights) {
            (Stream::Whole(_), Some(weights)) => cached.complete(Some((weights.clone(), precision))),
            (Stream::Delta(..), Some(weights)) => {
                cached.complete(None);
                self.cache.put(CachedStream::from_weights(weights.clone(), precision));
            }
            _ => cached.complete(None),
        }
    }
}

impl Sink for Tee {
    fn begin(&mut self, stream: Stream, total: u64, digest: &str) -> Result<(), ContentError> {
        if let Some(old) = self.cached.take() {
            old.fail();
        }
        if self.passive || !self.cache.keeps(stream, total) {
            return Ok(());
        }
        match CachedStream::begin(stream, total, digest, self.cache.dir.as_deref()) {
            Ok(cached) => self.cached = Some(self.cache.put(cached)),
            Err(error) => tracing::warn!(%error, dir = ?self.cache.dir, "nothing is handed on: no file for it"),
        }
        Ok(())
    }

    fn add(&mut self, part: &Bytes) -> Result<(), ContentError> {
        if let Some(cached) = &self.cached {
            cached.add(part);
        }
        Ok(())
    }

    fn passive(&self) -> bool {
        self.passive
    }
}

impl Drop for Tee {
    fn drop(&mut self) {
        if let Some(cached) = &self.cached {
            cached.fail();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_that_came_as_a_difference_is_handed_on_whole_too() {
        let cache = RelayCache::new(None);
        cache.state().fanout = 1;
        assert!(cache.keeps(Stream::Frozen, IN_MEMORY));
        assert!(!cache.keeps(Stream::Frozen, IN_MEMORY + 1));
        let mut tee = cache.tee(false);
        tee.begin(Stream::Delta(2, 3), 1, "difference").unwrap();
        tee.add(&Bytes::from_static(b"x")).unwrap();
        tee.finish(Some(&Arc::new(PolicyVersion { version: 3, params: vec![0.0; 5].into(), digest: "whole".into() })));
        assert_eq!([Stream::Delta(2, 3), Stream::Whole(3)].map(|s| cache.get(s).unwrap().total), [1, 20]);
    }
}
