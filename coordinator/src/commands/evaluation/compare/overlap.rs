//! Which held-out rows also occur in a run's training data.

use quorum_core::RunConfig;
use quorum_core::config::DataSection;
use quorum_data::{DataError, Dataset, ImageCheck, OpenOptions, Record};
use std::collections::HashSet;

/// The rows of `records` that share an image with a training row or, for text-only rows, the question.
pub(super) fn find_trained_rows(run: &RunConfig, records: &[Record]) -> Result<HashSet<u64>, DataError> {
    let questions = DataSection { answer_column: "none".into(), response_column: "none".into(), ..run.data.clone() };
    let options = OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&questions).lazy() };
    let train = Dataset::open(run.data.train.as_ref(), &options)?;
    Ok(find_shared_rows(train.records(), records))
}

fn find_shared_rows(train: &[Record], records: &[Record]) -> HashSet<u64> {
    let seen: HashSet<String> = train.iter().flat_map(Record::identify).collect();
    let is_seen = |record: &&Record| record.identify().iter().any(|identity| seen.contains(identity));
    records.iter().filter(is_seen).map(|record| record.row).collect()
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
