//! Marks for a workbook's cells that give a field no value. Like a spreadsheet's own errors, they are a part of the
//! cell's text. Pure.

use super::Reading;

/// Follows a date whose format hides a part that a spreadsheet may have filled in.
pub(crate) const PARTLY_HIDDEN: &str = " #PARTLY-HIDDEN!";
/// Stands for a blank that another cell covers.
pub(crate) const MERGED: &str = "#MERGED!";

impl Reading {
    /// Follows the name of an error, to tell it from a text such as `#N/A`.
    pub(crate) const ERROR_MARK: &str = " #ERROR!";
    /// Stands for a formula that is stored without its result.
    pub(crate) const FORMULA_MARK: &str = "#FORMULA!";
}

fn is_marked_error(text: &str) -> bool {
    text.starts_with('#') && text.ends_with(Reading::ERROR_MARK)
}

/// Why a marked cell has no value. The reason goes on from its text.
pub(super) fn explain_mark(text: &str) -> Option<&'static str> {
    if text.ends_with(PARTLY_HIDDEN) {
        return Some("is a date whose format may hide its day or year; give the cell another format");
    }
    if is_marked_error(text) {
        return Some("is a spreadsheet's error");
    }
    if text == Reading::FORMULA_MARK {
        return Some("is a formula without a stored result, which saving it in a spreadsheet adds");
    }
    (text == MERGED).then_some("is covered by another cell; unmerge them")
}

/// What a cell stores. All errors and missing results count as the same one.
pub fn strip_mark(text: &str) -> &str {
    if is_marked_error(text) || text == Reading::FORMULA_MARK {
        return "#VALUE!";
    }
    text.trim_end_matches(PARTLY_HIDDEN).trim_end_matches(MERGED)
}
