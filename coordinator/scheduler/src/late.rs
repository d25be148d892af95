//! Deadlines for the run's waits, and messages that name the late process when a deadline passes.

use super::Seconds;
use super::members::named;
use super::phase::Phase;
use super::run::RunState;
use super::unusable::ONE_BUILD;
use quorum_proto::v1::Role;

/// The run times out, naming the lease holders, after this many lease durations without an accepted answer.
const BARREN_LEASES: f64 = 5.0;
/// Maximum number of barred workers named in a waiting message.
const NAMED: usize = 3;

/// What the run is waiting for.
#[derive(Debug, Clone, PartialEq)]
pub struct Waiting {
    /// A description, e.g. `a learner and rollout workers`.
    pub whom: String,
    /// Time waited so far; the run gives up after `limit`.
    pub seconds: Seconds,
    pub limit: Seconds,
    /// The awaited process is a working member or a child of this coordinator, so the user need not start anything.
    pub own: bool,
}

impl Waiting {
    /// The value of `whom` while the disk is full.
    pub const DISK_SPACE: &str = "room on the disk";
}

impl RunState {
    /// Returns what the run is blocked on, if anything. `launched` is as for [`RunState::late`].
    pub fn waiting(&self, now: Seconds, launched: &[(String, u32)]) -> Option<Waiting> {
        if self.phase == Phase::Complete {
            return None;
        }
        let own = |kinds: &[&str]| kinds.iter().all(|kind| launched.iter().any(|(name, _)| name.starts_with(kind)));
        let since = |at: Seconds| (now - at).max(0.0);
        let nobody = self.board.open() > 0 && self.members.count(Role::RolloutWorker) == 0;
        let learner = self.needs_learner() && !self.group_formed();
        let join = self.terms.join_seconds;
        let step = self.terms.step_seconds;
        let of = |whom: String, seconds, limit, own| Some(Waiting { whom, seconds, limit, own });
        match (learner, nobody) {
            (true, _) => {
                let ranks = match (self.terms.ranks, self.missing_ranks()) {
                    (0 | 1, _) => "a learner".to_owned(),
                    (n, absent) => format!("learner ranks {} of {n}", list(&absent)),
                };
                let whom = if nobody { format!("{ranks} and rollout workers") } else { ranks };
                let kinds: &[&str] = if nobody { &["learner", "worker"] } else { &["learner"] };
                of(whom, since(self.learner_gone_at), join, own(kinds))
            }
            // Workers cannot be late while there are no weights to sample from.
            (false, _) if self.served != Some(self.committed) => {
                let whom = format!("the learner to load {}", crate::model_after(self.committed));
                of(whom, since(self.progress_at), step, true)
            }
            (false, true) => {
                let unfit: Vec<String> = self.barred().take(NAMED).map(|(id, _)| self.who(id)).collect();
                let own = unfit.is_empty() && own(&["worker"]);
                let others = if unfit.is_empty() { String::new() } else { format!(" other than {}", unfit.join(", ")) };
                of(format!("rollout workers{others}"), since(self.workers_gone_at.max(self.progress_at)), join, own)
            }
            (false, false) => None,
        }
    }

    /// Returns an error message if a wait has timed out.
    /// `launched` lists this coordinator's children as (name, process id).
    pub fn late(&self, now: Seconds, launched: &[(String, u32)]) -> Option<String> {
        if self.phase == Phase::Complete {
            return None;
        }
        let served = self.served == Some(self.committed);
        if self.needs_learner() && !self.group_formed() {
            return self.late_ranks(now, launched);
        }
        if self.group_formed() && (!served || self.is_learners_turn() || matches!(self.phase, Phase::Train { .. })) {
            let limit = self.terms.step_seconds;
            return (now - self.progress_at > limit).then(|| {
                let who = self.slowest().join(", ");
                let phase = self.phase.describe();
                format!(
                    "learner {who} has made no progress for {limit:.0} s while {phase} (cluster.step_seconds sets the \
                     limit)"
                )
            });
        }
        self.late_workers(now, launched)
    }

    fn late_ranks(&self, now: Seconds, launched: &[(String, u32)]) -> Option<String> {
        let join = self.terms.join_seconds;
        (now - self.learner_gone_at > join).then(|| {
            let ranks = self.terms.ranks;
            let absent = self.missing_ranks();
            let who = match ranks {
                0 | 1 => "no learner has joined".to_owned(),
                _ if absent.len() == 1 => format!("learner rank {} of {ranks} has not joined its group", absent[0]),
                _ => format!("learner ranks {} of {ranks} have not joined their group", list(&absent)),
            };
            let how = match ranks {
                0 | 1 => "start one with `learner --coordinator URL`, or use --workers N".to_owned(),
                n => {
                    format!("start all with `mpirun -n {n} learner --coordinator URL`, or use --workers N --ranks {n}")
                }
            };
            format!(
                "{who} for {join:.0} s while {}; {} (cluster.join_seconds sets the limit)",
                self.phase.describe(),
                missing(launched, "learner", &how)
            )
        })
    }

    /// Names the learner ranks at the lowest version (all ranks if none is behind).
    fn slowest(&self) -> Vec<String> {
        let least = self.members.learners().map(|(_, m)| m.version).min();
        let behind = self.members.learners().filter(|(_, m)| Some(m.version) == least);
        behind.map(|(id, _)| self.who(id)).collect()
    }

    /// Formats a member's id and process id for messages.
    pub(super) fn who(&self, id: &str) -> String {
        named(id, self.members.get(id).map_or(0, |m| m.pid))
    }

    /// (id, reason) of each worker that is barred from further prompts.
    fn barred(&self) -> impl Iterator<Item = (&str, &str)> {
        self.members.iter().filter_map(|(id, m)| Some((id.as_str(), m.unfit.as_deref()?)))
    }

    pub(super) fn needs_learner(&self) -> bool {
        self.served != Some(self.committed) || self.committed < self.terms.steps
    }

    fn late_workers(&self, now: Seconds, launched: &[(String, u32)]) -> Option<String> {
        if self.board.open() == 0 || self.lacking().is_some() {
            return None;
        }
        let join = self.terms.join_seconds;
        let barren = BARREN_LEASES * self.terms.lease_seconds;
        if self.members.count(Role::RolloutWorker) == 0 {
            return (now - self.workers_gone_at.max(self.progress_at) > join).then(|| {
                if let Some((_, reason)) = self.barred().next() {
                    return format!(
                        "{reason}; no other rollout worker has joined for {join:.0} s (cluster.join_seconds sets the \
                         limit). {ONE_BUILD}"
                    );
                }
                let cure = "start one with `rollout-worker --coordinator URL`, or use --workers N";
                format!(
                    "no rollout worker has joined for {join:.0} s while {}; {} (cluster.join_seconds sets the limit)",
                    self.phase.describe(),
                    missing(launched, "worker", cure)
                )
            });
        }
        (now - self.progress_at > barren).then(|| {
            let holders: Vec<String> = self.board.holders().iter().map(|id| self.who(id)).collect();
            let workers = self.members.iter().filter(|(_, m)| m.role == Role::RolloutWorker);
            let all: Vec<String> = workers.map(|(id, _)| self.who(id)).collect();
            format!(
                "no answer has arrived for {barren:.0} s while {}; late: {} (cluster.lease_seconds sets the limit)",
                self.phase.describe(),
                if holders.is_empty() { format!("{}, none asks for work", all.join(", ")) } else { holders.join(", ") }
            )
        })
    }
}

fn list(ranks: &[u32]) -> String {
    ranks.iter().map(u32::to_string).collect::<Vec<_>>().join(", ")
}

/// Names the launched children of this `kind` as late, or returns `cure` if none were launched.
fn missing(launched: &[(String, u32)], kind: &str, cure: &str) -> String {
    let names = launched.iter().filter(|(name, _)| name.starts_with(kind)).map(|(name, pid)| named(name, *pid));
    let late: Vec<String> = names.collect();
    if late.is_empty() { cure.to_owned() } else { format!("late: {}; see its log in RUN_DIR/logs", late.join(", ")) }
}
