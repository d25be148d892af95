//! Pauses the run while a disk is full. Writers retry by themselves; this module reports the pause, suspends deadlines
//! and limits its length.

use quorum_scheduler::{Seconds, Waiting};
use std::collections::BTreeMap;

/// After the disk has been full for this long, the run ends and must be resumed.
const DISK_FULL_TIMEOUT: Seconds = 3600.0;

/// When the current pause began, and which members report a full disk.
#[derive(Debug, Default)]
pub(super) struct Pause {
    since: Option<Seconds>,
    /// What each member cannot write, according to its heartbeats.
    members: BTreeMap<String, String>,
}

/// The result of checking the disks.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DiskSpace {
    /// There is free space, as before.
    Enough,
    /// A disk is full or has just been freed, so deadlines are extended. Holds a message if the state changed.
    Short(Option<String>),
    /// A disk has been full for too long. Holds the reason for ending the run.
    GivenUp(String),
}

impl Pause {
    /// Records what a member cannot write; `full` is empty if its disk has space.
    pub(super) fn note_disk_full(&mut self, id: &str, full: String) {
        if full.is_empty() {
            self.members.remove(id);
        } else {
            self.members.insert(id.to_owned(), full);
        }
    }

    /// Returns what one of the members cannot write, and forgets former members.
    pub(super) fn find_full_disk(&mut self, is_member: impl Fn(&str) -> bool) -> Option<String> {
        self.members.retain(|id, _| is_member(id));
        self.members.values().next().cloned()
    }

    /// Starts, ends or times out a pause. `full` names what cannot be written.
    pub(super) fn look(&mut self, now: Seconds, full: Option<String>) -> DiskSpace {
        match (full, self.since) {
            (None, None) => DiskSpace::Enough,
            (None, Some(_)) => {
                self.since = None;
                DiskSpace::Short(Some("there is room on the disk again: the run continues".into()))
            }
            (Some(what), None) => {
                self.since = Some(now);
                DiskSpace::Short(Some(format!(
                    "disk full: {what} cannot be written; free some space, and the run will continue automatically"
                )))
            }
            (Some(what), Some(since)) if now - since > DISK_FULL_TIMEOUT => {
                let minutes = DISK_FULL_TIMEOUT / 60.0;
                DiskSpace::GivenUp(format!("the disk was full for {minutes:.0} minutes: {what} cannot be written"))
            }
            (Some(_), Some(_)) => DiskSpace::Short(None),
        }
    }

    /// Leaves `seconds` in which the coordinator was stalled out of the pause. Its writers could not try again then,
    /// and the user may have suspended the run in order to free some space.
    pub(super) fn forgive(&mut self, seconds: Seconds) {
        if let Some(since) = &mut self.since {
            *since += seconds;
        }
    }

    /// The pause as a `Waiting`, for status output.
    pub(super) fn waiting(&self, now: Seconds) -> Option<Waiting> {
        self.since.map(|since| Waiting {
            whom: Waiting::DISK_SPACE.to_owned(),
            seconds: now - since,
            limit: DISK_FULL_TIMEOUT,
            own: true,
            lost: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_once_and_given_up_after_an_hour() {
        let mut pause = Pause::default();
        assert_eq!(pause.look(0.0, None), DiskSpace::Enough);
        let full = || Some("ledger.db".to_owned());
        assert!(matches!(pause.look(1.0, full()), DiskSpace::Short(Some(message)) if message.contains("ledger.db")));
        assert_eq!(
            (pause.look(2.0, full()), pause.waiting(3.0).map(|w| w.seconds)),
            (DiskSpace::Short(None), Some(2.0))
        );
        assert!(matches!(pause.look(3602.0, full()), DiskSpace::GivenUp(why) if why.contains("60 minutes")));
        assert!(matches!(pause.look(3603.0, None), DiskSpace::Short(Some(message)) if message.contains("continue")));
        assert_eq!((pause.look(3604.0, None), pause.waiting(3604.0).is_none()), (DiskSpace::Enough, true));
    }

    #[test]
    fn time_in_which_the_run_was_suspended_does_not_count() {
        let mut pause = Pause::default();
        let full = || Some("ledger.db".to_owned());
        pause.look(10.0, full());
        pause.forgive(7200.0);
        assert_eq!(pause.look(10_809.0, full()), DiskSpace::Short(None));
        assert!(matches!(pause.look(10_811.0, full()), DiskSpace::GivenUp(_)));
    }

    #[test]
    fn members_that_are_gone_have_no_say() {
        let mut pause = Pause::default();
        pause.note_disk_full("a", "/tmp".into());
        pause.note_disk_full("b", "/var".into());
        assert_eq!(pause.find_full_disk(|id| id == "b").as_deref(), Some("/var"));
        pause.note_disk_full("b", String::new());
        assert_eq!(pause.find_full_disk(|_| true), None);
    }
}
