//! The review page's grid, which shows the rows that have the same answer side by side.

use super::state::{ReviewState, compare_by_doubt, name_row};
use quorum_core::text::count;
use quorum_data::schema::ABSENT;
use quorum_data::{Record, without_images};
use quorum_votes::known::Guess;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(super) const TILES_PER_PAGE: usize = 24;
/// The most answers that the grid and the type-ahead offer beside the list.
pub(super) const MAX_ANSWERS: usize = 2000;

/// The index of a pool and the id of an answer in it. The page names a group by this pair.
pub(super) type AnswerGroupKey = (usize, Option<usize>);

/// The rows of one pool that have one answer.
pub(super) struct AnswerGroup<'a> {
    key: AnswerGroupKey,
    rows: usize,
    /// Those that nobody has labelled, and that came here through decisions on others.
    changed: usize,
    /// The guess for the first of the rows.
    pub example: Guess<'a>,
}

fn group_key(guess: &Guess) -> AnswerGroupKey {
    (guess.pool, guess.answer_id)
}

/// A list is too long for a menu.
fn summarize_list(record: &Record, label: &str) -> Option<String> {
    let items = record.field.as_ref()?.field.items()?.read_label(label);
    let first = items.iter().flatten().find(|cell| *cell != ABSENT);
    let first = first.map(|cell| format!(", from {cell:.40}")).unwrap_or_default();
    Some(format!("{}{first}", count(items.len() as u64, "item")))
}

impl ReviewState {
    /// Returns the groups pool by pool, the largest first.
    pub(super) fn group_by_answer(&self) -> Vec<AnswerGroup<'_>> {
        let mut by_key = BTreeMap::new();
        for guess in self.review.guesses() {
            let key = group_key(&guess);
            let group = by_key.entry(key).or_insert(AnswerGroup { key, rows: 0, changed: 0, example: guess });
            group.rows += 1;
            group.changed += usize::from(guess.changed && !guess.by_person);
        }
        let mut groups: Vec<_> = by_key.into_values().collect();
        groups.sort_by_key(|group| (group.example.pool, Reverse(group.rows)));
        groups
    }

    /// Describes a page of the `wanted` group's rows, the least sure first. Falls back on the largest group.
    pub(super) fn describe_grid(&self, wanted: Option<AnswerGroupKey>, page: usize) -> Value {
        let groups = self.group_by_answer();
        let wanted_group = groups.iter().find(|group| Some(group.key) == wanted);
        let shown_key = wanted_group.or(groups.iter().rev().max_by_key(|group| group.rows)).map(|group| group.key);

        let mut guesses: Vec<_> = self.review.guesses().filter(|guess| Some(group_key(guess)) == shown_key).collect();
        guesses.sort_by(compare_by_doubt);
        let pages = guesses.len().div_ceil(TILES_PER_PAGE);
        let page = page.min(pages.saturating_sub(1));
        let on_page = guesses.iter().skip(page * TILES_PER_PAGE).take(TILES_PER_PAGE);
        let tiles: Vec<_> = on_page.map(|guess| self.describe_tile(guess)).collect();

        json!({
            "groups": self.describe_groups(&groups),
            "seen": self.find_newest_time(),
            "group": shown_key,
            "page": page,
            "pages": pages,
            "tiles": tiles,
        })
    }

    /// If there are several pools, each group comes with its question to tell them apart.
    fn describe_groups(&self, groups: &[AnswerGroup]) -> Vec<Value> {
        let has_several_pools = groups.iter().any(|group| group.example.pool > 0);
        let mut described = Vec::new();
        for AnswerGroup { key, rows, changed, example } in groups.iter().take(MAX_ANSWERS) {
            let record = self.inputs.training_record(example.row);
            let question = record.filter(|_| has_several_pools).map(|record| match &record.field {
                Some(question) => question.name(),
                None => without_images(&record.question),
            });
            let text = record.filter(|record| record.field.is_some()).zip(example.answer);
            let text = text.map(|(record, answer)| {
                summarize_list(record, answer).unwrap_or_else(|| self.display_answer(record, answer))
            });
            let items = record.and_then(|record| record.field.as_ref()?.field.items());
            described.push(json!({
                "is_list": items.is_some(),
                "group": key,
                "answer": example.answer,
                "text": text,
                "rows": rows,
                "changed": changed,
                "question": question,
            }));
        }
        described
    }

    fn describe_tile(&self, guess: &Guess) -> Value {
        let record = self.inputs.training_record(guess.row);
        json!({
            "item": record.map(Record::content),
            "name": record.map(name_row),
            "question": record.map(|record| without_images(&record.question)),
            "confidence": guess.confidence,
            "by_person": guess.by_person,
            "changed": guess.changed,
        })
    }
}
