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

impl LabelsFile {
    /// The decision that follows from an edit, unless it changes nothing.
    pub(super) fn merge_edit(&self, edit: LineEdit, standing: Option<&KnownLabel>) -> Option<KnownLabel> {
        let LineEdit { line, label, last_read, is_taken_back } = edit;
        let written = &line.history.written;
        let showed_standing = standing.is_some_and(|standing| standing.skipped || standing.answer == written.label);
        let edit = Edit {
            base: last_read.as_ref().map_or(written.label.as_deref(), |read| read.answer.as_deref()),
            label,
            has_seen_rivals: written.conflict.is_some() && showed_standing,
            items: self.table.question(line.index).and_then(|question| question.field.items()),
        };

        let Some(standing) = standing else {
            let mut label = edit.label.clone();
            // The sheet still shows corrections that have been undone.
            let shows_undone = written.by_person || last_read.is_some();
            if let Some(voted) = self.last_by_models(line).label.filter(|_| shows_undone && edit.items.is_some()) {
                label.answer = edit.apply(Some(&voted), Side::Edit);
            }
            return (!is_taken_back).then_some(label);
        };

        let mut merged = edit.merge_into(standing);
        if last_read.is_some() && line.descent.revision < self.revisions.published {
            // Only a person can tell a sheet that has stayed open from a copy from before its last edit.
            let as_open_sheet = Version { answer: merged.answer.clone(), place: Place::Sheet };
            let as_copy = Edit { base: written.label.as_deref(), ..edit }.merge_into(standing);
            if as_copy.answer != merged.answer {
                merged = as_copy;
                merged.add_rival(as_open_sheet);
            }
        } else if last_read.is_none() && edit.items.is_none() {
            // `new:` before the written label insists on it.
            merged.add_rival(Version { answer: edit.label.answer, place: Place::Sheet });
            if standing.find_place() == Place::Review && self.may_have_shown_other_label(line) {
                merged.add_rival(Version { answer: standing.answer.clone(), place: Place::Review });
            }
        }
        (!merged.repeats(standing)).then_some(merged)
    }

    /// Whether the sheet may have been open since before the line got its label, which the edit has typed over.
    fn may_have_shown_other_label(&self, line: &TracedLine) -> bool {
        let older = line.descent.tied_revision.and_then(|tied| self.revisions.all[tied].cells.get(&line.descent.row));
        older.is_some_and(|older| older.written.label != line.history.written.label)
    }
}
