//! A full disk pauses the run. Whoever cannot write tries again by itself; here it is said, nobody is held to be late meanwhile, and it has an end.

use quorum_scheduler::{Seconds, Waiting};
use std::collections::BTreeMap;

/// After so long without room the run ends, to be resumed.
const PATIENCE: Seconds = 3600.0;

/// Since when something cannot be written, and what members say of their disks.
#[derive(Debug, Default)]
pub(super) struct Pause {
    since: Option<Seconds>,
    /// By member, as its heartbeats say.
    members: BTreeMap<String, String>,
}

/// What follows from a look at the disks.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Room {
    /// There is some, as before.
    Enough,
    /// There is none, or again some: nobody is late. What is to be said of it, if it is new.
    Short(Option<String>),
    /// For too long: why the run ends.
    GivenUp(String),
}

impl Pause {
    /// Notes what a member says of its disk.
    pub(super) fn hear(&mut self, id: &str, full: String) {
        if full.is_empty() {
            self.members.remove(id);
        } else {
            self.members.insert(id.to_owned(), full);
        }
    }

    /// What one of the members cannot write; those that are none any more are forgotten.
    pub(super) fn heard(&mut self, is_member: impl Fn(&str) -> bool) -> Option<String> {
        self.members.retain(|id, _| is_member(id));
        self.members.values().next().cloned()
    }

    /// Begins, ends or gives up a pause. `full`: what cannot be written.
    pub(super) fn look(&mut self, now: Seconds, full: Option<String>) -> Room {
        match (full, self.since) {
            (None, None) => Room::Enough,
            (None, Some(_)) => {
                self.since = None;
                Room::Short(Some("there is room on the disk again: the run continues".into()))
            }
            (Some(what), None) => {
                self.since = Some(now);
                Room::Short(Some(format!(
                    "disk full: {what} cannot be written; free some space, and the run will continue automatically"
                )))
            }
            (Some(what), Some(since)) if now - since > PATIENCE => {
                let minutes = PATIENCE / 60.0;
                Room::GivenUp(format!("the disk was full for {minutes:.0} minutes: {what} cannot be written"))
            }
            (Some(_), Some(_)) => Room::Short(None),
        }
    }

    /// As a wait like others.
    pub(super) fn waiting(&self, now: Seconds) -> Option<Waiting> {
        self.since.map(|since| Waiting {
            whom: Waiting::ROOM.to_owned(),
            seconds: now - since,
            limit: PATIENCE,
            own: true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_once_and_given_up_after_an_hour() {
        let mut pause = Pause::default();
        assert_eq!(pause.look(0.0, None), Room::Enough);
        let full = || Some("ledger.db".to_owned());
        assert!(matches!(pause.look(1.0, full()), Room::Short(Some(told)) if told.contains("ledger.db")));
        assert_eq!((pause.look(2.0, full()), pause.waiting(3.0).map(|w| w.seconds)), (Room::Short(None), Some(2.0)));
        assert!(matches!(pause.look(3602.0, full()), Room::GivenUp(why) if why.contains("60 minutes")));
        assert!(matches!(pause.look(3603.0, None), Room::Short(Some(told)) if told.contains("continue")));
        assert_eq!((pause.look(3604.0, None), pause.waiting(3604.0).is_none()), (Room::Enough, true));
    }

    #[test]
    fn members_that_are_gone_have_no_say() {
        let mut pause = Pause::default();
        pause.hear("a", "/tmp".into());
        pause.hear("b", "/var".into());
        assert_eq!(pause.heard(|id| id == "b").as_deref(), Some("/var"));
        pause.hear("b", String::new());
        assert_eq!(pause.heard(|_| true), None);
    }
}
