//! Finds where a value is printed among a page's words. That only guides a person's eye: a wrong number is nearly
//! always printed somewhere too. Pure.

use quorum_data::schema::SchemaField;
use serde::{Deserialize, Serialize};

/// A number or a date has at most so many words.
const LONGEST_NOTATION: usize = 5;

/// Left, top, right and bottom, as shares of the page's width and height.
pub type Edges = [f32; 4];

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Word {
    pub(crate) text: String,
    pub(crate) edges: Edges,
}

/// Every place at which the words give this label of the field.
pub fn locate_value(words: &[Word], field: &SchemaField, label: &str) -> Vec<Edges> {
    let runs = if field.has_formats() { find_notations(words, field, label) } else { find_text(words, label) };
    let unite = |a: Edges, b: Edges| [a[0].min(b[0]), a[1].min(b[1]), a[2].max(b[2]), a[3].max(b[3])];
    runs.iter().filter_map(|run| run.iter().map(|word| word.edges).reduce(unite)).collect()
}

fn fold(text: &str) -> String {
    quorum_data::schema::text_key(text).replace(|c: char| !c.is_alphanumeric(), "")
}

fn find_text<'a>(words: &'a [Word], label: &str) -> Vec<&'a [Word]> {
    let wanted = fold(label);
    if wanted.is_empty() {
        return Vec::new();
    }
    let mut page = String::new();
    let mut starts = Vec::new();
    for word in words {
        starts.push(page.len());
        page += &fold(&word.text);
    }
    // Hebrew and Arabic are mostly stored from left to right.
    let is_right_to_left = wanted.contains(|c| matches!(c, '\u{590}'..='\u{8ff}'));
    let wanted = if is_right_to_left && !page.contains(&wanted) { wanted.chars().rev().collect() } else { wanted };

    let mut matches = Vec::from_iter(page.match_indices(&wanted).map(|(at, _)| at..at + wanted.len()));
    let is_boundary = |at: usize| at == page.len() || starts.binary_search(&at).is_ok();
    // A longer text may be joined to its caption, and some scripts have no spaces.
    matches.retain(|found| wanted.len() > 4 || is_boundary(found.start) && is_boundary(found.end));
    let word_at = |at: usize| starts.partition_point(|start| *start <= at) - 1;
    matches.iter().map(|found| &words[word_at(found.start)..=word_at(found.end - 1)]).collect()
}

/// The shortest runs of words on one line that are this number or date. A sign may stand in another column.
fn find_notations<'a>(words: &'a [Word], field: &SchemaField, label: &str) -> Vec<&'a [Word]> {
    let list_digits = |text: &str| text.replace(|c: char| !c.is_ascii_digit(), "").trim_matches('0').to_owned();
    let digits = list_digits(label);
    let is_value = |run: &&[Word]| {
        let text = Vec::from_iter(run.iter().map(|word| word.text.as_str())).join(" ");
        // Reading is slow, so it is tried only where the number's digits are, or the end of the date's year.
        let is_likely = if field.is_number() {
            list_digits(&text) == digits
        } else {
            text.contains(label.get(2..4).unwrap_or_default())
        };
        let is_same = |meaning: &String| meaning.trim_start_matches('-') == label.trim_start_matches('-');
        is_likely && field.list_meanings(text.trim_end_matches([',', ';'])).iter().any(is_same)
    };
    let is_one_line =
        |run: &&[Word]| run.iter().all(|word| word.edges[1] < run[0].edges[3] && word.edges[3] > run[0].edges[1]);
    let mut runs = Vec::new();
    let mut free = 0;
    for end in 1..=words.len() {
        let starts = free.max(end.saturating_sub(LONGEST_NOTATION))..end;
        if let Some(run) = starts.rev().map(|start| &words[start..end]).take_while(is_one_line).find(is_value) {
            runs.push(run);
            free = end;
        }
    }
    runs
}
