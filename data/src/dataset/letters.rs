//! Labels of multiple-choice rows as letters.
//! A label may be an option's letter, text or position. Where it could be two of these, the other rows decide.

use super::OpenOptions;
use super::answers::Labels;
use super::notes::{Note, Notes};
use crate::record::Record;
use quorum_core::answer::Label;
use quorum_core::answer::options::{Readings, letter, number};
use quorum_core::config::AnswerForm;

/// Labels that have only one reading, and the positions at both ends.
#[derive(Default)]
struct LabelEvidence {
    letters: usize,
    texts: usize,
    positions: usize,
    zeros: usize,
    past_the_end: usize,
}

impl LabelEvidence {
    fn add(&mut self, label: &str, options: &[String]) {
        let Readings { letter, text, position } = Readings::new(label, options);
        self.letters += usize::from(letter.is_some() && text.is_none());
        self.texts += usize::from(text.is_some() && letter.is_none() && position.is_none());
        self.positions += usize::from(position.is_some() && text.is_none());
        self.zeros += usize::from(position == Some(0));
        self.past_the_end += usize::from(position == Some(options.len()));
    }

    /// The option that a label means. `typed`: it is stored as a number, and the options as text.
    fn option(
        &self,
        label: &str,
        options: &[String],
        typed: bool,
        form: AnswerForm,
        notes: &mut Vec<Note>,
    ) -> Option<usize> {
        let Readings { letter, text, position } = Readings::new(label, options);
        let explicit = matches!(form, AnswerForm::Index | AnswerForm::IndexFromOne);
        let first = usize::from(if explicit {
            form == AnswerForm::IndexFromOne
        } else {
            self.past_the_end > 0 && self.zeros == 0
        });
        let position = position.and_then(|n| n.checked_sub(first)).filter(|i| *i < options.len());
        if explicit {
            return position.or(letter);
        }
        let by_text = form == AnswerForm::Letter;
        if letter.is_some() {
            return text.filter(|_| self.texts + usize::from(by_text) > self.letters).or(letter);
        }
        let by_type = typed && !by_text && self.texts == 0 && self.past_the_end == 0;
        let by_position =
            self.positions > self.texts || by_type || options.iter().all(|option| number(option).is_none());
        if by_position && position.is_some() {
            notes.push(Note::Positions(first));
            return position;
        }
        let is_open =
            !by_text && self.texts <= self.positions && text.is_some() && position.is_some_and(|i| Some(i) != text);
        notes.extend(is_open.then_some(Note::NumericOptions));
        text
    }
}

/// Sets the answers of records, which are given by their indices. The id of a listed answer becomes its name.
pub(super) fn assign(records: &mut [Record], labelled: Vec<(usize, Labels)>, read: &OpenOptions, notes: &mut Notes) {
    let form = read.answer_form;
    let listed = read.choices.names_by_id();
    let mut evidence = LabelEvidence::default();
    for (at, labels) in labelled.iter().filter(|(at, _)| !records[*at].choices.is_empty()) {
        labels.texts.iter().for_each(|label| evidence.add(label, &records[*at].choices));
    }
    for (at, Labels { mut texts, typed }) in labelled {
        let options = &records[at].choices;
        let mut noted = Vec::new();
        if !options.is_empty() {
            // Test splits hide their labels so.
            texts.retain(|label| !matches!(label.trim(), "-1" | "?") || options.contains(label));
            for label in &mut texts {
                match evidence.option(label, options, typed, form, &mut noted) {
                    Some(option) => *label = letter(option),
                    // Several letters are one answer.
                    None if label.len() > 1 && label.chars().all(|c| c.is_ascii_uppercase() || ", ".contains(c)) => {}
                    None => noted.push(Note::NoOption),
                }
            }
        } else {
            for label in &mut texts {
                listed.get(label.trim()).into_iter().for_each(|name| (*name).clone_into(label));
            }
        }
        records[at].answer = Label::join(&texts);
        notes.add(noted);
    }
}
