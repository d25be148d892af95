//! Words messages as the user typed them. The libraries name settings by their keys, such as `data.train`, but someone
//! who gave `--data` has never seen that key.

use std::collections::BTreeMap;
use std::sync::OnceLock;

/// What the user typed to set each of these configuration keys.
pub type TypedWords = BTreeMap<String, String>;

static WORDS: OnceLock<TypedWords> = OnceLock::new();

/// Sets the words for the rest of this process. Only the first call counts.
pub fn set_words(words: TypedWords) {
    _ = WORDS.set(words);
}

pub fn words() -> Option<&'static TypedWords> {
    WORDS.get()
}

/// The message with the user's words in place of keys.
pub fn reword(message: &str) -> String {
    let mut text = message.to_owned();
    for (key, word) in words().into_iter().flatten() {
        text = replace_key(&text, key, word);
    }
    text
}

fn replace_key(message: &str, key: &str, word: &str) -> String {
    let message = message.replace(&format!("{key} ({word})"), word).replace(&format!("{word} ({key})"), word);
    let mut text = String::new();
    let mut copied = 0;
    for (start, _) in message.match_indices(key) {
        let end = start + key.len();
        if is_mention(&message[..start], &message[end..]) {
            text.push_str(&message[copied..start]);
            text.push_str(word);
            copied = end;
        }
    }
    text + &message[copied..]
}

/// Whether a key between these texts is only mentioned. One that is assigned, quoted or part of a longer name stays.
fn is_mention(before: &str, after: &str) -> bool {
    let begins = before.is_empty() || before.ends_with([' ', '\n', '(']);
    let ends = after.is_empty() || after.starts_with([' ', '\n', ')', ':', ',', ';']);
    begins && ends && !after.starts_with(" =")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mentions_of_a_key_are_replaced() {
        let replace = |message| replace_key(message, "data.train", "--data");
        assert_eq!(replace("data.train: 3 rows are also in data.train"), "--data: 3 rows are also in --data");
        assert_eq!(replace("data.train (--data) is empty"), "--data is empty");
        let kept = "--set data.train=x, data.train = 1, data.train_labels, my/data.train, data.train.csv, `data.train`";
        assert_eq!(replace(kept), kept);
    }
}
