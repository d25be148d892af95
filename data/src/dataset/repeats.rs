//! Questions that stand in a data set more than once with the same images.

use crate::record::Record;
use std::collections::HashSet;

/// Counts the records that repeat an earlier record's question, system message and images.
pub(super) fn count(records: &[Record]) -> usize {
    let mut seen = HashSet::with_capacity(records.len());
    let shown = |record: &Record| {
        let mut hasher = blake3::Hasher::new();
        hasher.update(record.question.as_bytes()).update(record.system.as_deref().unwrap_or_default().as_bytes());
        for image in &record.images {
            hasher.update(image.hash().as_bytes());
        }
        *hasher.finalize().as_bytes()
    };
    records.iter().filter(|record| !seen.insert(shown(record))).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::ImageBytes;

    #[test]
    fn the_same_question_about_another_image_is_no_repeat() {
        let record = |question: &str, image: &[u8]| Record {
            row: 0,
            question: question.into(),
            images: vec![ImageBytes::new(image, None)],
            ..Record::default()
        };
        let records = [record("a", b"1"), record("a", b"2"), record("b", b"1"), record("a", b"1"), record("a", b"1")];
        assert_eq!(count(&records), 2);
    }
}
