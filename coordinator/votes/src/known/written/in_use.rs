//! The answers that a run's rows already have. Without a list, only they show what is a typo.

use super::listed::fold;
use std::collections::{BTreeMap, BTreeSet};

/// Where one of a group is an answer, the others are answers too.
const OPPOSITES: [&[&str]; 8] = [
    &["yes", "no"],
    &["y", "n"],
    &["true", "false"],
    &["ok", "ng", "nok", "notok"],
    &["good", "bad"],
    &["left", "right", "up", "down"],
    &["correct", "incorrect", "wrong"],
    &["accept", "reject"],
];

/// Without a list, a text is compared with this many of the commonest answers.
const MAX_CLASSES: usize = 256;

/// The answers that rows already have.
#[derive(Debug, Clone)]
pub struct AnswersInUse {
    folded: BTreeSet<String>,
    /// Those that recur, as classes do and readings do not. `None` until the models have answered.
    classes: Option<Vec<String>>,
}

impl AnswersInUse {
    pub(super) const fn none() -> Self {
        Self { folded: BTreeSet::new(), classes: None }
    }

    /// From one answer for each row that has it.
    pub fn count<'a>(answers: impl IntoIterator<Item = &'a str>) -> Self {
        let mut rows = BTreeMap::<&str, usize>::new();
        for answer in answers {
            *rows.entry(answer).or_default() += 1;
        }
        // Where answers recur as a rule, one that does not is a rare class.
        let are_classes = 3 * rows.len() <= 2 * rows.values().sum::<usize>();
        let mut recurring = Vec::from_iter(rows.iter().filter(|(_, count)| are_classes || **count > 1));
        recurring.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        let classes = recurring.into_iter().take(MAX_CLASSES).map(|(answer, _)| (*answer).to_owned());
        Self { classes: Some(classes.collect()), folded: rows.keys().map(|answer| fold(answer)).collect() }
    }

    /// Adds an answer that a person has asked for.
    pub fn allow(&mut self, answer: &str) {
        self.folded.insert(fold(answer));
    }

    pub(super) fn classes(&self) -> Option<&[String]> {
        self.classes.as_deref()
    }

    pub(super) fn has_spelling(&self, answer: &str) -> bool {
        self.folded.contains(&fold(answer))
    }

    /// Whether a row has this answer, or its opposite.
    pub fn has(&self, answer: &str) -> bool {
        let answer = fold(answer);
        if self.folded.contains(&answer) {
            return true;
        }
        let mut groups = OPPOSITES.iter().filter(|group| group.contains(&answer.as_str()));
        groups.any(|group| group.iter().any(|word| self.folded.contains(*word)))
    }
}
