//! Transfers one stream from relays and then the coordinator. When a source fails, the next one resumes at the same
//! offset. The complete stream must match the coordinator's digest (INV-8).

use super::error::ContentError;
use super::locate::{Delivery, Located, Stream, locate};
use crate::member::{ClientError, Session};
use bytes::Bytes;
use quorum_core::digest::ShardedSha256;
use quorum_proto::v1;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for the coordinator's next chunk.
const CHUNK: Duration = Duration::from_secs(30);
/// Relays that may break off before the coordinator is asked. After one that sends nothing, it is asked at once: this
/// process may be unable to reach any relay, and each would cost a timeout.
const RELAYS: usize = 3;

/// Receives a stream's bytes in order.
pub trait Sink: Send {
    /// Starts or restarts a transfer of `total` bytes with this SHA-256. Any earlier bytes are invalid.
    ///
    /// # Errors
    /// The stream is not the expected one.
    fn begin(&mut self, stream: Stream, total: u64, digest: &str) -> Result<(), ContentError>;

    /// Receives the next bytes.
    ///
    /// # Errors
    /// The bytes cannot be used.
    fn add(&mut self, part: &Bytes) -> Result<(), ContentError>;

    /// Whether this sink does not relay the stream to others.
    fn passive(&self) -> bool {
        true
    }
}

/// A transfer under way.
struct Progress {
    have: u64,
    hash: ShardedSha256,
    how: Delivery,
    /// Failures not yet reported to the coordinator.
    unreported: Vec<v1::RelayFailure>,
    /// Relays that sent some of the bytes received so far.
    from: Vec<String>,
}

/// Why a source was abandoned.
enum Stopped {
    /// The source or its connection failed; try another.
    Source(&'static str, String),
    /// An error that another source would not fix.
    Own(ClientError),
}

/// Fetches the `located` stream into `sink`.
///
/// # Errors
/// The coordinator's own stream failed or does not match its digest. A failed relay only costs time.
pub(super) async fn transfer(
    session: &Session,
    mut located: Located,
    have: &[u64],
    sink: &mut dyn Sink,
) -> Result<(Located, Delivery), ClientError> {
    let mut at = Progress {
        have: 0,
        hash: ShardedSha256::default(),
        how: Delivery::default(),
        unreported: Vec::new(),
        from: Vec::new(),
    };
    begin(session, &located, sink, &mut at)?;
    let mut relays = 0;
    loop {
        let relay = located.relay.clone().filter(|_| relays < RELAYS);
        let had = at.have;
        let stopped = pull(session, &located, relay.as_ref(), sink, &mut at).await;
        let source = relay.map(|r| r.caller_id).unwrap_or_default();
        match (stopped, source.is_empty()) {
            (Ok(()), _) => match whole(session, &located, &mut at) {
                Ok(()) => {
                    at.how.source = source;
                    return Ok((located, at.how));
                }
                Err(error) if at.from.is_empty() => return Err(error),
                Err(error) => {
                    tracing::warn!(
                        %error,
                        from = at.from.join(", "),
                        "relayed bytes are wrong: all again from the coordinator"
                    );
                    for id in std::mem::take(&mut at.from) {
                        note(&mut at, &id, "checksum");
                    }
                    begin(session, &located, sink, &mut at)?;
                    relays = RELAYS;
                }
            },
            (Err(Stopped::Own(error)), _) => return Err(error),
            (Err(Stopped::Source(kind, reason)), true) => return Err(broken(session, located.stream, kind, reason)),
            (Err(Stopped::Source(kind, reason)), false) => {
                tracing::warn!(relay = source, reason, "the next source is asked");
                note(&mut at, &source, kind);
                let is_dead = at.have == had && kind != "checksum";
                relays = if is_dead { RELAYS } else { relays + 1 };
                located = elsewhere(session, located, have, sink, &mut at).await?;
            }
        }
    }
}

/// Requests another source, and restarts the transfer if the coordinator now describes a different stream.
async fn elsewhere(
    session: &Session,
    before: Located,
    have: &[u64],
    sink: &mut dyn Sink,
    at: &mut Progress,
) -> Result<Located, ClientError> {
    let now = locate(session, before.stream, have, &std::mem::take(&mut at.unreported), sink.passive()).await?;
    if (now.stream, now.total, &now.digest) != (before.stream, before.total, &before.digest) {
        begin(session, &now, sink, at)?;
    }
    Ok(now)
}

fn begin(session: &Session, located: &Located, sink: &mut dyn Sink, at: &mut Progress) -> Result<(), ClientError> {
    let shards = if matches!(located.stream, Stream::Delta(..)) { &[][..] } else { &located.shard_bytes };
    at.have = 0;
    at.hash = ShardedSha256::new(shards);
    at.from.clear();
    let begun = sink.begin(located.stream, located.total, &located.digest);
    begun.map_err(|e| damaged(session, located.stream, e.to_string()))
}

fn note(at: &mut Progress, id: &str, reason: &str) {
    let failure = v1::RelayFailure { caller_id: id.to_owned(), reason: reason.to_owned() };
    quorum_core::metric::WEIGHT_SYNC_FAILURES.with([reason]).increment(1);
    at.unreported.push(failure.clone());
    at.how.failed.push(failure);
}

/// Verifies the length and digest of the complete stream.
fn whole(session: &Session, located: &Located, at: &mut Progress) -> Result<(), ClientError> {
    let found = std::mem::take(&mut at.hash).finish_hex();
    if at.have == located.total && found == located.digest {
        return Ok(());
    }
    let have = at.have;
    let total = located.total;
    let stated = &located.digest;
    let reason = format!("{have} of {total} bytes came with SHA-256 {found}, the coordinator states {stated}");
    Err(damaged(session, located.stream, reason))
}

/// Reads the remaining bytes from one source.
async fn pull(
    session: &Session,
    located: &Located,
    relay: Option<&v1::WeightSource>,
    sink: &mut dyn Sink,
    at: &mut Progress,
) -> Result<(), Stopped> {
    let silence = if relay.is_some() { session.relay_timeout() } else { CHUNK };
    let mut stream = open(session, located.stream, relay, at.have, silence).await?;
    // A relay that is waiting for its own source sends empty chunks.
    // It may go twice the silence timeout without progress.
    let mut seen = at.have;
    let mut moved = Instant::now();
    while at.have < located.total {
        let next = tokio::time::timeout(silence, stream.message()).await;
        let next = next.map_err(|_| late("no sign of life", silence))?;
        let chunk = next.map_err(|status| match relay {
            Some(_) => Stopped::Source("disconnected", status.message().to_owned()),
            None => Stopped::Own(ClientError::from_status(session.link.url(), "FetchWeights", &status)),
        })?;
        let chunk =
            chunk.ok_or_else(|| Stopped::Source("disconnected", format!("it ended after {} bytes", at.have)))?;
        if chunk.data.is_empty() {
            if chunk.offset > seen {
                seen = chunk.offset;
                moved = Instant::now();
            } else if moved.elapsed() > silence * 2 {
                return Err(late("it receives nothing itself", silence * 2));
            }
            continue;
        }
        seen = seen.max(chunk.offset);
        moved = Instant::now();
        take(located, &chunk, at)?;
        sink.add(&chunk.data).map_err(|e| Stopped::Own(damaged(session, located.stream, e.to_string())))?;
        match relay {
            Some(relay) => {
                at.how.relayed += chunk.data.len() as u64;
                if !at.from.contains(&relay.caller_id) {
                    at.from.push(relay.caller_id.clone());
                }
            }
            None => at.how.direct += chunk.data.len() as u64,
        }
    }
    Ok(())
}

fn late(what: &str, after: Duration) -> Stopped {
    Stopped::Source("timeout", format!("{what} for {:.1} s", after.as_secs_f64()))
}

/// Checks that a chunk is intact and follows the bytes received so far.
fn take(located: &Located, chunk: &v1::WeightChunk, at: &mut Progress) -> Result<(), Stopped> {
    let wrong = |reason: String| Err(Stopped::Source("checksum", reason));
    let version = located.stream.version().unwrap_or(0);
    if (chunk.version, chunk.total) != (version, located.total) {
        return wrong(format!(
            "a chunk belongs to version {} of {} bytes; version {version} has {}",
            chunk.version, chunk.total, located.total
        ));
    }
    if chunk.offset != at.have || chunk.data.len() as u64 > located.total - at.have {
        return wrong(format!("a chunk of {} bytes at {} does not follow {}", chunk.data.len(), chunk.offset, at.have));
    }
    if blake3::hash(&chunk.data).as_bytes().as_slice() != &chunk.chunk_digest[..] {
        return wrong(format!("the chunk at {} has another digest than promised", chunk.offset));
    }
    at.hash.update(&chunk.data);
    at.have += chunk.data.len() as u64;
    Ok(())
}

async fn open(
    session: &Session,
    stream: Stream,
    relay: Option<&v1::WeightSource>,
    offset: u64,
    timeout: Duration,
) -> Result<tonic::Streaming<v1::WeightChunk>, Stopped> {
    let caller = Some(session.caller(""));
    let request = v1::FetchWeightsRequest {
        caller: caller.clone(),
        version: stream.version().unwrap_or(0),
        base_version: if let Stream::Delta(base, _) = stream { Some(base) } else { None },
        offset,
        teacher: matches!(stream, Stream::Teacher(_)),
    };
    let frozen = v1::FetchFrozenRequest { caller: caller.clone(), offset };
    let Some(relay) = relay else {
        let mut coordinator = session.link.cluster();
        let opened = match stream {
            Stream::Frozen => session.link.call("FetchFrozen", timeout, coordinator.fetch_frozen(frozen)).await,
            _ => session.link.call("FetchWeights", timeout, coordinator.fetch_weights(request)).await,
        };
        return opened.map_err(Stopped::Own);
    };
    let unusable = |reason: String| Stopped::Source("disconnected", reason);
    let link = session.link.beside(&relay.address).map_err(|e| unusable(e.to_string()))?;
    let mut client = link.relay();
    let opened = async {
        match stream {
            Stream::Frozen => client.fetch_frozen(frozen).await,
            _ => client.fetch_weights(request).await,
        }
    };
    let opened = tokio::time::timeout(timeout, opened).await.map_err(|_| late("no answer", timeout))?;
    opened.map(tonic::Response::into_inner).map_err(|status| unusable(status.message().to_owned()))
}

pub(super) fn damaged(session: &Session, stream: Stream, reason: String) -> ClientError {
    ClientError::Damaged { url: session.link.url().into(), what: stream.to_string(), reason }
}

/// Returns the error for a failure of the coordinator's own stream.
fn broken(session: &Session, stream: Stream, kind: &str, reason: String) -> ClientError {
    quorum_core::metric::WEIGHT_SYNC_FAILURES.with([kind]).increment(1);
    if kind == "checksum" {
        return damaged(session, stream, reason);
    }
    let call = if stream == Stream::Frozen { "FetchFrozen" } else { "FetchWeights" };
    ClientError::Transient { url: session.link.url().into(), call, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_that_is_damaged_foreign_or_out_of_place_is_refused() {
        let located = Located::for_test(Stream::Whole(3), 32, "", "");
        let data = Bytes::from_static(b"sixteen bytes...");
        let good = v1::WeightChunk {
            version: 3,
            offset: 16,
            total: 32,
            chunk_digest: blake3::hash(&data).as_bytes().to_vec().into(),
            data,
            weights_digest: String::new(),
        };
        let check = |chunk: &v1::WeightChunk| {
            let mut at = Progress {
                have: 16,
                hash: ShardedSha256::default(),
                how: Delivery::default(),
                unreported: vec![],
                from: vec![],
            };
            match take(&located, chunk, &mut at) {
                Ok(()) => Ok(at.have),
                Err(Stopped::Source("checksum", reason)) => Err(reason),
                Err(_) => panic!("another kind of failure"),
            }
        };
        assert_eq!(check(&good), Ok(32));
        let with = |change: fn(&mut v1::WeightChunk)| {
            let mut chunk = good.clone();
            change(&mut chunk);
            check(&chunk).unwrap_err()
        };
        assert!(with(|c| c.version = 4).contains("version 4"));
        assert!(with(|c| c.total = 33).contains("33 bytes"));
        assert!(with(|c| c.offset = 0).contains("does not follow"));
        assert!(with(|c| c.data = Bytes::from_static(b"sixteen bytes..!")).contains("another digest"));
        assert!(with(|c| c.data = Bytes::from_static(b"more than sixteen bytes")).contains("does not follow"));
    }
}
