//! Builds the ballots of any kind of voter, and proposes answers for questions without choices. Pure.

use super::evaluate::Graded;
use super::fields::{Reading, describe_misfit, read_answer};
use super::inputs::RunInputs;
pub use super::teacher_answer::Ballot;
use quorum_cluster::foreign::printable;
use quorum_core::answer::Grader;
use quorum_data::Record;
use std::collections::{BTreeMap, HashMap};

/// Maximum number of proposed answers for a contrastive voter. Each costs a third as much as encoding an image.
const PROPOSED: usize = 256;
/// An answer that no voter ranks first is proposed if its probabilities over all rows sum to at least this.
const SUPPORT: f32 = 0.25;
/// Last words of names whose full stop belongs to them.
const ABBREVIATIONS: [&str; 11] = ["inc", "ltd", "co", "corp", "bros", "bhd", "jr", "sr", "st", "rd", "ave"];

impl Ballot {
    pub fn abstention(why: impl Into<String>) -> Self {
        Self { error: Some(why.into()), ..Self::default() }
    }

    /// The voter's most likely answer.
    pub fn answer(&self) -> Option<&str> {
        self.answers.first().map(|(answer, _)| answer.as_str())
    }

    /// The ballot of a response that the token limit cut off.
    pub fn cut_off() -> Self {
        Self::abstention(
            "its response was cut off by the token limit; raise rollout.max_new_tokens, or teacher.max_new_tokens if \
             that is set",
        )
    }

    /// Builds a ballot from raw answers. Sums the spellings of one answer under the likeliest of them and, if there
    /// are choices, drops other answers.
    pub fn of(inputs: &RunInputs, record: &Record, raw_answers: impl IntoIterator<Item = (String, f32)>) -> Self {
        let grader = inputs.grader(Some(record));
        let has_choices = !inputs.choices(record).is_empty();
        let mut tallies = Vec::<Tally>::new();
        let mut misfit = None;
        for (text, probability) in raw_answers {
            let text = strip_full_stop(&text);
            let reading = match &record.field {
                Some(question) => read_answer(inputs, record, question, text),
                None => {
                    let name = if has_choices { find_choice(&grader, text) } else { Some(text.to_owned()) };
                    name.and_then(|name| Some(Reading { key: grader.read(&name)?.key, spelling: name }))
                }
            };
            let Some(Reading { key, spelling: name }) = reading else {
                let why = || match &record.field {
                    Some(question) => Some(describe_misfit(question, text)),
                    None => has_choices.then(|| format!("`{}` is none of the choices", printable(text, 80))),
                };
                misfit = misfit.or_else(|| why().filter(|_| !text.is_empty()));
                continue;
            };
            match tallies.iter_mut().find(|tally| tally.key == key) {
                Some(tally) => tally.add(name, probability),
                None => tallies.push(Tally { key, total: probability, spellings: vec![(name, probability)] }),
            }
        }
        let mut answers = Vec::from_iter(tallies.into_iter().filter_map(Tally::into_answer));
        answers.sort_by(|a, b| b.1.total_cmp(&a.1));
        match misfit {
            _ if !answers.is_empty() => Self { answers, ..Self::default() },
            Some(why) => Self::abstention(why),
            None => Self::abstention("it gave no answer"),
        }
    }

    /// Builds a ballot from one full response.
    pub fn of_response(inputs: &RunInputs, record: &Record, text: &str) -> Self {
        let answer = inputs.config.vote.answer(text).map(|answer| (answer, 1.0));
        Self::of(inputs, record, answer).with_response(inputs, Some(text.to_owned()))
    }

    /// Builds a ballot from a voter's run: its choice scores, or else the frequencies of its greedy and sampled
    /// answers.
    pub fn of_run(inputs: &RunInputs, record: &Record, greedy: Graded, sampled: Option<Graded>) -> Self {
        let responses = || std::iter::once(&greedy).chain(&sampled);
        let share = 1.0 / responses().map(|graded| graded.answers.len()).sum::<usize>() as f32;
        let raw_answers = match &greedy.scores {
            Some(scores) => scores.answers.clone(),
            None => {
                let answers = responses().flat_map(finished_answers);
                let values = answers.filter_map(|answer| crate::reply::find_value(record, answer));
                values.map(|value| (value, share)).collect()
            }
        };
        let is_cut_off = raw_answers.is_empty() && responses().any(|graded| graded.truncated > 0);
        let ballot = if is_cut_off { Self::cut_off() } else { Self::of(inputs, record, raw_answers) };
        let response = greedy.tail.filter(|_| greedy.truncated == 0);
        Self { features: greedy.features, ..ballot }.with_response(inputs, response)
    }

    pub(super) fn with_response(self, inputs: &RunInputs, text: Option<String>) -> Self {
        let reasons = inputs.config.imitates() && !inputs.config.vote.extract.whole;
        Self { response: text.filter(|_| reasons), ..self }
    }
}

/// One answer of a ballot, with the probability of each way in which the voter wrote it.
struct Tally {
    key: String,
    total: f32,
    spellings: Vec<(String, f32)>,
}

impl Tally {
    fn add(&mut self, spelling: String, probability: f32) {
        self.total += probability;
        match self.spellings.iter_mut().find(|(known, _)| *known == spelling) {
            Some((_, sum)) => *sum += probability,
            None => self.spellings.push((spelling, probability)),
        }
    }

    /// The first spelling wins a tie.
    fn into_answer(self) -> Option<(String, f32)> {
        let (likeliest, _) = self.spellings.into_iter().rev().max_by(|a, b| a.1.total_cmp(&b.1))?;
        Some((likeliest, self.total))
    }
}

/// Removes the full stop that ends a sentence, but not that of `Inc.` or `U.S.A.`.
fn strip_full_stop(text: &str) -> &str {
    let text = text.trim();
    let bare = text.trim_end_matches('.').trim_end();
    let last = bare.rsplit(' ').next().unwrap_or_default().to_lowercase();
    let is_initial = |part: &str| part.len() == 1 && part.chars().all(char::is_alphabetic);
    let has_initials = last.contains('.') && last.split('.').all(is_initial);
    if has_initials || bare.contains(' ') && ABBREVIATIONS.contains(&last.as_str()) { text } else { bare }
}

/// The choice that a text names, also by several of its names, as in `aubergine / eggplant`.
fn find_choice(grader: &Grader, text: &str) -> Option<String> {
    let by_parts = |separators: &str| {
        let mut choices = text.split(separators).map(|part| grader.choice(part.trim()));
        let first = choices.next()??;
        choices.all(|choice| choice.as_ref() == Some(&first)).then_some(first)
    };
    let has_words = text.contains(char::is_alphabetic);
    let mut separators = [" / ", "/", ", "].into_iter().filter(|separator| has_words && text.contains(separator));
    grader.choice(text).or_else(|| separators.find_map(by_parts))
}

/// A voter's run stores no answer for a response that was cut off. If a stored result does have such answers, they
/// cannot be told from the others, so none counts.
fn finished_answers(graded: &Graded) -> impl Iterator<Item = &String> {
    let missing = graded.answers.iter().filter(|answer| answer.is_none()).count();
    graded.answers.iter().flatten().filter(move |_| missing >= graded.truncated as usize)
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
                *support += p;
                *leads = *leads || rank == 0;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::Model;
    use quorum_core::RunConfig;
    use quorum_data::Dataset;

    fn with_list(choices: Vec<Vec<String>>) -> RunInputs {
        let mut config = RunConfig::default();
        config.vote.notation = quorum_core::answer::Notation::Text;
        config.data.choices = choices;
        RunInputs::new(config, String::new(), Dataset::absent("rows".as_ref()), None, Model::default())
    }

    #[test]
    fn a_line_of_the_list_votes_for_its_answer() {
        let inputs = with_list(vec![vec!["aubergine".into(), "eggplant".into()], vec!["leek".into()]]);
        let ballot = |text: &str| Ballot::of(&inputs, &Record::default(), [(text.to_owned(), 1.0)]);
        assert_eq!(ballot("Aubergine / eggplant.").answer(), Some("aubergine"));
        assert_eq!(ballot("aubergine / leek").answer(), None);
    }

    #[test]
    fn free_text_keeps_its_likeliest_spelling() {
        let answers =
            [("William", 0.125), ("Williams.", 0.5), ("Acme Inc.", 0.25)].map(|(text, p)| (text.to_owned(), p));
        let ballot = Ballot::of(&with_list(Vec::new()), &Record::default(), answers);
        assert_eq!(ballot.answers, [("Williams".to_owned(), 0.625), ("Acme Inc.".to_owned(), 0.25)]);
    }

    #[test]
    fn a_response_that_was_cut_off_does_not_vote() {
        let cut = |answers| Graded { answers, truncated: 1, ..Graded::failed(0) };
        let ballot = |sampled| {
            Ballot::of_run(&with_list(Vec::new()), &Record::default(), cut(vec![Some("a lo".into())]), sampled)
        };
        assert_eq!(ballot(None), Ballot::cut_off());
        let sampled = cut(vec![None, Some("leek".into()), Some("leek".into())]);
        assert_eq!(ballot(Some(sampled)).answers, [("leek".to_owned(), 0.5)]);
    }
}
