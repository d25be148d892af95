//! Generates question-answer pairs from images alone (after Genixer, 2312.06731). The model writes each pair and is
//! asked whether the answer is right. Pairs that it is confident of are kept. The prompts are our own.

use super::ask::{self, deduplication_key, is_space_or_markup, replace_question};
use super::sampled::{Response, SampledGroup, SamplingSettings, count_responses};
use super::synthesis::{SynthesisInputs, SynthesizedRecord};
use crate::answers::synthesis::Summary;
use crate::show::print;
use anyhow::ensure;
use quorum_core::text::count;
use quorum_data::{IMAGE_PLACEHOLDER, Record};
use serde_json::json;
use std::collections::{HashMap, HashSet};

const DEFAULT_PROMPT: &str = "Write a question about the image that can be answered by looking at it, and its \
                              answer: a number, a word or a few words. Write two lines and nothing else:\n\
                              Question: …\nAnswer: …";

const DEFAULT_CHECK: &str =
    "{question}\nA student answers: {answer}\nIs that right? Look at the image, and say yes or no and nothing else.";

/// Maximum answer length, in characters.
const MAX_ANSWER_CHARS: usize = 200;

/// A question-answer pair. `source` is an index into the source records.
#[derive(Debug, Clone, PartialEq)]
struct QuestionAnswer {
    source: usize,
    question: String,
    answer: String,
}

pub(super) fn generate(inputs: &SynthesisInputs<'_>) -> anyhow::Result<(Vec<SynthesizedRecord>, Summary)> {
    let SynthesisInputs { sampler, sources, options } = inputs;
    let request = options.ask.as_deref().unwrap_or(DEFAULT_PROMPT);
    let prompts: Vec<Record> = sources.iter().map(|source| replace_question(source, request)).collect();
    let each = options.each.unwrap_or(16);
    let pairs = count(each.into(), "question");
    let images = count(sources.len() as u64, "row");
    print(&format!("asking for {pairs} with their answers about each of {images} …"));
    let settings = SamplingSettings::for_free_text(each, options.temperature.unwrap_or(1.0));
    let written = sampler.sample("ask", &prompts, &settings)?;

    let pairs = extract_pairs(sources, &written);
    ensure!(
        !pairs.is_empty(),
        "the model wrote no question with an answer: look at {}/ask (quorum view), and try --ask",
        sampler.work.display()
    );
    print(&format!("{} can be read", count(pairs.len() as u64, "pair")));
    let summary =
        Summary { new: pairs.len(), ..count_responses(&written, |response| parse_complete_pair(response).is_some()) };

    let selected = select_confident(inputs, pairs)?;
    ensure!(
        !selected.is_empty(),
        "the model is confident of none of its answers: look at {}/check (quorum view), or lower --sure",
        sampler.work.display()
    );
    let answerable = selected.len();
    Ok((selected, Summary { answerable, ..summary }))
}

/// Makes records of the pairs that the model calls right, or of all pairs with `--votes 0`.
fn select_confident(
    inputs: &SynthesisInputs<'_>,
    pairs: Vec<QuestionAnswer>,
) -> anyhow::Result<Vec<SynthesizedRecord>> {
    let SynthesisInputs { sources, options, .. } = inputs;
    let confidences = if options.votes == 0 { None } else { Some(measure_confidence(inputs, &pairs)?) };
    let mut selected = Vec::new();
    for (pair, row) in pairs.into_iter().zip(0u64..) {
        let confidence = confidences.as_ref().map(|by_row| by_row.get(&row).copied().unwrap_or(0.0));
        if confidence.is_some_and(|confidence| confidence <= f64::from(options.sure)) {
            continue;
        }
        let Some(original) = sources.get(pair.source) else { continue };

        let id = format!("{}-{row}", original.row);
        let source = json!({"id": id, "source_row": original.row, "mode": options.mode.name(), "sure": confidence});
        let record = Record {
            id: Some(id),
            answer: Some(pair.answer.clone()),
            response: Some(pair.answer),
            ..replace_question(original, &pair.question)
        };
        selected.push(SynthesizedRecord { record, source });
    }
    Ok(selected)
}

/// Asks the model whether each pair's answer is right. Returns the probability of "yes" by the pair's index.
fn measure_confidence(inputs: &SynthesisInputs<'_>, pairs: &[QuestionAnswer]) -> anyhow::Result<HashMap<u64, f64>> {
    let SynthesisInputs { sampler, sources, options } = inputs;
    let template = options.check.as_deref().unwrap_or(DEFAULT_CHECK);
    let mut prompts = Vec::new();
    for pair in pairs {
        let Some(source) = sources.get(pair.source) else { continue };
        let text = template.replace("{question}", &pair.question).replace("{answer}", &pair.answer);
        prompts.push(replace_question(source, &text));
    }

    // At temperature 1 the log-probs are the model's own. Only the first word is read.
    let settings =
        SamplingSettings { max_tokens: Some(8), ..SamplingSettings::for_free_text(options.votes.max(2), 1.0) };
    let groups = sampler.sample("check", &prompts, &settings)?;
    Ok(groups.iter().map(|group| (group.row, probability_of_yes(group))).collect())
}

/// Extracts all pairs from the responses, dropping repeated questions about the same images.
fn extract_pairs(records: &[&Record], groups: &[SampledGroup]) -> Vec<QuestionAnswer> {
    let mut known = HashSet::new();
    let mut pairs = Vec::new();
    for sampled in groups {
        let Ok(source) = usize::try_from(sampled.row) else { continue };
        let Some(record) = records.get(source) else { continue };
        for (question, answer) in sampled.responses.iter().filter_map(parse_complete_pair) {
            if known.insert(deduplication_key(record, &question)) {
                pairs.push(QuestionAnswer { source, question, answer });
            }
        }
    }
    pairs
}

/// Extracts the pair unless the response was truncated, since a partial answer must not be trained on.
fn parse_complete_pair(response: &Response) -> Option<(String, String)> {
    if response.is_truncated {
        return None;
    }
    parse_pair(&response.text)
}

/// Parses a question and the text after the following "Answer:".
fn parse_pair(text: &str) -> Option<(String, String)> {
    let question = ask::parse_question(text)?;
    let rest = text.get(text.find(&question)? + question.len()..)?;
    let answer = rest.lines().find_map(parse_answer_line)?.to_owned();
    let fits = (1..=MAX_ANSWER_CHARS).contains(&answer.chars().count()) && !answer.contains(IMAGE_PLACEHOLDER);
    fits.then_some((question, answer))
}

/// Returns the rest of a line that starts with "Answer:", in any case.
fn parse_answer_line(line: &str) -> Option<&str> {
    const LABEL: &str = "answer:";
    let (start, rest) = line.trim_start_matches(is_space_or_markup).split_at_checked(LABEL.len())?;
    start.eq_ignore_ascii_case(LABEL).then(|| rest.trim_matches(is_space_or_markup))
}

/// The highest probability of "yes" among the responses that start with it; 0 if none does.
fn probability_of_yes(sampled: &SampledGroup) -> f64 {
    let affirmative = sampled.responses.iter().filter(|response| starts_with_yes(&response.text));
    affirmative.map(|response| response.first_word_probability).fold(0.0, f64::max)
}

fn starts_with_yes(text: &str) -> bool {
    let first_word = text.split(|c: char| !c.is_alphabetic()).find(|word| !word.is_empty());
    first_word.is_some_and(|word| word.to_lowercase() == "yes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};
    use quorum_data::record::ImageBytes;

    #[test]
    fn pairs_are_read_and_doubted() {
        let pair = |text| parse_pair(text).map(|(q, a)| format!("{q} {a}"));
        assert_eq!(pair("Question: How many cats?\nAnswer: 3").as_deref(), Some("How many cats? 3"));
        assert_eq!(
            pair("**Question:** Which is red?\n\n**Answer:** the left one.").as_deref(),
            Some("Which is red? the left one.")
        );
        for wrong in ["Question: How many cats?", "How many cats?\nAnswer:  ", "Answer: 3\nHow many cats?", "Answer: 3"]
        {
            assert_eq!(pair(wrong), None, "{wrong}");
        }
        assert_eq!(
            parse_complete_pair(&Response {
                text: "How many cats?\nAnswer: 1".into(),
                first_word_probability: 1.0,
                is_truncated: true
            }),
            None
        );
        let responses = |row, responses: &[(&str, f64)]| SampledGroup {
            row,
            responses: responses
                .iter()
                .map(|(text, sure)| Response {
                    text: (*text).into(),
                    first_word_probability: *sure,
                    is_truncated: false,
                })
                .collect(),
            vote: vote(&[], &VoteRule::default()),
        };
        assert_eq!(probability_of_yes(&responses(0, &[("No.", 0.9), (" Yes, it is", 0.2), ("yes", 0.8)])), 0.8);
        assert_eq!(probability_of_yes(&responses(0, &[("Yesterday", 0.9), ("No", 0.9)])), 0.0);
        let texts = [("How many cats?\nAnswer: 3", 1.0), ("how many cats ?\nAnswer: 4", 1.0), ("", 1.0)];
        let record = |byte| Record {
            row: 0,
            question: String::new(),
            images: vec![ImageBytes::new(vec![byte], None)],
            ..Record::default()
        };
        let records = [record(7), record(8), record(8)];
        let records: Vec<&Record> = records.iter().collect();
        let pairs = extract_pairs(&records, &[responses(1, &texts), responses(2, &texts), responses(5, &texts)]);
        assert_eq!(pairs, [QuestionAnswer { source: 1, question: "How many cats?".into(), answer: "3".into() }]);
    }
}
