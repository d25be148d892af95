//! Fetches weights as chunk streams and verifies their digests before use (INV-8).
//! Weights may also come from relays.
//!
//! If a source breaks off or is silent for `cluster.relay_seconds`, the worker continues from the same byte with
//! another. It falls back to the coordinator after three, or at once if it cannot reach a relay.

use super::delta;
use super::error::ContentError;
use super::locate::{Delivery, Located, Stream, locate, report};
use super::transfer::{Sink, damaged, transfer};
use crate::member::{ClientError, Session};
use bytes::Bytes;
use quorum_core::HostWeights;
use quorum_core::config::Precision;
use quorum_core::digest::{ShardedSha256, policy_from_le, policy_to_le, weight_size};
use std::sync::Arc;

/// One published policy version, complete and verified.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyVersion {
    pub version: u64,
    /// The trainable weights.
    pub params: HostWeights,
    /// SHA-256 hex of their little-endian bytes in the precision they are published in.
    pub digest: String,
}

/// A fetched version and how it was delivered.
#[derive(Debug, Clone)]
pub struct Fetched {
    pub weights: Arc<PolicyVersion>,
    /// Whether the full weights or a delta were transferred.
    pub stream: Stream,
    pub delivery: Delivery,
}

impl Fetched {
    /// Reports to the coordinator that this process holds the version, and that the fetch took `seconds`.
    pub async fn report(&self, session: &Session, seconds: f64) {
        let delta = matches!(self.stream, Stream::Delta(..));
        report(session, Some(self.weights.version), delta, &self.delivery, seconds).await;
    }
}

/// Fetches a policy version of `elements` weights, as a delta from `base` if the coordinator has one.
/// `also` receives the stream's bytes as they arrive.
///
/// # Errors
/// `Missing` if the version is not (or no longer) published, `Damaged` if a chunk or the whole stream fails its digest
/// check.
pub async fn fetch_weights(
    session: &Session,
    version: u64,
    elements: usize,
    base: Option<&PolicyVersion>,
    also: &mut dyn Sink,
) -> Result<Fetched, ClientError> {
    let have: Vec<u64> = base.map(|b| b.version).into_iter().collect();
    let located = locate(session, Stream::Whole(version), &have, &[], also.passive()).await?;
    let mut assembly = Assembly::new(version, elements, session.config.train.precision);
    let (located, delivery) = transfer(session, located, &have, &mut Both(&mut assembly, also)).await?;
    let stream = located.stream;
    match assembly.finish(&located, base) {
        Ok(weights) => Ok(Fetched { weights: weights.into(), stream, delivery }),
        Err(error) if matches!(stream, Stream::Delta(..)) => {
            tracing::warn!(
                version,
                reason = error.to_string(),
                "the difference does not lead to the version: it is fetched whole"
            );
            quorum_core::metric::WEIGHT_SYNC_FAILURES.with(["checksum"]).increment(1);
            Box::pin(fetch_weights(session, version, elements, None, also)).await
        }
        Err(error) => Err(damaged(session, stream, error.to_string())),
    }
}

/// Streams a full version into `sink` as published, without keeping it: the result's `params` is empty.
/// If the version was published as files and `take` accepts their directory, nothing is transferred.
///
/// # Errors
/// As for [`fetch_frozen`].
pub async fn fetch_into(
    session: &Session,
    stream: Stream,
    sink: &mut dyn Sink,
    take: impl FnOnce(&std::path::Path) -> bool,
) -> Result<Fetched, ClientError> {
    let located = locate(session, stream, &[], &[], sink.passive()).await?;
    let (located, delivery) = match !located.directory.is_empty() && take(located.directory.as_ref()) {
        true => (located, Delivery::default()),
        false => transfer(session, located, &[], sink).await?,
    };
    let version = stream.version().unwrap_or_default();
    let digest = located.weights_digest;
    Ok(Fetched { weights: PolicyVersion { version, params: HostWeights::default(), digest }.into(), stream, delivery })
}

/// Fetches the `elements` weights at `version` of a teacher that has separate weights.
///
/// # Errors
/// As for [`fetch_weights`].
pub async fn fetch_teacher(session: &Session, version: u64, elements: usize) -> Result<PolicyVersion, ClientError> {
    let located = locate(session, Stream::Teacher(version), &[], &[], true).await?;
    let mut assembly = Assembly::new(version, elements, session.config.train.precision);
    let (located, _) = transfer(session, located, &[], &mut assembly).await?;
    assembly.finish(&located, None).map_err(|error| damaged(session, located.stream, error.to_string()))
}

/// Streams the frozen weights into `sink`. The bytes since its last `begin` are valid only if this returns `Ok`.
///
/// # Errors
/// As for [`fetch_weights`], or an error from `sink`.
pub async fn fetch_frozen(session: &Session, sink: &mut dyn Sink) -> Result<Delivery, ClientError> {
    let located = locate(session, Stream::Frozen, &[], &[], sink.passive()).await?;
    if located.digest != session.reply.frozen_digest {
        let reason = format!("they have SHA-256 {}, Join said {}", located.digest, session.reply.frozen_digest);
        return Err(damaged(session, Stream::Frozen, reason));
    }
    transfer(session, located, &[], sink).await.map(|(_, delivery)| delivery)
}

/// Reports to the coordinator that this process holds the frozen weights and can relay them.
pub async fn report_frozen(session: &Session, delivery: &Delivery, seconds: f64) {
    report(session, None, false, delivery, seconds).await;
}

/// Two sinks for one stream.
pub struct Both<'a>(pub &'a mut dyn Sink, pub &'a mut dyn Sink);

impl Sink for Both<'_> {
    fn begin(&mut self, stream: Stream, total: u64, digest: &str) -> Result<(), ContentError> {
        self.0.begin(stream, total, digest)?;
        self.1.begin(stream, total, digest)
    }

    fn add(&mut self, part: &Bytes) -> Result<(), ContentError> {
        self.0.add(part)?;
        self.1.add(part)
    }

    fn passive(&self) -> bool {
        self.0.passive() && self.1.passive()
    }
}

/// Discards the stream.
impl Sink for () {
    fn begin(&mut self, _: Stream, _: u64, _: &str) -> Result<(), ContentError> {
        Ok(())
    }

    fn add(&mut self, _: &Bytes) -> Result<(), ContentError> {
        Ok(())
    }
}

/// Assembles a version from its stream.
pub(super) struct Assembly {
    version: u64,
    elements: usize,
    precision: Precision,
    params: Vec<f32>,
    /// Bytes of a weight that is not complete yet.
    rest: Vec<u8>,
    /// The bytes received so far, if the stream is a delta.
    delta: Option<Vec<u8>>,
}

impl Assembly {
    pub(super) fn new(version: u64, elements: usize, precision: Precision) -> Self {
        Self { version, elements, precision, params: Vec::new(), rest: Vec::new(), delta: None }
    }

    fn bytes(&self) -> usize {
        self.elements * weight_size(self.precision)
    }

    pub(super) fn finish(
        mut self,
        located: &Located,
        base: Option<&PolicyVersion>,
    ) -> Result<PolicyVersion, ContentError> {
        if let Some(delta) = self.delta.take() {
            let base = base.filter(|b| b.digest == located.base_digest && b.params.len() == self.elements);
            let base = base.ok_or(ContentError::OtherBase)?;
            let precision = self.precision;
            let size = weight_size(self.precision);
            let old = |from: usize, len: usize| {
                policy_to_le(base.params.get(from / size..(from + len) / size).unwrap_or_default(), precision)
            };
            let mut hash = ShardedSha256::new(&located.shard_bytes);
            self.params.reserve_exact(self.elements);
            let params = &mut self.params;
            delta::decode(&delta, self.elements * size, precision, old, |bytes| {
                hash.update(bytes);
                policy_from_le(bytes, precision, params);
            })?;
            let found = hash.finish_hex();
            if found != located.weights_digest {
                let stated = located.weights_digest.clone();
                return Err(ContentError::Digest { what: "the result", found, stated });
            }
        }
        if self.params.len() != self.elements || !self.rest.is_empty() {
            return Err(ContentError::Incomplete { have: self.params.len(), wanted: self.elements });
        }
        Ok(PolicyVersion { version: self.version, params: self.params.into(), digest: located.weights_digest.clone() })
    }
}

impl Sink for Assembly {
    fn begin(&mut self, stream: Stream, total: u64, _: &str) -> Result<(), ContentError> {
        self.params.clear();
        self.rest.clear();
        self.delta = None;
        let expected = self.bytes() as u64;
        match stream {
            Stream::Whole(version) | Stream::Teacher(version) if version == self.version && total == expected => {
                self.params.reserve_exact(self.elements);
                Ok(())
            }
            // A delta is offered only if it is smaller than the full weights.
            Stream::Delta(_, version) if version == self.version && total <= expected => {
                self.delta = Some(Vec::new());
                Ok(())
            }
            _ => Err(ContentError::Size { total, wanted: expected }),
        }
    }

    fn add(&mut self, part: &Bytes) -> Result<(), ContentError> {
        match &mut self.delta {
            Some(delta) => delta.extend_from_slice(part),
            None => self.put(part),
        }
        Ok(())
    }
}

impl Assembly {
    /// Appends the next bytes of the weights.
    pub(super) fn put(&mut self, mut part: &[u8]) {
        let size = weight_size(self.precision);
        if !self.rest.is_empty() {
            let (head, tail) = part.split_at(part.len().min(size - self.rest.len()));
            self.rest.extend_from_slice(head);
            part = tail;
            if self.rest.len() == size {
                policy_from_le(&std::mem::take(&mut self.rest), self.precision, &mut self.params);
            }
        }
        let (whole, rest) = part.split_at(part.len() - part.len() % size);
        policy_from_le(whole, self.precision, &mut self.params);
        self.rest.extend_from_slice(rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::digest::{f32_to_le, params_digest};

    fn located(stream: Stream, total: usize, params: &[f32], base: &[f32]) -> Located {
        Located::for_test(stream, total as u64, &params_digest(params), &params_digest(base))
    }

    #[test]
    fn parts_of_any_size_make_the_same_weights() {
        let params: Vec<f32> = (0..21).map(|i| (i as f32).sin()).collect();
        let bytes = f32_to_le(&params);
        for size in 1..bytes.len() {
            let mut assembly = Assembly::new(3, params.len(), Precision::F32);
            assembly.begin(Stream::Whole(3), 4, "").unwrap_err();
            assembly.begin(Stream::Whole(4), 84, "").unwrap_err();
            for _ in 0..2 {
                assembly.begin(Stream::Whole(3), 84, "").unwrap();
                bytes.chunks(size).for_each(|part| assembly.add(&Bytes::copy_from_slice(part)).unwrap());
            }
            let weights = assembly.finish(&located(Stream::Whole(3), 84, &params, &[]), None).unwrap();
            assert_eq!((&weights.params[..], weights.digest), (&params[..], params_digest(&params)));
        }
    }

    #[test]
    fn a_difference_counts_only_from_its_base_to_its_result() {
        let old: Vec<f32> = (0..4000).map(|i| (i as f32).sin()).collect();
        let new: Vec<f32> = old.iter().map(|v| v * 1.0001).collect();
        let a = f32_to_le(&old);
        let b = f32_to_le(&new);
        let piece = |from: usize, len: usize| Some((a[from..from + len].to_vec(), b[from..from + len].to_vec()));
        let bytes = delta::encode(b.len(), Precision::F32, usize::MAX, piece).unwrap().unwrap();
        let stream = Stream::Delta(2, 3);
        let apply = |base: &[f32], located: &Located| {
            let mut assembly = Assembly::new(3, old.len(), Precision::F32);
            assembly.begin(stream, bytes.len() as u64, "").unwrap();
            bytes.chunks(77).for_each(|part| assembly.add(&Bytes::copy_from_slice(part)).unwrap());
            let base = PolicyVersion { version: 2, params: base.to_vec().into(), digest: params_digest(base) };
            assembly.finish(located, Some(&base))
        };
        let right = located(stream, bytes.len(), &new, &old);
        assert_eq!(apply(&old, &right).unwrap().params[..], new[..]);
        assert!(apply(&new, &right).unwrap_err().to_string().contains("other weights"));
        assert!(apply(&old, &located(stream, bytes.len(), &old, &old)).unwrap_err().to_string().contains("SHA-256"));
    }
}
