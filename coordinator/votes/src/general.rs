//! General questions about the user's own images. The check for forgetting and replay share no question and no image.

use quorum_data::{IMAGE_PLACEHOLDER, ImageBytes, Record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most training images that the check asks about.
const CHECKED_IMAGES: usize = 12;

/// They ask for a few words, as most tasks do, because that is where a task's answers turn up.
const CHECK_QUESTIONS: [&str; 3] = [
    "What is the main colour in this image? Answer with one word.",
    "Where was this picture taken? Answer with the place only.",
    "Is this image bright or dark? Answer with one word.",
];

/// Most ask for one word about the main subject, where a task's answer is the most tempting. None asks what that
/// subject is, because the start model's answer to that would contradict most tasks.
const REPLAY_QUESTIONS: [&str; 16] = [
    "Which colour is the largest thing here? Give the colour and nothing else.",
    "What texture does it have? Answer with one word.",
    "How many objects are in the picture? Answer with the number.",
    "What size is it? Answer with one word.",
    "Describe the layout of this picture in one sentence.",
    "Which geometric form stands out most? Answer with its name only.",
    "What condition is it in? Answer with one word.",
    "Which adjective describes it best? Answer with the adjective only.",
    "Is there any writing in it?",
    "What pattern does it have? Answer with one word.",
    "How would its surface feel? Reply with a single word.",
    "Which colours can you see?",
    "Describe the shape of the main object in one word.",
    "How is it arranged? Answer with one word.",
    "Is its shape round, oval, long or flat? Answer with one word.",
    "From which angle is this seen? Answer in a few words.",
];

/// A model's greedy response to a general question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// As it was generated, with any space before it.
    pub text: String,
    pub answer: Option<String>,
    /// Whether it reached the token limit.
    pub is_cut: bool,
}

/// The distinct training images, divided between the check and replay.
pub struct OwnImages<'a> {
    checked: Vec<&'a ImageBytes>,
    others: Vec<&'a ImageBytes>,
}

impl<'a> OwnImages<'a> {
    /// Divides by the images' hashes, so that neither the seed nor the order of the rows matters. The check gets at
    /// most half of them.
    pub fn new(train: &'a [Record]) -> Self {
        let images = train.iter().flat_map(|record| &record.images);
        let by_hash: BTreeMap<String, &ImageBytes> = images.map(|image| (image.hash(), image)).collect();
        let mut checked = Vec::from_iter(by_hash.into_values());
        let others = checked.split_off(CHECKED_IMAGES.min(checked.len() / 2));
        Self { checked, others }
    }

    /// Each of the check's questions about each of its images.
    pub fn list_check_questions(&self) -> Vec<Record> {
        let ask_all = |image| CHECK_QUESTIONS.map(|question| ask(image, question));
        self.checked.iter().copied().flat_map(ask_all).collect()
    }

    /// Up to `count` different questions for replay. No image is asked about twice before all have been asked about.
    pub fn list_replay_questions(&self, count: usize) -> Vec<Record> {
        let mut records = Vec::new();
        for round in 0..REPLAY_QUESTIONS.len() {
            for (index, image) in self.others.iter().enumerate().take(count - records.len()) {
                records.push(ask(image, REPLAY_QUESTIONS[(round + index) % REPLAY_QUESTIONS.len()]));
            }
        }
        records
    }
}

fn ask(image: &ImageBytes, question: &str) -> Record {
    Record { question: format!("{IMAGE_PLACEHOLDER}{question}"), images: vec![image.clone()], ..Record::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    fn make_rows(images: impl Iterator<Item = u8>) -> Vec<Record> {
        images.map(|byte| ask(&ImageBytes::new(vec![byte], None), "Which fruit is this?")).collect()
    }

    #[test]
    fn replay_and_the_check_share_no_image_and_no_question() {
        for (images, checked) in [(0, 0), (1, 0), (5, 2), (100, 12)] {
            // Every image occurs twice.
            let train = make_rows((0..images).chain(0..images));
            let own = OwnImages::new(&train);
            let check = own.list_check_questions();
            let replay = own.list_replay_questions(200);
            assert_eq!(check.len(), 3 * checked);
            assert_eq!(replay.len(), 200.min(16 * (usize::from(images) - checked)));
            let is_new = |one: &Record| check.iter().all(|c| c.images != one.images && c.question != one.question);
            assert!(replay.iter().all(is_new));
            assert_eq!(replay.iter().map(Record::content).collect::<HashSet<_>>().len(), replay.len());
        }
    }

    #[test]
    fn the_order_of_the_rows_does_not_matter() {
        let forwards = make_rows(0..40);
        let backwards = make_rows((0..40).rev());
        let questions = OwnImages::new(&forwards).list_check_questions();
        assert_eq!(questions.len(), CHECKED_IMAGES * CHECK_QUESTIONS.len());
        assert_eq!(questions, OwnImages::new(&backwards).list_check_questions());
    }
}
