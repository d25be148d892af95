//! The web pages and spreadsheets that a person fills in for `review` and `compare`.

pub(crate) mod images;
pub(crate) mod page;
pub(crate) mod sheet;
