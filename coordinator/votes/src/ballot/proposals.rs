//! Proposes answers for questions without choices, because a contrastive voter can only choose. Pure.

use crate::inputs::RunInputs;
use crate::question_key::QuestionKey;
use crate::teacher_answer::Ballot;
use quorum_core::answer::Grader;
use quorum_data::Record;
use std::collections::BTreeMap;

/// Maximum number of proposed answers for a contrastive voter. Each costs a third as much as encoding an image.
const MAX_PROPOSED: usize = 256;

/// An answer that no voter ranks first is proposed if its probabilities over all rows sum to at least this.
const MIN_SUPPORT: f32 = 0.25;

/// The answers that the other voters gave to questions without choices, for a contrastive voter to choose among.
pub struct Proposals<'a> {
    grader: Grader,
    /// By the answer's key.
    answers: BTreeMap<String, Proposal<'a>>,
}

/// An answer, and the questions that it is proposed for.
struct Proposal<'a> {
    name: String,
    questions: Vec<QuestionKey<'a>>,
}

/// What the ballots say for one answer to one question.
struct Support<'a> {
    first_spelling: &'a str,
    total_probability: f32,
    is_ever_first: bool,
}

impl<'a> Proposals<'a> {
    /// Collects the answers to rows without choices. If there are too many, keeps those with the most support.
    pub fn from_ballots(inputs: &RunInputs, ballots: impl Iterator<Item = (&'a Record, &'a Ballot)>) -> Self {
        let grader = inputs.grader(None);
        let mut supported = Vec::from_iter(sum_support(&grader, ballots));
        supported.retain(|(_, support)| support.is_ever_first || support.total_probability >= MIN_SUPPORT);
        supported.sort_by(|(_, a), (_, b)| b.total_probability.total_cmp(&a.total_probability));

        let mut answers = BTreeMap::<String, Proposal>::new();
        for ((key, question), support) in supported {
            if let Some(proposal) = answers.get_mut(&key) {
                proposal.questions.push(question);
            } else if answers.len() < MAX_PROPOSED {
                answers.insert(key, Proposal { name: support.first_spelling.to_owned(), questions: vec![question] });
            }
        }
        Self { grader, answers }
    }

    /// Keeps only the answers for which `fits` returns true.
    pub fn retain(&mut self, fits: impl Fn(&str) -> bool) {
        self.answers.retain(|_, proposal| fits(&proposal.name));
    }

    /// The answers in the format of `data.choices`.
    pub fn lists(&self) -> Vec<Vec<String>> {
        self.answers.values().map(|proposal| vec![proposal.name.clone()]).collect()
    }

    /// Whether this answer was proposed for the record's question.
    pub fn has(&self, record: &Record, answer: &str) -> bool {
        let Some(answer) = self.grader.read(answer) else { return false };
        let Some(proposal) = self.answers.get(&answer.key) else { return false };
        proposal.questions.contains(&QuestionKey::new(record))
    }

    /// Drops the answers that were proposed only for other questions, and renormalises the ballot.
    pub fn restricted(&self, record: &Record, mut ballot: Ballot) -> Ballot {
        ballot.answers.retain(|(answer, _)| self.has(record, answer));
        let sum: f32 = ballot.answers.iter().map(|(_, p)| p).sum();
        for (_, probability) in &mut ballot.answers {
            *probability /= sum;
        }
        ballot
    }
}

/// The support by answer key and question.
fn sum_support<'a>(
    grader: &Grader,
    ballots: impl Iterator<Item = (&'a Record, &'a Ballot)>,
) -> BTreeMap<(String, QuestionKey<'a>), Support<'a>> {
    let mut by_answer = BTreeMap::new();
    for (record, ballot) in ballots {
        for (rank, (name, probability)) in ballot.answers.iter().enumerate() {
            let Some(answer) = grader.read(name) else { continue };
            let no_support = Support { first_spelling: name, total_probability: 0.0, is_ever_first: false };
            let support = by_answer.entry((answer.key, QuestionKey::new(record))).or_insert(no_support);
            support.total_probability += probability;
            support.is_ever_first |= rank == 0;
        }
    }
    by_answer
}
