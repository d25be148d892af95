//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use crate::schema::{CellNumber, FieldQuestion, InputRow, Schema};
use crate::{Record, SkippedRow};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Renamed to [`crate::augmentation`].
pub mod view {
    pub use crate::augmentation::*;

    #[deprecated = "renamed to `AugmentationConfig`"]
    pub type ViewConfig = AugmentationConfig;
}

pub mod fault {
    #[deprecated = "renamed to `SkippedRow`"]
    pub type SetAside = crate::SkippedRow;
    #[deprecated = "renamed to `MAX_SKIPPED_ROWS_STORED`"]
    pub const SET_ASIDE_KEPT: usize = crate::MAX_SKIPPED_ROWS_STORED;
}

impl crate::Dataset {
    quorum_core::renamed! {
        fn set_aside(self: &Self) -> &[SkippedRow] = Self::skipped_rows;
        fn set_aside_by_kind(self: &Self) -> &BTreeMap<&'static str, u64> = Self::skipped_by_kind;
        fn set_aside_count(self: &Self) -> u64 = Self::skipped_count;
        fn set_aside_where(self: &mut Self, unfit: impl FnMut(&Record) -> Option<String>) -> usize = Self::skip_where;
        fn told(self: &Self, row: u64, reason: &str) -> String = Self::describe_row;
    }
}

impl crate::Scene {
    quorum_core::renamed! {
        fn view(self: &Self, augmentation: u32) -> Vec<image::RgbImage> = Self::augmented;
    }
}

impl crate::template::Template {
    quorum_core::renamed! {
        fn fixed_words(text: &str) -> String = Self::fixed_text;
    }
}

impl crate::template::Shown {
    quorum_core::renamed! {
        fn of_text(text: String) -> Option<Self> = Self::from_text;
    }
}

impl Schema {
    /// The row of an image's first cell. Its other cells follow.
    #[deprecated = "use `first_cell_in`, whose types keep rows and cells apart"]
    pub fn first_cell(&self, image_row: u64) -> u64 {
        self.first_cell_in(InputRow(image_row)).0
    }

    /// The row of the input that a cell belongs to.
    #[deprecated = "use `row_with`, whose types keep rows and cells apart"]
    pub fn image_row(&self, cell: u64) -> u64 {
        self.row_with(CellNumber(cell)).0
    }

    #[deprecated = "use `question_in`, whose types keep rows and cells apart"]
    pub fn question_of(&self, cell: u64) -> &Arc<FieldQuestion> {
        self.question_in(CellNumber(cell))
    }
}

impl crate::Dataset {
    /// The cells of a row of [`Self::input_rows`], in the schema's order. Without a schema, the row itself.
    #[deprecated = "use `cells_in`, whose types keep rows and cells apart"]
    pub fn cells_of(&self, input_row: u64) -> &[Record] {
        self.cells_in(InputRow(input_row))
    }
}
