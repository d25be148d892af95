//! Checkpoint retention.

use super::RunDir;
use crate::ledger::CheckpointRow;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// A temporary checkpoint counts as abandoned after this long without a write.
const WRITING: Duration = Duration::from_secs(60);

/// The retention policy for checkpoints recorded in the ledger.
#[derive(Debug, Clone)]
pub struct Keep {
    /// Number of newest checkpoints to keep.
    pub newest: usize,
    /// Also keep those at multiples of this step count; 0 = none.
    pub every: u64,
    /// Also keep those at these steps.
    pub chosen: Vec<u64>,
}

impl Keep {
    /// Splits the rows into (retained, removed).
    pub fn part<'a>(&self, newest_first: &'a [CheckpointRow]) -> (Vec<&'a CheckpointRow>, Vec<&'a CheckpointRow>) {
        let lasting = |steps: u64| (self.every > 0 && steps.is_multiple_of(self.every)) || self.chosen.contains(&steps);
        let mut stay = Vec::new();
        let mut go = Vec::new();
        for (index, row) in newest_first.iter().enumerate() {
            if index < self.newest || lasting(row.steps) { stay.push(row) } else { go.push(row) }
        }
        (stay, go)
    }
}

impl RunDir {
    /// Removes checkpoints that the ledger does not record (INV-10), except those being written: a learner may outlive
    /// its coordinator.
    pub fn remove_unnamed_checkpoints(&self, named: &[CheckpointRow]) {
        let named: BTreeSet<&str> = named.iter().map(|c| c.name.as_str()).collect();
        self.remove_checkpoints(|name| !named.contains(name) && !self.in_the_making(name));
    }

    /// Whether this is a temporary checkpoint that was written to within the last minute.
    fn in_the_making(&self, name: &str) -> bool {
        let dir = self.path.join("checkpoints").join(name);
        // A future timestamp comes from another machine's clock, and counts as fresh.
        let fresh = |path: &Path| {
            let written = fs::metadata(path).and_then(|m| m.modified());
            written.is_ok_and(|at| at.elapsed().map_or(true, |age| age < WRITING))
        };
        let files = || fs::read_dir(&dir).into_iter().flatten().flatten();
        name.starts_with(".tmp-") && (fresh(&dir) || files().any(|file| fresh(&file.path())))
    }

    /// Removes recorded checkpoints that `keep` does not retain.
    /// Unrecorded ones stay, since they may still be in progress.
    pub fn prune_checkpoints(&self, newest_first: &[CheckpointRow], keep: &Keep) {
        let old: BTreeSet<&str> = keep.part(newest_first).1.into_iter().map(|c| c.name.as_str()).collect();
        self.remove_checkpoints(|name| old.contains(name));
    }

    fn remove_checkpoints(&self, unwanted: impl Fn(&str) -> bool) {
        let Ok(entries) = fs::read_dir(self.path.join("checkpoints")) else { return };
        for entry in entries.flatten() {
            if entry.file_name().to_str().is_some_and(&unwanted)
                && let Err(e) = fs::remove_dir_all(entry.path())
            {
                tracing::warn!("cannot remove {}: {e}", entry.path().display());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;

    #[test]
    fn beside_the_newest_those_of_every_nth_step_and_the_chosen_stay() {
        let row = |steps: u64| CheckpointRow { name: format!("step-{steps:06}"), steps, manifest: String::new() };
        let rows: Vec<CheckpointRow> = (1..=7).rev().map(|i| row(i * 10)).collect();
        let stay = |every, chosen: &[u64]| {
            let keep = Keep { newest: 2, every, chosen: chosen.into() };
            let (stay, go) = keep.part(&rows);
            assert_eq!(stay.len() + go.len(), rows.len());
            stay.iter().map(|r| r.steps).collect::<Vec<_>>()
        };
        assert_eq!(stay(0, &[]), [70, 60]);
        assert_eq!(stay(20, &[]), [70, 60, 40, 20]);
        assert_eq!(stay(0, &[30]), [70, 60, 30]);
        assert_eq!(stay(0, &[10, 50]), [70, 60, 50, 10]);
        assert_eq!(stay(40, &[70]), [70, 60, 40]);
    }

    #[test]
    fn checkpoints_that_nobody_names_go() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = RunDir::create(tmp.path()).unwrap();
        let names = ["step-000001", "step-000002", "step-000003", ".tmp-step-000004"];
        names.iter().for_each(|n| fs::create_dir(dir.checkpoint(n)).unwrap());
        let named: Vec<CheckpointRow> = [(3, "step-000003"), (2, "step-000002"), (1, "step-000001")]
            .map(|(steps, name)| CheckpointRow { name: name.into(), steps, manifest: String::new() })
            .into();
        dir.prune_checkpoints(&named, &Keep { newest: 2, every: 0, chosen: Vec::new() });
        let there = |n: &str| dir.checkpoint(n).exists();
        assert_eq!(names.map(there), [false, true, true, true]);
        dir.remove_unnamed_checkpoints(&named[..1]);
        assert_eq!(names.map(there), [false, false, true, true], "one may be in the making");
        let making = File::open(dir.checkpoint(".tmp-step-000004")).unwrap();
        making.set_modified(std::time::SystemTime::now() - 2 * WRITING).unwrap();
        dir.remove_unnamed_checkpoints(&named[..1]);
        assert_eq!(names.map(there), [false, false, true, false]);
    }
}
