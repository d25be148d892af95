//! Which test rows also occur in the training data of a run, or of the runs that it goes on from.

use crate::inputs::RunInputs;
use quorum_data::Record;
use std::collections::HashSet;
use std::path::Path;

/// In the directory of a run that goes on from others: the marks of their training rows.
pub const EARLIER_TRAINING: &str = "earlier-rows.bin";

/// The beginning of the hash of an image, or of the question of a row without any.
type Mark = [u8; 16];

/// The rows that a model has been trained on.
#[derive(Debug, Default)]
pub struct TrainedRows(HashSet<Mark>);

impl TrainedRows {
    /// Those of the run in `run_dir`, whose own are `train`.
    pub fn new(run_dir: &Path, train: &[Record]) -> Self {
        let earlier = std::fs::read(run_dir.join(EARLIER_TRAINING)).unwrap_or_default();
        let (earlier, _) = earlier.as_chunks();
        Self(train.iter().flat_map(list_marks).chain(earlier.iter().copied()).collect())
    }

    /// The content of [`EARLIER_TRAINING`], for a run that goes on from this one.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut marks = Vec::from_iter(self.0.iter().copied());
        marks.sort_unstable();
        marks.into_flattened()
    }

    /// The rows of `records` that share an image with a training row or, for text-only rows, the question.
    pub fn find_shared(&self, records: &[Record]) -> HashSet<u64> {
        let is_seen = |record: &&Record| list_marks(record).any(|mark| self.0.contains(&mark));
        records.iter().filter(is_seen).map(|record| record.row).collect()
    }
}

fn list_marks(record: &Record) -> impl Iterator<Item = Mark> {
    let to_mark = |identity: String| blake3::hash(identity.as_bytes()).as_bytes().first_chunk().copied();
    record.identify().into_iter().filter_map(to_mark)
}

impl RunInputs {
    /// The number of evaluated rows that are also in the training data.
    pub fn count_trained_test_rows(&self) -> u64 {
        let Some(test) = self.test().filter(|_| self.sample_only.is_none()) else { return 0 };
        let evaluated = test.records().get(..self.questions() as usize).unwrap_or_default();
        let count =
            || TrainedRows::new(self.config.run.dir.as_ref(), self.train().records()).find_shared(evaluated).len();
        *self.trained_test_rows.get_or_init(|| count() as u64)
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
        assert_eq!(TrainedRows::new("no run".as_ref(), &train).find_shared(&held_out), HashSet::from([1, 2]));
    }
}
