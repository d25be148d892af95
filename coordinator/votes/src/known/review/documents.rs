//! With a schema, a person reviews a whole document at a time.
//!
//! The draw is still one of cells, because the errors of one document are not independent. A spot check shows the
//! document of the next drawn cell, and only that cell counts as drawn. The others are labelled alongside it.

use super::Review;
use crate::known::Origin;
use crate::lists::CastList;
use std::collections::BTreeMap;

impl Review {
    /// As [`Self::next`], but a doubtful cell is one of the document that has the most doubt in all.
    pub fn find_next_document(&self, random: f64) -> Option<(u64, Origin)> {
        let (row, origin) = self.next(random)?;
        if origin == Origin::Random {
            return Some((row, origin));
        }
        let mut documents = BTreeMap::<_, Vec<usize>>::new();
        for (index, item) in self.items.iter().enumerate().filter(|(index, _)| self.decided[*index].is_none()) {
            documents.entry(item.document).or_default().push(index);
        }
        let sum_doubts = |cells: &Vec<usize>| cells.iter().map(|&index| self.measure_doubt(index)).sum::<f32>();
        let cells = documents.values().rev().max_by(|a, b| sum_doubts(a).total_cmp(&sum_doubts(b)))?;
        let index = cells.iter().max_by(|&&a, &&b| self.measure_doubt(a).total_cmp(&self.measure_doubt(b)))?;
        Some((self.items[*index].row, origin))
    }

    /// The share of the vote that a label lacks. In a list, it is summed over the cells.
    fn measure_doubt(&self, index: usize) -> f32 {
        let inside = self.lists.get(&index).map_or(0.0, |list| list.doubt);
        inside.max(1.0 - self.prediction(index).confidence)
    }

    /// The lists that the voters gave for a cell.
    pub fn find_lists(&self, row: u64) -> &[CastList] {
        self.by_row.get(&row).and_then(|index| self.lists.get(index)).map_or(&[], |list| &list.cast)
    }
}
