//! Numbers the answers of one pool, so that all spellings of an answer share a number.

use quorum_core::answer::Grader;
use quorum_data::schema::FieldQuestion;
use std::collections::HashMap;
use std::sync::Arc;

/// The number of "none of these", which spreads like any answer.
pub(crate) const NO_ANSWER: usize = 0;

/// Decides which spellings are one answer.
#[derive(Clone)]
pub(crate) enum Sameness {
    /// Each is its own: listed names and canonical values need no comparing, and a person's `B-` must stay apart from
    /// a listed `B`.
    Exact,
    Graded(Grader),
    /// For the texts and lists of a schema.
    Text(Arc<FieldQuestion>),
}

#[derive(Clone)]
pub(crate) struct Answers {
    sameness: Sameness,
    by_key: HashMap<String, usize>,
    by_spelling: HashMap<String, usize>,
    /// The usual spelling of each answer.
    names: Vec<String>,
}

impl Answers {
    pub fn new(sameness: Sameness) -> Self {
        Self { sameness, by_key: HashMap::new(), by_spelling: HashMap::new(), names: vec![String::new()] }
    }

    pub fn is_exact(&self) -> bool {
        matches!(self.sameness, Sameness::Exact)
    }

    /// The number of a spelling's answer. New answers are numbered in the order in which they come.
    pub fn number(&mut self, spelling: &str) -> usize {
        if let Some(&answer) = self.by_spelling.get(spelling) {
            return answer;
        }
        let key = match &self.sameness {
            Sameness::Exact => None,
            Sameness::Graded(grader) => grader.read(spelling).map(|read| read.key),
            Sameness::Text(question) => Some(question.key(spelling)),
        };
        self.number_by_key(key.as_deref().unwrap_or(spelling), spelling)
    }

    /// The same for a spelling whose key a vote has found already.
    pub fn number_by_key(&mut self, key: &str, spelling: &str) -> usize {
        let answer = *self.by_key.entry(key.to_owned()).or_insert(self.names.len());
        if answer == self.names.len() {
            self.names.push(spelling.to_owned());
        }
        self.by_spelling.entry(spelling.to_owned()).or_insert(answer);
        answer
    }

    /// Numbers the answers of a distribution.
    pub fn number_all(&mut self, spelled: &[(impl AsRef<str>, f32)]) -> Vec<(usize, f32)> {
        spelled.iter().map(|(spelling, probability)| (self.number(spelling.as_ref()), *probability)).collect()
    }

    /// Names each answer by its spelling with the most support. Ties go to the earlier one.
    pub fn name_by_support<'a>(&mut self, spellings: impl IntoIterator<Item = (&'a str, f64)>) {
        let mut most = HashMap::new();
        for (spelling, support) in spellings {
            let answer = self.number(spelling);
            if most.get(&answer).is_none_or(|most| support > *most) {
                most.insert(answer, support);
                self.names[answer] = spelling.to_owned();
            }
        }
    }

    pub fn name(&self, answer: usize) -> &str {
        &self.names[answer]
    }
}
