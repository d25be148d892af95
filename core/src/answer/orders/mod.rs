//! Rotates the options of a multiple-choice question, and translates answers back to the question as it was written.
//! A vote across these orders counts options, so a model's liking for one letter cancels out. Pure.
//!
//! Each rotation gets equally many responses, so a group of 10 shrinks to 9 for three options. Twelve suits two, three,
//! four and six options. Such a question gets no other views. The setting also applies to a teacher, to the sampled
//! answers of an evaluation and to `answer --samples`. There, a tie goes to the option whose responses were likeliest,
//! and "any is right" says little. All answers have the letters of the question as it was written.
//!
//! Some options keep their place: "none of the above" and all after it, "both A and B" together with A and B, images,
//! and letters in the image such as "point B". The run warns if few of your questions can be rotated. The setting does
//! not work with voters, scored choices, reward functions, an answer extractor or a judge.

mod references;
#[cfg(test)]
mod tests;

use super::options::{find_lists, letter};
use super::{Choices, Grader};
use references::{find_named_letters, list_movable};
use std::ops::Range;

/// The orders in which a question's options can be shown. Order 0 is the question as it was written, and order `n`
/// moves each movable option `n` places up. Options that are not movable stay where they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptionOrders {
    question: String,
    options: Vec<String>,
    /// For each time that the question lists its options, the bytes of each option's text.
    lists: Vec<Vec<Range<usize>>>,
    /// The indices of two or more options, ascending.
    movable: Vec<usize>,
}

impl OptionOrders {
    /// `None` unless the question lists its `choices` under letters, and at least two of them can move.
    pub fn find(question: &str, choices: &Choices) -> Option<Self> {
        let options = choices.list_options()?;
        let lists = find_lists(question, &options);
        let movable = list_movable(question, &options);
        if lists.is_empty() || movable.len() < 2 {
            return None;
        }
        Some(Self { question: question.to_owned(), options, lists, movable })
    }

    /// The number of different orders.
    pub fn count(&self) -> u32 {
        self.movable.len() as u32
    }

    /// The (sample index, order) of at most `samples` responses. Every order gets equally many, since a spare response
    /// would let the model's favourite letter decide a tie.
    pub fn share_samples(&self, samples: u32) -> Vec<(u32, u32)> {
        let orders = self.count();
        let kept = if samples < orders { samples } else { samples - samples % orders };
        (0..kept).map(|sample| (sample, sample % orders)).collect()
    }

    /// The original index of the option that stands at `position` in this order.
    fn find_option(&self, position: usize, order: u32) -> usize {
        match self.movable.iter().position(|&movable| movable == position) {
            Some(rank) => self.movable[(rank + order as usize) % self.movable.len()],
            None => position,
        }
    }

    /// The original letters of the options, as they stand in this order.
    pub fn list_letters(&self, order: u32) -> Vec<String> {
        (0..self.options.len()).map(|position| letter(self.find_option(position, order))).collect()
    }

    /// The question with its options in this order.
    pub fn render(&self, order: u32) -> String {
        let mut text = String::new();
        let mut copied = 0;
        for list in &self.lists {
            for (position, place) in list.iter().enumerate() {
                let option = &list[self.find_option(position, order)];
                text += &self.question[copied..place.start];
                text += &self.question[option.clone()];
                copied = place.end;
            }
        }
        text + &self.question[copied..]
    }

    /// Translates an answer to this order into an answer to the original question.
    pub fn restore_answer(&self, answer: &str, order: u32, grader: &Grader) -> String {
        let positions = 0..self.options.len();
        let shown = Vec::from_iter(positions.map(|position| self.options[self.find_option(position, order)].clone()));
        let grader = grader.clone().with_choices(Choices::lettered(&shown));
        let key = grader.read(answer).map(|read| read.key.to_uppercase());
        if let Some(position) = (0..shown.len()).find(|&position| key == Some(letter(position))) {
            return letter(self.find_option(position, order));
        }
        // Several options, or a sentence that the grader cannot read.
        let text = grader.choice(answer).unwrap_or_else(|| answer.to_owned());
        self.restore_letters(&text, order)
    }

    /// Rewrites a whole response to this order as a response to the original question. `None` if it names a letter
    /// outside its `answer`, since that could be an option as well as "angle B".
    pub fn restore_response(&self, response: &str, answer: &str, order: u32) -> Option<String> {
        let count_letters = |text| find_named_letters(text, self.options.len()).len();
        (order == 0 || count_letters(response) == count_letters(answer)).then(|| self.restore_letters(response, order))
    }

    fn restore_letters(&self, text: &str, order: u32) -> String {
        let mut restored = text.to_owned();
        for named in find_named_letters(text, self.options.len()) {
            restored.replace_range(named.byte..=named.byte, &letter(self.find_option(named.option, order)));
        }
        restored
    }
}
