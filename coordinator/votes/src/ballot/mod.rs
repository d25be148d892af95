//! Builds the ballots of any kind of voter, and proposes answers for questions without choices. Pure.

mod proposals;

pub use proposals::Proposals;

use super::evaluate::Graded;
use super::fields::{Reading, read_answer};
use super::inputs::RunInputs;
use super::reply::find_value;
pub use super::teacher_answer::Ballot;
use quorum_cluster::foreign::printable;
use quorum_core::answer::Grader;
use quorum_data::Record;
use quorum_data::schema::{ABSENT, SchemaField};
use serde_json::Value;
use std::collections::HashMap;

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
    pub fn from_answers(
        inputs: &RunInputs,
        record: &Record,
        raw_answers: impl IntoIterator<Item = (String, f32)>,
    ) -> Self {
        let bare = raw_answers.into_iter().map(|(text, probability)| (strip_full_stop(&text).to_owned(), probability));
        Self::from_bare_answers(inputs, record, bare)
    }

    /// The same for answers that are no sentences, and so keep a full stop at their end.
    fn from_bare_answers(
        inputs: &RunInputs,
        record: &Record,
        raw_answers: impl IntoIterator<Item = (String, f32)>,
    ) -> Self {
        let reader = AnswerReader::new(inputs, record);
        let mut tallies = Vec::<AnswerTally>::new();
        let mut first_misfit = None;
        let mut denial = None;
        for (text, probability) in raw_answers {
            let text = text.trim();
            let Reading { key, spelling } = match reader.read(text) {
                Ok(reading) => reading,
                Err(misfit) => {
                    first_misfit = first_misfit.or(misfit.filter(|_| !text.is_empty()));
                    continue;
                }
            };
            if key == ABSENT && record.field.as_ref().is_some_and(|question| question.field.is_assumed_absent(text)) {
                denial.get_or_insert_with(|| printable(text, 200));
            }
            match tallies.iter_mut().find(|tally| tally.key == key) {
                Some(tally) => tally.add(spelling, probability),
                None => tallies.push(AnswerTally { key, total: probability, spellings: vec![(spelling, probability)] }),
            }
        }

        let mut answers = Vec::from_iter(tallies.into_iter().filter_map(AnswerTally::into_answer));
        if answers.is_empty() {
            return Self::abstention(first_misfit.as_deref().unwrap_or("it gave no answer"));
        }
        answers.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        answers.shrink_to_fit();
        let denial = denial.filter(|_| answers[0].0 == ABSENT);
        Self { answers, denial, ..Self::default() }
    }

    /// Builds a ballot from a voter's run: its choice scores, or else the frequencies of its greedy and sampled
    /// answers.
    pub fn from_run(inputs: &RunInputs, record: &Record, greedy: Graded, sampled: Option<Graded>) -> Self {
        let mut results = vec![&greedy];
        results.extend(&sampled);
        let raw_answers = match &greedy.scores {
            Some(scores) => scores.answers.clone(),
            None => weigh_equally(record, &results),
        };

        let is_cut_off = raw_answers.is_empty() && results.iter().any(|graded| graded.truncated > 0);
        let mut ballot = if is_cut_off { Self::cut_off() } else { Self::from_answers(inputs, record, raw_answers) };
        ballot.features = greedy.features;
        let response = if greedy.truncated == 0 { greedy.tail } else { None };
        ballot.with_response(inputs, response)
    }

    /// The ballots on a field's `cells`, from a voter that gave it this value with this probability.
    pub fn from_value(
        inputs: &RunInputs,
        field: &SchemaField,
        cells: &[Record],
        value: &Value,
        probability: f32,
    ) -> Vec<Self> {
        let abstain = |why: &str| vec![Self::abstention(printable(why, 300)); cells.len()];
        let texts = match field.split(value) {
            Ok(texts) => texts,
            Err(why) => return abstain(&why),
        };
        if value.is_null() && !field.is_nullable {
            return abstain("it gave no answer");
        }
        let is_typed = value.is_number() && field.has_formats();
        // An empty string is a blank, as it is in a table.
        let is_blank = |text: &String| text.trim().is_empty();
        let texts = texts.into_iter().map(|text| if is_blank(&text) { ABSENT.to_owned() } else { text });
        // The stop in `Wertheim a. M.` belongs to the value.
        let keeps_stop = field.is_free_text();
        let texts = texts.map(|text| if keeps_stop { text } else { strip_full_stop(&text).to_owned() });
        let vote = |(cell, text)| Self { is_typed, ..Self::from_bare_answers(inputs, cell, [(text, probability)]) };
        cells.iter().zip(texts).map(vote).collect()
    }

    /// Keeps the whole response if the student is trained on reasoning.
    pub(super) fn with_response(self, inputs: &RunInputs, text: Option<String>) -> Self {
        let teaches_reasoning = inputs.config.imitates() && !inputs.config.vote.extract.whole;
        Self { response: if teaches_reasoning { text } else { None }, ..self }
    }
}

/// Reads a voter's texts as answers to one row.
struct AnswerReader<'a> {
    inputs: &'a RunInputs,
    record: &'a Record,
    grader: Grader,
    has_choices: bool,
}

impl<'a> AnswerReader<'a> {
    fn new(inputs: &'a RunInputs, record: &'a Record) -> Self {
        Self { inputs, record, grader: inputs.grader(Some(record)), has_choices: !inputs.choices(record).is_empty() }
    }

    /// The error says why the text is no answer, unless the row has no field or choices to fit.
    fn read(&self, text: &str) -> Result<Reading, Option<String>> {
        if let Some(question) = &self.record.field {
            // What is left of `...` without its full stops says nothing.
            return if text.is_empty() {
                Err(None)
            } else {
                read_answer(self.inputs, self.record, question, text).map_err(Some)
            };
        }
        let misfit = || self.has_choices.then(|| format!("`{}` is none of the choices", printable(text, 80)));
        let spelling =
            if self.has_choices { find_choice(&self.grader, text).ok_or_else(misfit)? } else { text.to_owned() };
        let key = self.grader.read(&spelling).ok_or_else(misfit)?.key;
        Ok(Reading { key, spelling })
    }
}

/// One answer of a ballot, with the probability of each way in which the voter wrote it.
struct AnswerTally {
    key: String,
    total: f32,
    spellings: Vec<(String, f32)>,
}

impl AnswerTally {
    fn add(&mut self, spelling: String, probability: f32) {
        self.total += probability;
        match self.spellings.iter_mut().find(|(known, _)| *known == spelling) {
            Some((_, sum)) => *sum += probability,
            None => self.spellings.push((spelling, probability)),
        }
    }

    /// The first spelling wins a tie.
    fn into_answer(self) -> Option<(String, f32)> {
        let (likeliest, _) = self.spellings.into_iter().rev().max_by(|(_, a), (_, b)| a.total_cmp(b))?;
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
    let ends_in_abbreviation = bare.contains(' ') && ABBREVIATIONS.contains(&last.as_str());
    if has_initials || ends_in_abbreviation { text } else { bare }
}

/// The choice that a text names, also by several of its names, as in `aubergine / eggplant`.
fn find_choice(grader: &Grader, text: &str) -> Option<String> {
    if let Some(choice) = grader.choice(text) {
        return Some(choice);
    }
    if !text.contains(char::is_alphabetic) {
        return None;
    }
    let mut separators = [" / ", "/", ", "].into_iter().filter(|separator| text.contains(separator));
    separators.find_map(|separator| find_shared_choice(grader, text.split(separator)))
}

/// The choice that every one of the names gives.
fn find_shared_choice<'a>(grader: &Grader, mut names: impl Iterator<Item = &'a str>) -> Option<String> {
    let first = grader.choice(names.next()?.trim())?;
    let all_agree = names.all(|name| grader.choice(name.trim()).as_ref() == Some(&first));
    all_agree.then_some(first)
}

/// The answer of each finished response, with that response's share of all responses.
fn weigh_equally(record: &Record, results: &[&Graded]) -> Vec<(String, f32)> {
    let responses: usize = results.iter().map(|graded| graded.answers.len()).sum();
    let share = 1.0 / responses as f32;
    let mut answers = Vec::new();
    for graded in results.iter().filter(|graded| !has_cut_off_answers(graded)) {
        for answer in graded.answers.iter().flatten() {
            if let Some(value) = find_value(record, answer) {
                answers.push((value, share));
            }
        }
    }
    answers
}

/// A voter's run stores no answer for a response that was cut off. If a stored result does have such answers, they
/// cannot be told from the others, so none counts.
fn has_cut_off_answers(graded: &Graded) -> bool {
    let missing = graded.answers.iter().filter(|answer| answer.is_none()).count();
    missing < graded.truncated as usize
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
        let ballot = |text: &str| Ballot::from_answers(&inputs, &Record::default(), [(text.to_owned(), 1.0)]);
        assert_eq!(ballot("Aubergine / eggplant.").answer(), Some("aubergine"));
        assert_eq!(ballot("aubergine / leek").answer(), None);
    }

    #[test]
    fn free_text_keeps_its_likeliest_spelling() {
        let answers =
            [("William", 0.125), ("Williams.", 0.5), ("Acme Inc.", 0.25)].map(|(text, p)| (text.to_owned(), p));
        let ballot = Ballot::from_answers(&with_list(Vec::new()), &Record::default(), answers);
        assert_eq!(ballot.answers, [("Williams".to_owned(), 0.625), ("Acme Inc.".to_owned(), 0.25)]);
    }

    #[test]
    fn a_response_that_was_cut_off_does_not_vote() {
        let cut = |answers| Graded { answers, truncated: 1, ..Graded::failed(0) };
        let ballot = |sampled| {
            Ballot::from_run(&with_list(Vec::new()), &Record::default(), cut(vec![Some("a lo".into())]), sampled)
        };
        assert_eq!(ballot(None), Ballot::cut_off());
        let sampled = cut(vec![None, Some("leek".into()), Some("leek".into())]);
        assert_eq!(ballot(Some(sampled)).answers, [("leek".to_owned(), 0.5)]);
    }
}
