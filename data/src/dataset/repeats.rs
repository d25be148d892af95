//! Questions that stand in a data set more than once with the same images.

use crate::record::Record;
use std::collections::HashSet;

/// Counts the records that repeat an earlier one.
pub(super) fn count(records: &[Record]) -> usize {
    records.len() - HashSet::<_>::from_iter(records.iter().map(Record::content)).len()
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
