//! Marks for a workbook's cells that give a field no value. Like a spreadsheet's own errors, they are a part of the
//! cell's text. Pure.

/// Follows a date whose format hides a part that a spreadsheet may have filled in.
pub(crate) const PARTLY_HIDDEN: &str = " #PARTLY-HIDDEN!";
/// Stands for a blank that another cell covers.
pub(crate) const MERGED: &str = "#MERGED!";

/// Why a marked cell has no value. The reason goes on from its text.
pub(super) fn explain_mark(text: &str) -> Option<&'static str> {
    if text.ends_with(PARTLY_HIDDEN) {
        return Some("is a date whose format may hide its day or year; give the cell another format");
    }
    (text == MERGED).then_some("is covered by another cell; unmerge them")
}

/// What a cell stores.
#[doc(hidden)]
pub fn strip_mark(text: &str) -> &str {
    text.trim_end_matches(PARTLY_HIDDEN).trim_end_matches(MERGED)
}
