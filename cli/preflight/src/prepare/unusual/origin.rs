//! Checks that the test questions resemble the training questions without duplicating them.

use crate::prepare::sample::some;
use quorum_data::{Dataset, IMAGE_PLACEHOLDER, ImageBytes, Record};
use std::collections::HashSet;

/// Maximum number of questions whose words are compared.
const QUESTIONS: usize = 2000;
/// Minimum fraction of test words that occur in the training questions if both sets have the same task.
const SHARED: f64 = 0.5;

/// Minimum number of test words for that fraction to be meaningful.
const ENOUGH: usize = 50;

/// Warns if accuracy on `test` would not measure learning on `train`.
pub(super) fn differs(train: &Dataset, test: &Dataset) -> Option<String> {
    let known = seen_before(train, test);
    if known > 0 {
        return Some(format!(
            "{known} of {} rows of data.test are also in data.train, so they are not held out",
            test.len()
        ));
    }
    let pictured =
        |data: &Dataset| 2 * some(data, QUESTIONS).filter(|r| !r.images.is_empty()).count() > data.len().min(QUESTIONS);
    match (pictured(train), pictured(test)) {
        (true, false) => return Some(other("has no images, data.train has")),
        (false, true) => return Some(other("has images, data.train has none")),
        _ => {}
    }
    let [train_words, test_words] =
        [train, test].map(|data| Vec::from_iter(some(data, QUESTIONS).flat_map(|record| words(&record.question))));
    // A few questions cannot have all the words of many, but the many have theirs.
    let shared = measure_known(&test_words, &train_words).max(measure_known(&train_words, &test_words));
    (test_words.len() >= ENOUGH && shared < SHARED)
        .then(|| other(&format!("shares only {:.0} % of its words with data.train", 100.0 * shared)))
}

/// The share of the `words` that are among the `known` ones.
fn measure_known(words: &[String], known: &[String]) -> f64 {
    let known = HashSet::<_>::from_iter(known);
    words.iter().filter(|word| known.contains(word)).count() as f64 / words.len().max(1) as f64
}

fn other(how: &str) -> String {
    format!("data.test {how}: it measures another kind of question; give matching data with --test PATH")
}

/// Questions of `test` that `train` has with the same images.
fn seen_before(train: &Dataset, test: &Dataset) -> usize {
    let text = |r: &Record| r.question.replace(IMAGE_PLACEHOLDER, " ").split_whitespace().collect::<Vec<_>>().join(" ");
    let key = |r: &Record| (text(r), r.images.iter().map(ImageBytes::hash).collect::<String>());
    let train_keys: HashSet<_> = train.records().iter().map(key).collect();
    test.records().iter().filter(|r| train_keys.contains(&key(r))).count()
}

/// Splits text into lowercase words, ignoring numbers. In scripts without spaces, each character is a word.
fn words(text: &str) -> impl Iterator<Item = String> {
    let (latin, wide): (String, String) = text.chars().partition(|c| *c < '\u{2e80}');
    let word = |w: &str| w.to_lowercase();
    let latin: Vec<String> = latin.split(|c: char| !c.is_alphabetic()).filter(|w| w.len() > 1).map(word).collect();
    latin.into_iter().chain(wide.chars().map(String::from).collect::<Vec<_>>())
}
