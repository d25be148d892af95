//! Broadcast rounds, in which workers receive a version from the learner over a GPU fabric. A round's members are the
//! workers waiting for it; the others, and those on other fabrics, use the chunk stream. A failed round costs the time
//! until its deadline.

use quorum_proto::v1;
use quorum_scheduler::Seconds;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Cooldown of a fabric after a round that failed although every member reported.
const REST: Seconds = 60.0;
/// Minimum expected throughput of a fabric in bytes per second, including hashing.
const SLOWEST: f64 = 100e6;
/// Extra time after the deadline for a member to report its outcome.
const GRACE: Seconds = 5.0;

/// A worker that waits for a round.
#[derive(Debug)]
struct WaitingWorker {
    fabric: String,
    /// The newest version that the worker holds.
    holds: Option<u64>,
    /// Distinguishes this wait from a later one of the same worker.
    ticket: u64,
    answer: oneshot::Sender<v1::BroadcastReply>,
}

/// A round in progress, with each member's outcome: `None` until it reports, then empty on success or the failure.
#[derive(Debug)]
struct Round {
    version: u64,
    ticket: u64,
    began: Seconds,
    members: BTreeMap<String, Option<String>>,
}

impl Round {
    /// Whether `version` supersedes this round with no failure reported so far.
    /// Its unreported members then do not count as late.
    fn is_overtaken(&self, version: u64) -> bool {
        self.version < version && self.members.values().flatten().all(String::is_empty)
    }
}

#[derive(Debug, Default)]
struct BroadcastState {
    waiting: BTreeMap<String, WaitingWorker>,
    /// By fabric.
    rounds: BTreeMap<String, Round>,
    rests_until: BTreeMap<String, Seconds>,
    tickets: u64,
}

/// The rounds of a run; cheap to clone.
#[derive(Debug, Clone)]
pub struct Broadcasts {
    state: Arc<Mutex<BroadcastState>>,
    began: Instant,
}

impl Default for Broadcasts {
    fn default() -> Self {
        Self { state: Arc::default(), began: Instant::now() }
    }
}

/// The learner's announcement of a round.
#[derive(Debug, Clone)]
pub struct Announced {
    pub learner: String,
    pub fabric: String,
    pub version: u64,
    pub digest: String,
    pub bytes: u64,
    /// Unique id of the communicator.
    pub id: bytes::Bytes,
    /// Timeout for forming the group; time for the transfer is added to it.
    pub seconds: f64,
}

/// How a round ended.
#[derive(Debug, Clone, PartialEq)]
pub struct RoundOutcome {
    pub version: u64,
    /// Members that had not reported by the end.
    pub late: Vec<String>,
    /// (member, reason) for each member that reported a failure.
    pub failed: Vec<(String, String)>,
}

impl Broadcasts {
    fn lock_state(&self) -> MutexGuard<'_, BroadcastState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Seconds {
        self.began.elapsed().as_secs_f64()
    }

    /// Number of workers waiting for a round over `fabric`.
    pub fn waiting(&self, fabric: &str) -> usize {
        self.lock_state().waiting.values().filter(|w| w.fabric == fabric).count()
    }

    /// Waits at most `timeout` for a round over `fabric` of a version newer than `holds`.
    pub async fn wait(
        &self,
        id: &str,
        fabric: &str,
        holds: Option<u64>,
        timeout: Duration,
    ) -> Option<v1::BroadcastReply> {
        let (answer, answered) = oneshot::channel();
        let registration = {
            let mut state = self.lock_state();
            state.tickets += 1;
            let ticket = state.tickets;
            state.waiting.insert(id.to_owned(), WaitingWorker { fabric: fabric.to_owned(), holds, ticket, answer });
            Ticket { state: self.state.clone(), id: id.to_owned(), ticket }
        };
        let round = tokio::time::timeout(timeout, answered).await.ok()?.ok();
        drop(registration);
        round
    }

    /// Starts a round with the waiting workers and schedules its deadline.
    /// The reply has no members if none wait or the fabric is in cooldown.
    pub fn begin(&self, what: Announced) -> v1::BroadcastReply {
        let now = self.now();
        let seconds = what.seconds + what.bytes as f64 / SLOWEST;
        let ticket;
        let reply = {
            let mut state = self.lock_state();
            match state.rounds.remove(&what.fabric) {
                Some(before) if before.is_overtaken(what.version) => {
                    tracing::debug!(version = before.version, fabric = what.fabric, "a newer version came first");
                }
                Some(before) => drop(state.conclude(&what.fabric, before, now)),
                None => {}
            }
            state.rests_until.retain(|_, until| *until > now);
            let members = state.plan(&what);
            if members.len() < 2 {
                return v1::BroadcastReply::default();
            }
            state.tickets += 1;
            ticket = state.tickets;
            let round = Round {
                version: what.version,
                ticket,
                began: now,
                members: members.iter().map(|id| (id.clone(), None)).collect(),
            };
            state.rounds.insert(what.fabric.clone(), round);
            let reply = v1::BroadcastReply {
                version: what.version,
                collective_id: what.id,
                members,
                weights_digest: what.digest,
                weights_bytes: what.bytes,
                seconds,
            };
            for id in reply.members.iter().skip(1) {
                // A worker that has left meanwhile is reported as late at the deadline.
                let _ = state.waiting.remove(id).map(|w| w.answer.send(reply.clone()));
            }
            reply
        };
        let all = self.clone();
        let fabric = what.fabric;
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs_f64((seconds + GRACE).clamp(0.0, 1e6))).await;
            all.end(&fabric, ticket);
        });
        reply
    }

    /// Records `id`'s outcome of the round for `version`. Returns the round's outcome once all members have reported.
    pub fn report(&self, id: &str, fabric: &str, version: u64, failure: String) -> Option<RoundOutcome> {
        let now = self.now();
        let mut state = self.lock_state();
        let round = state.rounds.get_mut(fabric).filter(|r| r.version == version)?;
        *round.members.get_mut(id)? = Some(failure);
        if round.members.values().any(Option::is_none) {
            return None;
        }
        let round = state.rounds.remove(fabric)?;
        Some(state.conclude(fabric, round, now))
    }

    /// Ends a round at its deadline; members that have not reported are late.
    fn end(&self, fabric: &str, ticket: u64) -> Option<RoundOutcome> {
        let now = self.now();
        let mut state = self.lock_state();
        state.rounds.get(fabric).filter(|r| r.ticket == ticket)?;
        let round = state.rounds.remove(fabric)?;
        Some(state.conclude(fabric, round, now))
    }
}

impl BroadcastState {
    /// Members by rank: the learner, then the workers that are still waiting on this fabric and do not hold the
    /// version.
    fn plan(&self, what: &Announced) -> Vec<String> {
        if self.rests_until.contains_key(&what.fabric) {
            return Vec::new();
        }
        let fits = |w: &WaitingWorker| {
            w.fabric == what.fabric && w.holds.is_none_or(|held| held < what.version) && !w.answer.is_closed()
        };
        let workers = self.waiting.iter().filter(|(id, w)| fits(w) && **id != what.learner);
        std::iter::once(&what.learner).chain(workers.map(|(id, _)| id)).cloned().collect()
    }

    /// Logs and returns a round's outcome. Lost members drop out of the next round anyway, but a failure with all
    /// members present would recur, so it puts the fabric into cooldown.
    fn conclude(&mut self, fabric: &str, round: Round, now: Seconds) -> RoundOutcome {
        let mut result = RoundOutcome { version: round.version, late: Vec::new(), failed: Vec::new() };
        let members = round.members.len();
        for (id, outcome) in round.members {
            match outcome {
                None => result.late.push(id),
                Some(failure) if !failure.is_empty() => result.failed.push((id, failure)),
                Some(_) => {}
            }
        }
        let version = round.version;
        let seconds = now - round.began;
        if result.late.is_empty() && result.failed.is_empty() {
            tracing::debug!(version, fabric, members, seconds, "weights broadcast");
            return result;
        }
        if result.late.is_empty() {
            self.rests_until.insert(fabric.to_owned(), now + REST);
        }
        let late = result.late.join(", ");
        let failed = result.failed.iter().map(|(id, why)| format!("{id}: {why}")).collect::<Vec<_>>().join("; ");
        tracing::warn!(
            version,
            fabric,
            members,
            late,
            failed,
            "a weight broadcast failed, so workers download this version"
        );
        result
    }
}

/// Removes a worker from the waiting list when its wait ends, for whatever reason.
struct Ticket {
    state: Arc<Mutex<BroadcastState>>,
    id: String,
    ticket: u64,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.waiting.get(&self.id).is_some_and(|w| w.ticket == self.ticket) {
            state.waiting.remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn announced(version: u64, fabric: &str) -> Announced {
        let learner = "learner".into();
        let fabric = fabric.into();
        let digest = "d".into();
        Announced { learner, fabric, version, digest, bytes: 200_000_000, id: vec![7; 128].into(), seconds: 10.0 }
    }

    /// Registers a waiting worker, which stays eligible while the returned receiver lives.
    fn register(all: &Broadcasts, id: &str, fabric: &str, holds: Option<u64>) -> oneshot::Receiver<v1::BroadcastReply> {
        let (answer, answered) = oneshot::channel();
        let waiting = WaitingWorker { fabric: fabric.to_owned(), holds, ticket: 0, answer };
        all.lock_state().waiting.insert(id.to_owned(), waiting);
        answered
    }

    #[tokio::test]
    async fn a_round_is_of_those_of_the_fabric_who_wait_for_it() {
        let all = Broadcasts::default();
        let mut receivers = vec![
            register(&all, "c", "ib", None),
            register(&all, "a", "ib", Some(3)),
            register(&all, "b", "roce", None),
            register(&all, "d", "ib", Some(4)),
            register(&all, "e", "ib", None),
        ];
        drop(receivers.pop());
        let reply = all.begin(announced(4, "ib"));
        assert_eq!(reply.members, ["learner", "a", "c"], "not: another fabric, one that holds it, one that has gone");
        assert_eq!((reply.version, reply.weights_digest.as_str(), reply.seconds), (4, "d", 12.0));
        let mut answers: Vec<_> = receivers.iter_mut().map(|p| p.try_recv().ok()).collect();
        assert_eq!(answers.remove(0), Some(reply.clone()));
        assert_eq!(answers, [Some(reply), None, None]);
        assert!(all.begin(announced(5, "nvlink")).members.is_empty(), "nobody waits there");
        // The round's members no longer wait, so the next version goes to the remaining workers.
        assert_eq!(all.begin(announced(5, "ib")).members, ["learner", "d"]);
    }

    #[tokio::test]
    async fn who_says_nothing_is_late_and_the_others_go_on() {
        let all = Broadcasts::default();
        let _receivers = [register(&all, "a", "ib", None), register(&all, "b", "ib", None)];
        all.begin(announced(1, "ib"));
        assert_eq!(all.report("a", "ib", 1, "waited 12 s".into()), None);
        assert_eq!(all.report("a", "ib", 7, String::new()), None, "another version");
        assert_eq!(all.report("learner", "ib", 1, "waited 12 s".into()), None);
        let ticket = all.lock_state().rounds["ib"].ticket;
        assert_eq!(all.end("ib", ticket - 1), None, "the clock of a round before");
        let result = all.end("ib", ticket).unwrap();
        assert_eq!((result.late, result.failed.len()), (vec!["b".to_owned()], 2));
        assert_eq!(all.end("ib", ticket), None);
        let _receiver = register(&all, "a", "ib", None);
        assert_eq!(all.begin(announced(2, "ib")).members, ["learner", "a"], "without b it may work");
    }

    #[tokio::test]
    async fn a_round_that_a_newer_version_overtakes_has_nobody_late() {
        let all = Broadcasts::default();
        let _receiver = register(&all, "a", "ib", None);
        all.begin(announced(1, "ib"));
        all.report("learner", "ib", 1, String::new());
        let overtaken = |by| all.lock_state().rounds["ib"].is_overtaken(by);
        assert!(overtaken(2), "a second announcement of the same version is no newer one");
        assert!(!overtaken(1), "a second announcement of the same version is no newer one");
        all.lock_state().rounds.get_mut("ib").unwrap().members.insert("learner".into(), Some("reset".into()));
        assert!(!overtaken(2), "a failure is told all the same");
    }

    #[tokio::test]
    async fn a_fabric_that_fails_with_everybody_there_rests() {
        let all = Broadcasts::default();
        let _receiver = register(&all, "a", "ib", None);
        all.begin(announced(1, "ib"));
        assert_eq!(all.report("learner", "ib", 1, String::new()), None);
        let result = all.report("a", "ib", 1, "another SHA-256".into()).unwrap();
        assert_eq!(result.failed, [("a".to_owned(), "another SHA-256".to_owned())]);
        let _receivers = [register(&all, "a", "ib", None), register(&all, "b", "roce", None)];
        assert!(all.begin(announced(2, "ib")).members.is_empty());
        assert_eq!(all.begin(announced(2, "roce")).members, ["learner", "b"]);
        all.lock_state().rests_until.insert("ib".into(), 0.0);
        assert_eq!(all.begin(announced(3, "ib")).members, ["learner", "a"]);
    }

    #[tokio::test]
    async fn a_wait_that_ends_gives_its_place_up() {
        let all = Broadcasts::default();
        assert_eq!(all.wait("a", "ib", None, Duration::from_millis(20)).await, None);
        assert!(all.lock_state().waiting.is_empty());
        let one = all.clone();
        let two = all.clone();
        let first = tokio::spawn(async move { one.wait("a", "ib", None, Duration::from_secs(60)).await });
        while all.lock_state().waiting.is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let second = tokio::spawn(async move { two.wait("a", "ib", None, Duration::from_secs(60)).await });
        assert_eq!(first.await.unwrap(), None, "it asks anew");
        assert_eq!(all.begin(announced(1, "ib")).members, ["learner", "a"]);
        assert_eq!(second.await.unwrap().unwrap().version, 1);
    }
}
