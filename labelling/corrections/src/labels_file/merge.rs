//! Finds what the sheet showed before a cell was changed, and merges the change with the label that stands.

use super::{LabelsFile, TracedLine};
use quorum_votes::known::{Edit, KnownLabel, Place, Version};
use quorum_votes::lists::Side;

/// A cell that differs from its last reading.
pub(super) struct LineEdit<'a> {
    pub line: &'a TracedLine<'a>,
    pub label: KnownLabel,
    /// What the cell held at that reading, unless that is what was written.
    pub last_read: Option<KnownLabel>,
    /// Whether it holds what was written again.
    pub is_taken_back: bool,
}

impl LineEdit<'_> {
    /// What the cell showed before.
    pub fn find_base(&self) -> Version {
        self.last_read.as_ref().map_or_else(|| self.line.written.to_version(), KnownLabel::to_version)
    }
}

impl LabelsFile {
    /// The decision that follows from an edit, unless it changes nothing.
    pub(super) fn merge_edit(&self, edit: LineEdit, standing: Option<&KnownLabel>) -> Option<KnownLabel> {
        let base = edit.find_base();
        let LineEdit { line, label, last_read, is_taken_back } = edit;
        if !line.descent.is_named && line.descent.has_varied {
            // The cell may be from any revision.
            return add_doubt(standing, label);
        }
        let written = line.written;
        let showed_standing = standing.is_some_and(|standing| standing.skipped || standing.answer == written.label);
        let items = self.table.question(line.index).and_then(|question| question.field.items());
        let edit = Edit { base, label, has_seen_rivals: written.conflict.is_some() && showed_standing, items };

        let Some(standing) = standing else {
            let mut label = edit.label.clone();
            // The sheet still shows corrections that have been undone.
            let voted = self.last_by_models(line).to_version();
            if (written.by_person || last_read.is_some()) && items.is_some() && voted.answer.is_some() {
                label.set_answer(edit.apply(&voted, Side::Edit));
            }
            return (!is_taken_back).then_some(label);
        };

        let mut merged = edit.merge_into(standing);
        if last_read.is_some() && line.descent.revision < self.revisions.published {
            // Only a person can tell a value that was typed back from a copy of the file from before that edit.
            let as_typed_back = Version { place: Place::OutdatedSheet, ..merged.to_version() };
            let mut label = edit.label.clone();
            let since_written = Edit { base: written.to_version(), label: label.clone(), ..edit };
            label.set_answer(since_written.apply(&edit.base, Side::Edit));
            merged = Edit { label, ..edit }.merge_into(standing);
            merged.add_rival(as_typed_back);
        } else if last_read.is_none() && items.is_none() {
            // `new:` before the written label insists on it.
            merged.add_rival(edit.label.to_version());
        }
        (!merged.repeats(standing)).then_some(merged)
    }
}

/// Keeps the label that stands, or the voters', and makes the `doubtful` one its rival. `None` if it is none.
pub(super) fn add_doubt(standing: Option<&KnownLabel>, doubtful: KnownLabel) -> Option<KnownLabel> {
    let rival = doubtful.to_version();
    let Some(standing) = standing else {
        let mut skip = KnownLabel { skipped: true, as_text: None, rivals: vec![rival], ..doubtful };
        skip.set_answer(Version::default());
        return Some(skip);
    };
    let mut label = KnownLabel { place: standing.find_place(), origin: doubtful.origin, ..standing.clone() };
    label.add_rival(rival);
    (!label.repeats(standing)).then_some(label)
}
