//! The numbers of rows and cells. Both are stored as plain integers, so only their types keep them apart.

use super::{FieldQuestion, Schema};
use crate::record::Record;
use std::sync::Arc;

/// A row of the user's data, counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InputRow(pub u64);

/// One question about one [`InputRow`]. The cells of a row follow one another, in the order of the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CellNumber(pub u64);

impl FieldQuestion {
    /// The cell that asks this about a row.
    pub fn cell_in(&self, row: InputRow) -> CellNumber {
        CellNumber(row.0 * self.cells_per_row + self.index as u64)
    }
}

impl Schema {
    pub fn first_cell_in(&self, row: InputRow) -> CellNumber {
        CellNumber(row.0 * self.questions.len() as u64)
    }

    pub fn row_with(&self, cell: CellNumber) -> InputRow {
        InputRow(cell.0 / self.questions.len() as u64)
    }

    pub fn question_in(&self, cell: CellNumber) -> &Arc<FieldQuestion> {
        &self.questions[(cell.0 % self.questions.len() as u64) as usize]
    }
}

impl Record {
    /// The row of the user's data that it is, or that it is a cell of.
    pub fn input_row(&self) -> InputRow {
        let cells_per_row = self.field.as_ref().map_or(1, |question| question.cells_per_row);
        InputRow(self.row / cells_per_row)
    }
}
