//! Puts labels from files, journals and their copies in ledgers into the order in which they were decided. Pure.

use crate::decisions::{last_decisions, merge_decisions};
use quorum_votes::known::{KnownLabel, Origin};
use std::collections::{HashMap, HashSet};

/// The labels of one entry of `teacher.known_labels`.
#[derive(Default)]
pub(super) struct Source {
    /// Those that a run began with.
    pub copies: Vec<KnownLabel>,
    /// Those of its journal, and those that were taken back there.
    pub decisions: Vec<KnownLabel>,
    pub undone: Vec<KnownLabel>,
    /// The table or labels' file that was read, and its labels with the time at which it was saved.
    pub file: Option<String>,
    pub cells: Vec<KnownLabel>,
    pub is_table: bool,
    /// Whether it is the run that the new one replaces. It has no place in the user's order of sources.
    pub is_own: bool,
}

/// All labels, oldest first. A file that is read now replaces what runs have copied from it for the present rows.
pub(super) fn merge_sources(mut sources: Vec<Source>, is_present: impl Fn(&KnownLabel) -> bool) -> Vec<KnownLabel> {
    let mut copies = Vec::from_iter(sources.iter().flat_map(|source| &source.copies).cloned());
    copies.sort_by_key(|copy| copy.decided);
    let mut readings = Vec::from_iter(sources.iter().flat_map(|source| &source.decisions).chain(&copies).cloned());
    readings.sort_by_key(|reading| reading.decided);
    let own = sources.iter().find(|source| source.is_own);
    let own_journal = own.map(|own| own.decisions.clone()).unwrap_or_default();
    let own_file = own.and_then(|own| own.file.clone());
    let mut void = Vec::from_iter(sources.iter().flat_map(|source| &source.undone).cloned());
    for source in sources.iter_mut().filter(|source| !source.is_table && source.file.is_some()) {
        void.extend(backdate_edits(source, &readings));
    }
    let originals = date_originals(&sources, &copies);
    let files: HashSet<&String> = sources.iter().filter_map(|source| source.file.as_ref()).collect();
    copies.retain(|copy| !(is_present(copy) && copy.source.as_ref().is_some_and(|file| files.contains(file))));
    let mut merged = merge_decisions(&copies, &originals, &void);
    merged.extend(overrule_journal(&merged, &own_journal, own_file.as_ref()));
    merged.sort_by_key(|label| label.decided);
    merged
}

/// An edit of a labels' file is dated by the file's last save, also when it enters the journal. If another run has read
/// it before, it gets the time of that reading back. `readings` are oldest first. Returns those edits as they were,
/// since their copies must not count either.
fn backdate_edits(source: &mut Source, readings: &[KnownLabel]) -> Vec<KnownLabel> {
    let mut by_item = HashMap::<&str, Vec<&KnownLabel>>::new();
    for reading in readings.iter().filter(|reading| reading.source == source.file && reading.origin != Origin::Given) {
        by_item.entry(&reading.item).or_default().push(reading);
    }
    let mut replaced = Vec::new();
    for edit in source.decisions.iter_mut().chain(&mut source.cells).filter(|edit| !edit.skipped) {
        let Some(readings) = by_item.get_mut(edit.item.as_str()) else { continue };
        // Each reading is used up by the next decision, since a person may give the same answer again later.
        let earlier = readings.partition_point(|reading| reading.decided <= edit.decided);
        let unchanged = readings.drain(..earlier).rev().take_while(|reading| reading.answer == edit.answer);
        if let Some(first) = unchanged.last() {
            replaced.push(edit.clone());
            edit.decided = first.decided;
            edit.source.clone_from(&source.file);
        }
    }
    replaced
}

/// A review reads its run's `journal` with the times that it has there. So a label that is later only than a backdated
/// decision is repeated after that. As a copy from the run's `file`, the repetition lasts only until the next run.
fn overrule_journal(merged: &[KnownLabel], journal: &[KnownLabel], file: Option<&String>) -> Vec<KnownLabel> {
    let standing = last_decisions(merged);
    let mut repeated = Vec::new();
    for (item, decision) in last_decisions(journal) {
        let Some(&label) = standing.get(item) else { continue };
        if label.decided < decision.decided && label.answer != decision.answer {
            let decided = decision.decided.map(|time| time.saturating_add(1));
            repeated.push(KnownLabel { decided, source: file.cloned(), ..label.clone() });
        }
    }
    repeated
}

/// The decisions and cells of all sources in order. A file does not tell when a cell was filled in, so a cell keeps the
/// time of its copy until it changes. A table's cells also win over the sources before it, and new ones yield to the
/// reviews after it.
fn date_originals(sources: &[Source], copies: &[KnownLabel]) -> Vec<KnownLabel> {
    let is_cell = |copy: &&KnownLabel| copy.source.is_some() || copy.origin == Origin::Given;
    let by_file: HashMap<_, _> = copies.iter().filter(is_cell).map(|c| ((c.source.as_ref(), &c.item), c)).collect();
    let by_item: HashMap<_, _> = copies.iter().filter(is_cell).map(|copy| (&copy.item, copy)).collect();
    let mut latest = HashMap::<String, Option<u64>>::new();
    let mut originals = Vec::new();
    for (at, source) in sources.iter().enumerate() {
        let yields = source.is_table && sources[at + 1..].iter().any(|later| !later.is_table && !later.is_own);
        let start = originals.len();
        originals.extend_from_slice(&source.decisions);
        for cell in &source.cells {
            let of_any_file = by_item.get(&cell.item).filter(|_| source.is_table);
            let decided = match by_file.get(&(source.file.as_ref(), &cell.item)).or(of_any_file) {
                Some(copy) if copy.answer == cell.answer && source.is_table => copy.decided,
                Some(copy) => cell.decided.max(copy.decided),
                None => cell.decided.filter(|_| !yields),
            };
            let before = latest.get(&cell.item).copied().flatten().filter(|_| source.is_table);
            let copied = of_any_file.and_then(|copy| copy.decided);
            originals.push(KnownLabel {
                decided: decided.max(before).max(copied),
                source: source.file.clone(),
                ..cell.clone()
            });
        }
        for label in source.copies.iter().chain(&originals[start..]) {
            let time = latest.entry(label.item.clone()).or_default();
            *time = label.decided.max(*time);
        }
    }
    originals
}

#[cfg(test)]
mod tests {
    use super::*;

    fn label(answer: &str, time: u64) -> KnownLabel {
        KnownLabel { decided: Some(time), ..KnownLabel::new(&Default::default(), Some(answer.into()), Origin::Picked) }
    }

    fn table(name: &str, answer: &str, saved: u64) -> Source {
        Source { file: Some(name.into()), cells: vec![label(answer, saved)], is_table: true, ..Source::default() }
    }

    fn review(answer: &str, time: u64) -> Source {
        Source { decisions: vec![label(answer, time)], ..Source::default() }
    }

    fn winner<const N: usize>(sources: [Source; N]) -> String {
        merge_sources(sources.into(), |_| true).pop().and_then(|label| label.answer).unwrap_or_default()
    }

    #[test]
    fn tables_rank_by_their_place_and_reviews_by_their_time() {
        assert_eq!(winner([table("a", "plum", 9), table("b", "pear", 1)]), "pear");
        assert_eq!(winner([table("a", "plum", 9), review("pear", 1)]), "pear");
        assert_eq!(winner([review("plum", 9), table("a", "pear", 1)]), "pear");
        assert_eq!(winner([review("pear", 9), review("plum", 1)]), "pear");
    }

    #[test]
    fn a_cell_is_as_old_as_its_last_change() {
        let copies = merge_sources(vec![table("a", "plum", 1)], |_| true);
        let own = || Source { copies: copies.clone(), is_own: true, ..review("melon", 5) };
        assert_eq!(winner([table("a", "plum", 9), own()]), "melon");
        assert_eq!(winner([table("a", "pear", 9), own()]), "pear");
        let emptied = Source { cells: Vec::new(), ..table("a", "", 9) };
        assert_eq!(winner([emptied, Source { decisions: Vec::new(), ..own() }]), "");
    }

    #[test]
    fn an_edit_keeps_its_age_in_the_journal_until_it_is_typed_again() {
        let edited = |time| Source { is_table: false, ..table("a", "plum", time) };
        let taken_up = || Source { file: Some("a".into()), copies: vec![label("plum", 7)], ..review("plum", 7) };
        let mut copies = merge_sources(vec![edited(1)], |_| true);
        for _ in 0..3 {
            let own = || Source { copies: copies.clone(), is_own: true, ..review("melon", 5) };
            assert_eq!(winner([edited(9), own()]), "melon");
            assert_eq!(winner([taken_up(), own()]), "melon");
            let typed_again = Source { decisions: vec![label("plum", 7), label("pear", 8)], ..edited(9) };
            assert_eq!(winner([typed_again, own()]), "plum");
            copies = merge_sources(vec![taken_up(), own()], |_| true);
        }
    }

    #[test]
    fn a_copy_outlives_its_journal_but_not_an_undo() {
        let copy = || Source { copies: vec![label("plum", 1)], ..Source::default() };
        assert_eq!(winner([Source::default(), copy()]), "plum");
        assert_eq!(winner([Source { undone: vec![label("plum", 1)], ..Source::default() }, copy()]), "");
    }
}
