//! Builds the ballots of any kind of voter, and proposes answers for questions without choices. Pure.

use super::evaluate::Graded;
use super::inputs::RunInputs;
pub use super::teacher_answer::Ballot;
use quorum_core::answer::Grader;
use quorum_data::Record;
use std::collections::{BTreeMap, HashMap};

/// Maximum number of proposed answers for a contrastive voter. Each costs a third as much as encoding an image.
const PROPOSED: usize = 256;
/// An answer that no voter ranks first is proposed if its probabilities over all rows sum to at least this.
const SUPPORT: f32 = 0.25;

impl Ballot {
    pub fn abstention(why: impl Into<String>) -> Self {
        Self { error: Some(why.into()), ..Self::default() }
    }

    /// The voter's most likely answer.
    pub fn answer(&self) -> Option<&str> {
        self.answers.first().map(|(answer, _)| answer.as_str())
    }

    /// Builds a ballot from raw answers. Sums the spellings of one answer and, if there are choices, drops other answers.
    pub fn of(inputs: &RunInputs, record: &Record, raw_answers: impl IntoIterator<Item = (String, f32)>) -> Self {
        let (grader, listed) = (inputs.grader(Some(record)), !inputs.choices(record).is_empty());
        let (mut answers, mut keys, mut unlisted) = (Vec::<(String, f32)>::new(), Vec::new(), None);
        for (text, p) in raw_answers {
            let text = text.trim().trim_end_matches('.').trim_end().to_owned();
            let name = if listed { grader.choice(&text) } else { Some(text.clone()) };
            let Some((key, name)) = name.and_then(|name| Some((grader.read(&name)?.key, name))) else {
                unlisted = unlisted.or((listed && !text.is_empty()).then_some(text));
                continue;
            };
            match keys.iter().position(|known| *known == key) {
                Some(at) => answers[at].1 += p,
                None => {
                    keys.push(key);
                    answers.push((name, p));
                }
            }
        }
        answers.sort_by(|a, b| b.1.total_cmp(&a.1));
        match unlisted {
            _ if !answers.is_empty() => Self { answers, ..Self::default() },
            Some(text) => {
                Self::abstention(format!("`{}` is none of the choices", quorum_cluster::foreign::printable(&text, 80)))
            }
            None => Self::abstention("it gave no answer"),
        }
    }

    /// Builds a ballot from one full response.
    pub fn of_response(inputs: &RunInputs, record: &Record, text: &str) -> Self {
        let answer = inputs.config.vote.answer(text).map(|answer| (answer, 1.0));
        Self::of(inputs, record, answer).with_response(inputs, Some(text.to_owned()))
    }

    /// Builds a ballot from a voter's run: its choice scores, or else the frequencies of its greedy and sampled answers.
    pub fn of_run(inputs: &RunInputs, record: &Record, greedy: Graded, sampled: Option<Graded>) -> Self {
        let Graded { answers, scores, features, tail, truncated, .. } = greedy;
        let all = Vec::from_iter(answers.into_iter().chain(sampled.into_iter().flat_map(|sampled| sampled.answers)));
        let share = 1.0 / all.len() as f32;
        let raw_answers =
            scores.map_or_else(|| all.into_iter().flatten().map(|answer| (answer, share)).collect(), |s| s.answers);
        Self { features, ..Self::of(inputs, record, raw_answers) }
            .with_response(inputs, tail.filter(|_| truncated == 0))
    }

    fn with_response(self, inputs: &RunInputs, text: Option<String>) -> Self {
        let reasons = inputs.config.imitates() && !inputs.config.vote.extract.whole;
        Self { response: text.filter(|_| reasons), ..self }
    }
}

/// System message, question and choices. Rows with the same key form one pool.
pub(super) type Question<'a> = (&'a Option<String>, &'a String, &'a Vec<String>);

pub(super) fn question(record: &Record) -> Question<'_> {
    (&record.system, &record.question, &record.choices)
}

/// The answers that the other voters gave to questions without choices, for a contrastive voter to choose among.
pub struct Proposals<'a> {
    grader: Grader,
    /// By answer key: the first spelling seen, and the questions that the answer was proposed for.
    answers: BTreeMap<String, (String, Vec<Question<'a>>)>,
}

impl<'a> Proposals<'a> {
    /// Collects the answers to rows without choices. If there are too many, keeps those with the most support.
    pub fn of(inputs: &RunInputs, ballots: impl Iterator<Item = (&'a Record, &'a Ballot)>) -> Self {
        let grader = inputs.grader(None);
        let mut found: BTreeMap<(String, Question), (&str, f32, bool)> = BTreeMap::new();
        for (record, ballot) in ballots {
            for (rank, (name, p)) in ballot.answers.iter().enumerate() {
                let Some(read) = grader.read(name) else { continue };
                let (_, support, leads) = found.entry((read.key, question(record))).or_insert((name, 0.0, false));
                (*support, *leads) = (*support + p, *leads || rank == 0);
            }
        }
        let mut found =
            Vec::from_iter(found.into_iter().filter(|(_, (_, support, leads))| *leads || *support >= SUPPORT));
        found.sort_by(|a, b| b.1.1.total_cmp(&a.1.1));
        let mut answers: BTreeMap<String, (String, Vec<Question>)> = BTreeMap::new();
        for ((key, question), (name, ..)) in found {
            if answers.len() < PROPOSED || answers.contains_key(&key) {
                answers.entry(key).or_insert_with(|| (name.to_owned(), Vec::new())).1.push(question);
            }
        }
        Self { grader, answers }
    }

    /// Keeps only the answers for which `fits` returns true.
    pub fn retain(&mut self, fits: impl Fn(&str) -> bool) {
        self.answers.retain(|_, (name, _)| fits(name));
    }

    /// The answers in the format of `data.choices`.
    pub fn lists(&self) -> Vec<Vec<String>> {
        self.answers.values().map(|(name, _)| vec![name.clone()]).collect()
    }

    /// Whether this answer was proposed for the record's question.
    pub fn has(&self, record: &Record, answer: &str) -> bool {
        let known = self.grader.read(answer).and_then(|read| self.answers.get(&read.key));
        known.is_some_and(|(_, questions)| questions.contains(&question(record)))
    }

    /// Drops the answers that were proposed only for other questions, and renormalises the ballot.
    pub fn restricted(&self, record: &Record, mut ballot: Ballot) -> Ballot {
        ballot.answers.retain(|(answer, _)| self.has(record, answer));
        let sum: f32 = ballot.answers.iter().map(|(_, p)| p).sum();
        ballot.answers.iter_mut().for_each(|(_, p)| *p /= sum);
        ballot
    }
}

/// A voter's ballots by row.
pub type Ballots = HashMap<u64, Ballot>;
