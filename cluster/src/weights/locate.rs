//! Asks the coordinator where to fetch weights from, and reports which weights this process holds.

use crate::member::{ClientError, Session};
use quorum_proto::v1;
use std::time::Duration;

const SHORT: Duration = Duration::from_secs(10);
/// Longer, because the first request may wait for a delta to be computed.
const LOCATE: Duration = Duration::from_secs(60);

/// What is fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stream {
    Frozen,
    Whole(u64),
    /// The delta from the first version to the second.
    Delta(u64, u64),
    /// A teacher's own weights at a version. No relay has them.
    Teacher(u64),
}

impl Stream {
    /// Returns the resulting version; `None` for the frozen weights.
    pub fn version(self) -> Option<u64> {
        match self {
            Self::Frozen => None,
            Self::Whole(version) | Self::Delta(_, version) | Self::Teacher(version) => Some(version),
        }
    }
}

impl std::fmt::Display for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Frozen => f.write_str("the frozen weights"),
            Self::Whole(version) => write!(f, "weights version {version}"),
            Self::Teacher(version) => write!(f, "the teacher's weights of version {version}"),
            Self::Delta(base, version) => write!(f, "the difference from weights version {base} to {version}"),
        }
    }
}

/// How a stream was delivered.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Delivery {
    /// Id of the process that sent the last bytes; empty = the coordinator.
    pub source: String,
    /// Bytes from relays, and from the coordinator.
    pub relayed: u64,
    pub direct: u64,
    pub failed: Vec<v1::RelayFailure>,
    /// Whether `source` broadcast the weights.
    pub broadcast: bool,
}

/// A stream's metadata and where to fetch it from.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Located {
    pub stream: Stream,
    pub total: u64,
    pub digest: String,
    /// SHA-256 of the version, also when its difference is fetched.
    pub weights_digest: String,
    pub base_digest: String,
    pub relay: Option<v1::WeightSource>,
    /// The file sizes and directory of a version that was published as files.
    pub shard_bytes: Vec<u64>,
    pub directory: String,
}

/// Asks the coordinator where to fetch `requested` from. The versions in `have` can serve as the base of a delta.
pub(super) async fn locate(
    session: &Session,
    requested: Stream,
    have: &[u64],
    failed: &[v1::RelayFailure],
    passive: bool,
) -> Result<Located, ClientError> {
    let version = requested.version();
    let teacher = matches!(requested, Stream::Teacher(_));
    let request = v1::LocateWeightsRequest {
        caller: Some(session.caller("")),
        version: version.unwrap_or_default(),
        frozen: version.is_none(),
        have_versions: have.to_vec(),
        failed: failed.to_vec(),
        passive,
        teacher,
    };
    let link = &session.link;
    let reply = link.call("LocateWeights", LOCATE, link.cluster().locate_weights(request)).await?;
    let relay = reply.sources.into_iter().find(|s| !s.address.is_empty());
    let (stream, total, digest, base_digest) = match (version, reply.delta) {
        (Some(v), None) if !teacher => {
            (Stream::Whole(v), reply.weights_bytes, reply.weights_digest.clone(), String::new())
        }
        (Some(v), Some(d)) => (Stream::Delta(d.base_version, v), d.bytes, d.digest, d.base_digest),
        _ => (requested, reply.weights_bytes, reply.weights_digest.clone(), String::new()),
    };
    let v1::LocateWeightsReply { weights_digest, shard_bytes, directory, .. } = reply;
    Ok(Located { stream, total, digest, weights_digest, base_digest, relay, shard_bytes, directory })
}

/// Reports held weights to the coordinator, so that others can fetch them from this process. A failure is only logged.
pub(super) async fn report(session: &Session, version: Option<u64>, delta: bool, how: &Delivery, seconds: f64) {
    let request = v1::ReportWeightsRequest {
        caller: Some(session.caller("")),
        version: version.unwrap_or_default(),
        frozen: version.is_none(),
        source: how.source.clone(),
        delta,
        bytes: how.relayed + how.direct,
        seconds,
        failed: how.failed.clone(),
        broadcast: how.broadcast,
    };
    let link = &session.link;
    if let Err(error) = link.call("ReportWeights", SHORT, link.cluster().report_weights(request)).await {
        tracing::debug!(%error, "weights not reported");
    }
}

#[cfg(test)]
impl Located {
    pub(super) fn for_test(stream: Stream, total: u64, weights_digest: &str, base_digest: &str) -> Self {
        let digest = String::new();
        let weights_digest = weights_digest.to_owned();
        let base_digest = base_digest.to_owned();
        Self {
            stream,
            total,
            digest,
            weights_digest,
            base_digest,
            relay: None,
            shard_bytes: Vec::new(),
            directory: String::new(),
        }
    }
}
