//! Chooses each worker's source of weights. Tracks the workers for the relay trees (`tree`), recent failures, and how
//! each version spread.

mod tree;

pub use tree::{Distance, Form, Neighbours, Tree};

use quorum_core::metric;
use quorum_proto::v1;
use quorum_scheduler::Seconds;
use quorum_scheduler::complaints::Complaints;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::time::Instant;

/// Cooldown of a relay that timed out or disconnected. One that sent wrong bytes is not used again until it rejoins.
const REST: Seconds = 60.0;
/// Number of versions whose relay trees are retained.
const TRACKED_VERSIONS: usize = 2;

/// The weights being distributed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    Frozen,
    Version(u64),
}

impl Item {
    /// Builds an item from a request's fields.
    pub fn new(frozen: bool, version: u64) -> Self {
        if frozen { Self::Frozen } else { Self::Version(version) }
    }
}

/// Where a worker's newest weights came from.
#[derive(Debug, Clone, PartialEq)]
pub struct Whence {
    pub version: u64,
    /// Empty = the coordinator.
    pub source: String,
    /// `grpc`, `relay`, `delta` or `nccl`.
    pub transport: &'static str,
    pub bytes: u64,
    pub seconds: f64,
    /// Distance from the coordinator in the relay tree.
    pub hops: usize,
}

#[derive(Debug, Clone)]
struct Peer {
    /// The relay's URL; empty if the worker does not relay.
    relay: String,
    address: Option<IpAddr>,
    rests_until: Seconds,
    newest: Option<Whence>,
}

#[derive(Debug, Default)]
struct Spread {
    tree: Tree,
    published: Seconds,
    /// When the most recent worker reported holding the item, and its transport.
    last: Option<(Seconds, &'static str)>,
}

#[derive(Debug, Default)]
struct FanoutState {
    peers: BTreeMap<String, Peer>,
    items: BTreeMap<Item, Spread>,
    complaints: Complaints,
}

/// The trees of a run; cheap to clone.
#[derive(Debug, Clone)]
pub struct Fanout {
    state: Arc<Mutex<FanoutState>>,
    began: Instant,
}

impl Default for Fanout {
    fn default() -> Self {
        Self { state: Arc::default(), began: Instant::now() }
    }
}

/// The workers as the trees see them.
struct PeerView<'a> {
    peers: &'a BTreeMap<String, Peer>,
    now: Seconds,
    /// The address of the worker that asks for a source.
    asker: Option<IpAddr>,
}

impl Neighbours for PeerView<'_> {
    fn relays(&self, id: &str) -> bool {
        let Some(peer) = self.peers.get(id) else { return false };
        // A relay on loopback serves only its own machine.
        let listens = peer.relay.split_once("://").and_then(|(_, address)| address.parse::<SocketAddr>().ok());
        let is_out_of_reach = listens.is_some_and(|address| address.ip().is_loopback()) && peer.address != self.asker;
        !peer.relay.is_empty() && peer.rests_until <= self.now && !is_out_of_reach
    }

    fn distance(&self, a: &str, b: Option<&str>) -> Distance {
        let address = |id: &str| self.peers.get(id).and_then(|p| p.address);
        match (address(a), b.map(address)) {
            // The coordinator is on the same host if it is dialled over loopback.
            (Some(a), None) if a.is_loopback() => Distance::SameHost,
            (Some(a), Some(Some(b))) => distance(a, b),
            _ => Distance::Far,
        }
    }
}

fn distance(a: IpAddr, b: IpAddr) -> Distance {
    let same_subnet = match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => a.octets()[..3] == b.octets()[..3],
        (IpAddr::V6(a), IpAddr::V6(b)) => a.octets()[..8] == b.octets()[..8],
        _ => false,
    };
    match (a == b, same_subnet) {
        (true, _) => Distance::SameHost,
        (_, true) => Distance::SameSubnet,
        _ => Distance::Far,
    }
}

impl Fanout {
    fn lock_state(&self) -> MutexGuard<'_, FanoutState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Seconds {
        self.began.elapsed().as_secs_f64()
    }

    /// Registers a worker that joins or rejoins, holding no weights.
    pub fn join(&self, id: &str, relay: String, address: Option<IpAddr>) {
        let mut state = self.lock_state();
        state.items.values_mut().for_each(|s| s.tree.remove(id));
        state.peers.insert(id.to_owned(), Peer { relay, address, rests_until: 0.0, newest: None });
    }

    /// Removes a worker.
    pub fn lose(&self, id: &str) {
        let mut state = self.lock_state();
        state.items.values_mut().for_each(|s| s.tree.remove(id));
        state.peers.remove(id);
    }

    /// Makes a version available, and records how long the previous one took to spread.
    pub fn publish(&self, version: u64) {
        let now = self.now();
        let mut state = self.lock_state();
        for spread in state.items.iter_mut().filter(|(i, _)| **i != Item::Frozen).map(|(_, s)| s) {
            if let Some((last, transport)) = spread.last.take() {
                metric::WEIGHT_SYNC_DURATION_SECONDS.with([transport]).record(last - spread.published);
            }
        }
        state.items.insert(Item::Version(version), Spread { published: now, ..Spread::default() });
        while state.items.keys().filter(|i| **i != Item::Frozen).count() > TRACKED_VERSIONS {
            let Some(oldest) = state.items.keys().find(|i| **i != Item::Frozen).copied() else { break };
            state.items.remove(&oldest);
        }
    }

    /// Forgets which workers hold which versions.
    pub(super) fn clear(&self) {
        self.lock_state().items.retain(|item, _| *item == Item::Frozen);
    }

    /// Records the relays that failed for worker `by`.
    pub fn failed(&self, by: &str, failures: &[v1::RelayFailure]) {
        let now = self.now();
        let mut state = self.lock_state();
        for failure in failures {
            let id = failure.caller_id.as_str();
            let Some(peer) = state.peers.get_mut(id) else { continue };
            let lies = failure.reason == "checksum";
            peer.rests_until = peer.rests_until.max(if lies { f64::INFINITY } else { now + REST });
            if let Some(left_out) = state.complaints.about(now, by) {
                tracing::warn!(
                    relay = id,
                    by,
                    reason = failure.reason,
                    left_out,
                    "relay failed; others are asked instead"
                );
            }
        }
    }

    /// Assigns `id` a source for `item` in this form: a relay as (id, URL), or `None` for the coordinator.
    /// A `passive` worker will not relay it.
    pub fn locate(&self, id: &str, item: Item, form: Form, fanout: usize, passive: bool) -> Option<(String, String)> {
        let now = self.now();
        let FanoutState { peers, items, .. } = &mut *self.lock_state();
        let tree = &mut items.entry(item).or_default().tree;
        let asker = peers.get(id).and_then(|peer| peer.address);
        let source = tree.attach(id, form, fanout, passive, &PeerView { peers, now, asker })?;
        let relay = peers.get(&source).map(|p| p.relay.clone())?;
        Some((source, relay))
    }

    /// Records that `id` holds a verified copy of `item`.
    pub fn holds(&self, id: &str, item: Item, report: &v1::ReportWeightsRequest) {
        let now = self.now();
        let mut state = self.lock_state();
        if !state.peers.contains_key(id) {
            return;
        }
        // Versions that can no longer be requested need no tree.
        let Some(spread) = state.items.get_mut(&item) else { return };
        let source = Some(report.source.as_str()).filter(|s| !s.is_empty());
        let form = if report.delta { Form::Delta(report.version.saturating_sub(1)) } else { Form::Whole };
        spread.tree.holds(id, source, form);
        let transport = match (source, report.delta) {
            _ if report.broadcast => "nccl",
            (_, true) => "delta",
            (Some(_), _) => "relay",
            (None, _) => "grpc",
        };
        spread.last = Some((now, transport));
        let hops = spread.tree.depth(id);
        if let (Item::Version(version), Some(peer)) = (item, state.peers.get_mut(id)) {
            let source = report.source.clone();
            let bytes = report.bytes;
            let seconds = report.seconds;
            peer.newest = Some(Whence { version, source, transport, bytes, seconds, hops });
        }
    }

    /// Whether `id` is registered, and so may request weights.
    pub fn knows(&self, id: &str) -> bool {
        self.lock_state().peers.contains_key(id)
    }

    /// Where the newest weights of `id` came from, and its relay's URL.
    pub fn whence(&self, id: &str) -> (Option<Whence>, String) {
        self.lock_state().peers.get(id).map(|p| (p.newest.clone(), p.relay.clone())).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fanout(workers: &[(&str, &str)]) -> Fanout {
        let fanout = Fanout::default();
        for (id, address) in workers {
            fanout.join(id, format!("http://{id}"), address.parse().ok());
        }
        fanout.publish(1);
        fanout
    }

    fn source(f: &Fanout, id: &str) -> Option<String> {
        f.locate(id, Item::Version(1), Form::Whole, 1, false).map(|s| s.0)
    }

    fn failure(id: &str, reason: &str) -> [v1::RelayFailure; 1] {
        [v1::RelayFailure { caller_id: id.into(), reason: reason.into() }]
    }

    #[test]
    fn a_relay_that_fails_is_passed_over() {
        let f = fanout(&[("a", "10.0.0.1"), ("b", "10.0.0.2"), ("c", "10.0.0.3")]);
        assert_eq!((source(&f, "a"), source(&f, "b")), (None, Some("a".into())));
        f.failed("b", &failure("a", "timeout"));
        assert_eq!(source(&f, "b"), None, "a rests, and there is nobody else");
        f.join("a", "http://a".into(), None);
        assert_eq!(source(&f, "c"), Some("b".into()));
        f.lose("b");
        assert_eq!(source(&f, "c"), None);
    }

    #[test]
    fn a_relay_on_loopback_is_offered_only_on_its_own_machine() {
        for (asker, expected) in [("10.0.0.1", Some("a".to_owned())), ("10.0.0.2", None)] {
            let f = fanout(&[("b", asker)]);
            f.join("a", "http://127.0.0.1:7072".into(), "10.0.0.1".parse().ok());
            source(&f, "a");
            assert_eq!(source(&f, "b"), expected);
        }
    }

    #[test]
    fn a_liar_is_not_asked_again_before_it_joins_anew() {
        let f = fanout(&[("a", "10.0.0.1"), ("b", "10.0.0.2")]);
        source(&f, "a");
        f.failed("b", &failure("a", "checksum"));
        assert_eq!(f.lock_state().peers["a"].rests_until, f64::INFINITY);
        assert_eq!(source(&f, "b"), None);
        f.join("a", "http://a".into(), None);
        source(&f, "a");
        assert!(f.lock_state().peers["a"].rests_until == 0.0);
    }

    #[test]
    fn the_nearest_holder_is_asked_and_shown() {
        let f = fanout(&[("a", "10.0.0.1"), ("b", "10.0.1.1"), ("c", "10.0.1.9"), ("d", "10.0.1.9")]);
        for (id, from) in [("a", ""), ("b", "a")] {
            let report = v1::ReportWeightsRequest { version: 1, source: from.into(), bytes: 4, ..Default::default() };
            f.holds(id, Item::Version(1), &report);
        }
        assert_eq!(source(&f, "c"), Some("b".into()), "of its subnet");
        assert_eq!(source(&f, "d"), Some("c".into()), "of its host, though c is still receiving");
        let (whence, relay) = f.whence("b");
        let whence = whence.unwrap();
        assert_eq!(
            (whence.source.as_str(), whence.transport, whence.hops, relay.as_str()),
            ("a", "relay", 2, "http://b")
        );
        assert_eq!(distance("::1".parse().unwrap(), "10.0.0.1".parse().unwrap()), Distance::Far);
    }
}
