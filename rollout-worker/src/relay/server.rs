//! The Relay service: serves cached streams, even while they are still arriving.
//! Clients trust only the coordinator's digest, not the relay's.

use super::cache::RelayCache;
use super::stream::{CachedStream, Read};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, unfold};
use quorum_cluster::weights::Stream;
use quorum_core::metric;
use quorum_proto::v1;
use quorum_proto::v1::relay_server::Relay;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

type Chunks = BoxStream<'static, Result<v1::WeightChunk, Status>>;

/// Keepalives sent to a downstream worker per relay timeout.
const SIGNS: u32 = 5;

#[derive(Clone)]
pub(super) struct RelayService {
    pub(super) cache: RelayCache,
    pub(super) served: Arc<AtomicUsize>,
}

/// One stream under way; counts as served until it is dropped.
struct Reader {
    cache: RelayCache,
    stream: Stream,
    cached: Option<Arc<CachedStream>>,
    offset: u64,
    began: Instant,
    _served: Served,
}

struct Served(Arc<AtomicUsize>);

impl Drop for Served {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl RelayService {
    fn open(&self, caller: Option<&v1::Caller>, stream: Stream, offset: u64) -> Result<Response<Chunks>, Status> {
        let run = self.cache.run_id();
        if caller.is_none_or(|c| c.run_id != run) {
            return Err(Status::permission_denied(format!("this relay serves run {run}")));
        }
        let served = Served(self.served.clone());
        // A downstream worker that has switched sources may not have disconnected yet.
        let most = 2 * self.cache.fanout();
        if self.served.fetch_add(1, Ordering::Relaxed) >= most {
            return Err(Status::resource_exhausted(format!("this relay serves {most} others already")));
        }
        let began = Instant::now();
        let reader = Reader { cache: self.cache.clone(), stream, cached: None, offset, began, _served: served };
        Ok(Response::new(unfold(Some(reader), |reader| async { reader?.next().await }).boxed()))
    }
}

impl Reader {
    /// Returns the next chunk or keepalive, and the reader unless the stream has ended.
    async fn next(mut self) -> Option<(Result<v1::WeightChunk, Status>, Option<Self>)> {
        let timeout = self.cache.timeout();
        let sign = Instant::now() + timeout / SIGNS;
        loop {
            let mut cache_changes = self.cache.changes();
            let found = self.cache.get(self.stream);
            let Some(cached) = self.cached.clone().or(found) else {
                if self.began.elapsed() > timeout {
                    return Some((Err(Status::not_found("this relay was never asked to fetch that")), None));
                }
                if tokio::time::timeout_at(sign, cache_changes.changed()).await.is_err() {
                    let waiting = chunk(self.stream, "", 0, 0, Bytes::new());
                    return Some((Ok(waiting), Some(self)));
                }
                continue;
            };
            self.cached = Some(cached.clone());
            if self.offset >= cached.total {
                return None;
            }
            let mut changes = cached.changes();
            match cached.read(self.offset) {
                Read::Data(data) => {
                    let sent = chunk(self.stream, &cached.digest, self.offset, cached.total, data);
                    self.offset += sent.data.len() as u64;
                    metric::WEIGHT_SYNC_BYTES.with(["relay"]).increment(sent.data.len() as u64);
                    return Some((Ok(sent), Some(self)));
                }
                Read::Gone => return Some((Err(Status::aborted("this relay's own source failed")), None)),
                Read::Wait(have) => {
                    if tokio::time::timeout_at(sign, changes.changed()).await.is_err() {
                        let waiting = chunk(self.stream, &cached.digest, have, cached.total, Bytes::new());
                        return Some((Ok(waiting), Some(self)));
                    }
                }
            }
        }
    }
}

fn chunk(stream: Stream, digest: &str, offset: u64, total: u64, data: Bytes) -> v1::WeightChunk {
    let version = stream.version().unwrap_or(0);
    let chunk_digest = Bytes::copy_from_slice(blake3::hash(&data).as_bytes());
    v1::WeightChunk { version, offset, total, data, chunk_digest, weights_digest: digest.to_owned() }
}

#[tonic::async_trait]
impl Relay for RelayService {
    type FetchWeightsStream = Chunks;

    async fn fetch_weights(&self, request: Request<v1::FetchWeightsRequest>) -> Result<Response<Chunks>, Status> {
        let r = request.into_inner();
        let stream = match r.base_version {
            _ if r.teacher => Stream::Teacher(r.version),
            None => Stream::Whole(r.version),
            Some(base) => Stream::Delta(base, r.version),
        };
        self.open(r.caller.as_ref(), stream, r.offset)
    }

    type FetchFrozenStream = Chunks;

    async fn fetch_frozen(&self, request: Request<v1::FetchFrozenRequest>) -> Result<Response<Chunks>, Status> {
        let r = request.into_inner();
        self.open(r.caller.as_ref(), Stream::Frozen, r.offset)
    }
}

/// Interval of the HTTP/2 pings that detect dead downstream workers.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(10);
