//! Which test rows also occur in a run's training data.

use crate::inputs::RunInputs;
use quorum_data::Record;
use std::collections::HashSet;

/// The rows of `records` that share an image with a training row or, for text-only rows, the question.
pub fn find_shared_rows(train: &[Record], records: &[Record]) -> HashSet<u64> {
    let seen: HashSet<String> = train.iter().flat_map(Record::identify).collect();
    let is_seen = |record: &&Record| record.identify().iter().any(|identity| seen.contains(identity));
    records.iter().filter(is_seen).map(|record| record.row).collect()
}

impl RunInputs {
    /// The number of evaluated rows that are also in the training data.
    pub fn count_trained_test_rows(&self) -> u64 {
        let Some(test) = self.test().filter(|_| self.sample_only.is_none()) else { return 0 };
        let evaluated = test.records().get(..self.questions() as usize).unwrap_or_default();
        *self.trained_test_rows.get_or_init(|| find_shared_rows(self.train().records(), evaluated).len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_data::ImageBytes;

    #[test]
    fn images_count_whatever_is_asked_and_text_by_its_question() {
        let record = |row, question: &str, images: &[u8]| {
            let images = images.iter().map(|byte| ImageBytes::new(vec![*byte], None)).collect();
            Record { row, question: question.into(), images, ..Record::default() }
        };
        let train = [record(0, "What?", &[1]), record(1, "2 + 2?", &[])];
        let held_out =
            [record(0, "What?", &[2]), record(1, "Why?", &[3, 1]), record(2, "2 + 2? ", &[]), record(3, "3?", &[])];
        assert_eq!(find_shared_rows(&train, &held_out), HashSet::from([1, 2]));
    }
}
