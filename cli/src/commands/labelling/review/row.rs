//! One row as the review page shows it, with the answers that it offers.

use super::grid::MAX_ANSWERS;
use super::state::{ReviewState, compare_by_doubt, name_row};
use crate::forms::images::encode_image_urls;
use quorum_core::text::one_line;
use quorum_data::schema::is_ambiguous;
use quorum_data::{Record, without_images};
use quorum_votes::known::{Guess, NONE_OF_THESE, Version};
use serde_json::{Value, json};

/// A list that fits on the number keys is offered whole.
const NUMBER_KEYS: usize = 9;
/// How many of the likeliest answers are offered otherwise.
const LIKELIEST: usize = 6;

impl ReviewState {
    pub(super) fn describe_row(&self, record: &Record) -> Value {
        let choices = self.inputs.choices(record).synonyms();
        let guess = self.review.guess(record.row);
        let decided = guess.filter(|guess| guess.by_person);
        let label = decided.map(|guess| self.display_answer(record, guess.answer.unwrap_or(NONE_OF_THESE)));

        // The rows of a pool share their type-ahead. A row with options of its own has none.
        let type_ahead_pool = if self.has_own_options(record, &choices) { None } else { guess.map(|guess| guess.pool) };

        // One image that has gone must not block the review.
        let images = encode_image_urls(record);
        let image_error = images.as_ref().err().map(|error| one_line(error.as_ref()));

        let field = record.field.as_ref().map(|question| &question.field);
        json!({
            "item": record.content(),
            "name": name_row(record),
            "seen": self.find_newest_time(),
            "conflicts": self.describe_conflicts(std::slice::from_ref(record)),
            "question": without_images(&record.question),
            "fields": self.describe_fields(record),
            "error": image_error,
            "images": images.unwrap_or_default(),
            "options": self.describe_options(record, &choices),
            "label": label,
            "answer": guess.and_then(|guess| guess.answer),
            "has_choices": !choices.is_empty(),
            "answers_of": type_ahead_pool,
            "is_open": field.is_some_and(|field| field.is_open()),
            "is_text": field.is_some_and(|field| field.is_free_text()),
        })
    }

    /// The answers on the buttons: those of a conflict, and then the likeliest.
    fn describe_options(&self, record: &Record, choices: &[Vec<String>]) -> Vec<Value> {
        let mut offered = self.review.likeliest(record.row);
        if (1..=NUMBER_KEYS).contains(&choices.len()) {
            let grader = self.inputs.grader(Some(record));
            for names in choices {
                let name = names[0].as_str();
                if !offered.iter().any(|(answer, _)| grader.same(answer, name)) {
                    offered.push((name, 0.0));
                }
            }
            offered.truncate(NUMBER_KEYS);
        } else {
            offered.truncate(LIKELIEST);
        }

        let mut options = Vec::new();
        for (Version { answer, .. }, place) in self.list_versions(record.row) {
            offered.retain(|(other, _)| Some(*other) != answer.as_deref());
            let text = self.display_answer(record, answer.as_deref().unwrap_or(NONE_OF_THESE));
            options.push(json!({"answer": answer, "text": text, "place": place}));
        }
        for (answer, confidence) in offered {
            if let Some(question) = record.field.as_ref().filter(|_| is_ambiguous(answer)) {
                let meanings = question.field.list_meanings(answer);
                let share = confidence / meanings.len() as f32;
                for label in &meanings {
                    options
                        .push(json!({"answer": label, "text": question.field.show_label(label), "confidence": share}));
                }
                continue;
            }
            let text = self.display_answer(record, answer);
            options.push(json!({"answer": answer, "text": text, "confidence": confidence}));
        }
        options
    }

    /// With a schema, describes all cells of this cell's image, the most doubtful first.
    fn describe_fields(&self, record: &Record) -> Option<Vec<Value>> {
        let data = self.inputs.train();
        record.field.as_ref()?;
        let mut cells = Vec::new();
        for cell in data.cells_in(record.input_row()) {
            if let Some(guess) = self.review.guess(cell.row) {
                cells.push((cell, guess));
            }
        }
        cells.sort_by(|(_, a), (_, b)| compare_by_doubt(a, b));
        Some(cells.iter().map(|(cell, guess)| self.describe_cell(cell, guess)).collect())
    }

    fn describe_cell(&self, cell: &Record, guess: &Guess) -> Value {
        let question = cell.field.as_ref();
        let untagged_question = question.filter(|question| question.tag.is_none());
        json!({
            "item": cell.content(),
            "name": question.map(|question| question.name()),
            "question": untagged_question.map(|question| &question.field.question),
            "text": guess.answer.map(|answer| self.display_answer(cell, answer)),
            "confidence": guess.confidence,
            "by_person": guess.by_person,
        })
    }

    /// Whether the row brings options of its own, instead of using the run's list or none.
    fn has_own_options(&self, record: &Record, choices: &[Vec<String>]) -> bool {
        !choices.is_empty() && !self.inputs.uses_list(record)
    }

    /// For the type-ahead: the row's choices with their synonyms, then the other answers that its pool has.
    pub(super) fn list_completions(&self, record: &Record) -> Vec<Vec<String>> {
        let mut completions = self.inputs.choices(record).synonyms();
        if self.has_own_options(record, &completions) {
            return completions;
        }
        let Some(guess) = self.review.guess(record.row) else { return completions };

        let grader = self.inputs.grader(Some(record));
        let groups = self.group_by_answer().into_iter().filter(|group| group.example.pool == guess.pool);
        let answers = groups.filter_map(|group| group.example.answer);
        for answer in answers.take(MAX_ANSWERS) {
            if grader.choice(answer).is_none() {
                completions.push(vec![answer.to_owned()]);
            }
        }
        completions
    }
}
