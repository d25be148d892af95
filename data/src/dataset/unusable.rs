//! Refuses a data set of which much cannot be used, since a result on the rest would pass for one on all of it.

use super::Dataset;
use crate::fault::{Fault, SkippedRow};
use quorum_core::text::count;

/// The reason for skipping an image that a partly labelled data set leaves out on purpose.
pub const NO_LABELLED_FIELD: &str = "none of its fields has a label";
/// Fewer skipped rows never stop a command.
const MIN_SKIPPED: u64 = 5;

/// Whether a command refuses data of which `skipped` of `all` rows cannot be used.
pub fn skips_too_many(skipped: u64, all: u64, max_share: f64) -> bool {
    skipped >= MIN_SKIPPED && skipped as f64 > max_share * all as f64
}

impl Dataset {
    /// # Errors
    /// More than `max_share` of the rows are skipped. The message names the commonest cause.
    pub fn check_skipped(&self, max_share: f64) -> Result<(), String> {
        let rows = self.input_rows();
        let unlabelled = rows.skipped.iter().filter(|row| row.reason == NO_LABELLED_FIELD).count() as u64;
        let mut by_kind = rows.by_kind.clone();
        by_kind.entry(Fault::UNFIT).and_modify(|unfit| *unfit -= unlabelled);
        let skipped: u64 = by_kind.values().sum();
        let all = rows.len() as u64 + rows.skipped_count();
        if !skips_too_many(skipped, all, max_share) {
            return Ok(());
        }

        let (kind, alike) = by_kind.into_iter().max_by_key(|(_, alike)| *alike).unwrap_or_default();
        let is_example = |row: &&SkippedRow| row.kind == kind && row.reason != NO_LABELLED_FIELD;
        let example = rows.skipped_rows.iter().find(is_example).map_or_else(|| kind.to_owned(), ToString::to_string);
        Err(format!(
            "{skipped} of {} cannot be used, {alike} of them for a cause like this: {example}. `quorum data show` lists \
             them; to go on without them, add --set data.max_skipped=1",
            count(all, "row")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OpenOptions;

    fn check(good: usize, missing: usize, broken: usize) -> Result<(), String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("d.jsonl");
        let lines = [
            "{\"question\": \"Why?\"}\n".repeat(good),
            "{\"question\n".repeat(broken),
            "{\"question\": \"What?\", \"image\": \"gone.png\"}\n".repeat(missing),
        ];
        std::fs::write(&file, lines.concat()).unwrap();
        Dataset::open(&file, &OpenOptions::default()).unwrap().check_skipped(0.2)
    }

    #[test]
    fn over_a_fifth_and_at_least_five_rows_are_too_many() {
        assert_eq!(check(20, 5, 0), Ok(()));
        assert_eq!(check(1, 4, 0), Ok(()));
        let refusal = check(19, 3, 2).unwrap_err();
        assert!(refusal.starts_with("5 of 24 rows cannot be used, 3 of them"), "{refusal}");
        assert!(refusal.contains("gone.png"), "{refusal}");
    }
}
