//! Prompts for question generation, and parsing of the generated questions.
//! The prompts are our own, because the papers' are not known.

use super::sampled::SampledGroup;
use clap::ValueEnum;
use quorum_data::record::ImageBytes;
use quorum_data::{IMAGE_PLACEHOLDER, Record, without_images};
use std::collections::{HashMap, HashSet};

/// What is made, and from what.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// New questions, from an image with its question and any answer.
    #[default]
    InContext,
    /// New questions, from the image only.
    Direct,
    /// Question-answer pairs that the model is confident of, for `--recipe genixer`.
    Pairs,
    /// The original questions, preceded by image descriptions, for the second stage of `--recipe stic`.
    Describe,
}

impl Mode {
    pub fn name(self) -> &'static str {
        match self {
            Self::InContext => "in-context",
            Self::Direct => "direct",
            Self::Pairs => "pairs",
            Self::Describe => "describe",
        }
    }

    /// The flags, besides `--data`, needed to train on the result.
    pub fn training_flags(self) -> &'static str {
        match self {
            Self::InContext | Self::Direct | Self::Describe => "",
            Self::Pairs => " --recipe genixer",
        }
    }
}

const FORMAT_REQUEST: &str = "It must have one short answer, such as a number, a word or a letter. Write the \
                              question alone, in one line that ends with a question mark.";

/// Allowed length of a question, in characters.
const QUESTION_LENGTH: std::ops::RangeInclusive<usize> = 8..=800;

/// Builds the record that asks for a new question about `source`. `template` is the user's own prompt, if any.
pub(super) fn build_prompt(source: &Record, mode: Mode, template: Option<&str>) -> Record {
    let original = without_images(&source.question);
    let answer = source.answer.clone().unwrap_or_default();
    let text = match (template, mode) {
        (Some(template), _) => template.replace("{question}", &original).replace("{answer}", &answer),
        (None, Mode::Direct | Mode::Pairs | Mode::Describe) => {
            format!("Write a question about the image that can be answered by looking at it. {FORMAT_REQUEST}")
        }
        (None, Mode::InContext) => {
            let known = if answer.is_empty() { String::new() } else { format!("\nIts answer is: {answer}") };
            let about = if source.images.is_empty() {
                "of the same kind with other content"
            } else {
                "about the same image, which asks for something else"
            };
            format!("Here is a question:\n{original}{known}\n\nWrite a new question {about}. {FORMAT_REQUEST}")
        }
    };
    replace_question(source, &text)
}

/// Returns a record with the images of `record` and `text` as its question.
pub(super) fn replace_question(record: &Record, text: &str) -> Record {
    Record {
        id: None,
        answer: None,
        response: None,
        // The system message and choices belong to the replaced question.
        system: None,
        choices: Vec::new(),
        question: IMAGE_PLACEHOLDER.repeat(record.images.len()) + text,
        ..record.clone()
    }
}

/// The key for deduplicating questions: image hashes and normalised text.
pub(super) fn deduplication_key(record: &Record, question: &str) -> (String, String) {
    (record.images.iter().map(ImageBytes::hash).collect(), normalise(question))
}

/// A question that the model wrote.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct GeneratedQuestion {
    /// Row of the source record; `number` is the index among that record's new questions.
    pub row: u64,
    pub number: usize,
    /// The text, without image placeholders.
    pub question: String,
    pub images: Vec<ImageBytes>,
}

impl GeneratedQuestion {
    pub fn id(&self) -> String {
        format!("{}-{}", self.row, self.number)
    }

    pub fn record(&self) -> Record {
        Record {
            row: 0,
            id: Some(self.id()),
            question: IMAGE_PLACEHOLDER.repeat(self.images.len()) + &self.question,
            images: self.images.clone(),
            ..Record::default()
        }
    }
}

/// Extracts the questions generated from `sources`, dropping repeats of an original or earlier question about the
/// same images.
pub(super) fn extract_new_questions(sources: &[&Record], groups: &[SampledGroup]) -> Vec<GeneratedQuestion> {
    let mut known: HashSet<(String, String)> = sources.iter().map(|r| deduplication_key(r, &r.question)).collect();
    let mut count_by_row: HashMap<u64, usize> = HashMap::new();
    let mut new = Vec::new();
    for group in groups {
        let Some(record) = usize::try_from(group.row).ok().and_then(|row| sources.get(row)) else { continue };
        for question in group.responses.iter().filter_map(|response| parse_question(&response.text)) {
            if known.insert(deduplication_key(record, &question)) {
                let number = count_by_row.entry(record.row).or_default();
                new.push(GeneratedQuestion {
                    row: record.row,
                    number: *number,
                    question,
                    images: record.images.clone(),
                });
                *number += 1;
            }
        }
    }
    new
}

/// Normalises text to lower-case alphanumeric words separated by single spaces.
fn normalise(text: &str) -> String {
    let plain = text.replace(IMAGE_PLACEHOLDER, " ").to_lowercase();
    plain.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Extracts the first line that ends in a question mark, without markup or a prefix such as "Question:".
pub(super) fn parse_question(text: &str) -> Option<String> {
    let reply = text.rsplit("</think>").next().unwrap_or_default();
    let is_question = |line: &&str| line.ends_with(['?', '？']) && QUESTION_LENGTH.contains(&line.chars().count());
    let question = reply.lines().map(strip_decoration).find(is_question)?;
    if question.contains(IMAGE_PLACEHOLDER) {
        return None;
    }
    Some(question.to_owned())
}

/// Strips a line's markup, its list number and everything up to a label such as "Question:".
fn strip_decoration(line: &str) -> &str {
    let mut line = line.trim().trim_start_matches(['#', '*', '-', '>', ' ']);
    let after_digits = line.trim_start_matches(|c: char| c.is_ascii_digit());
    if after_digits.len() < line.len() {
        line = after_digits.strip_prefix(['.', ')']).unwrap_or(line);
    }

    let lowercase = line.to_lowercase();
    let label_end = ["new question:", "question:"].iter().find_map(|label| Some(lowercase.find(label)? + label.len()));
    if let Some(end) = label_end {
        line = line.get(end..).unwrap_or(line);
    }
    line.strip_prefix("Q:").unwrap_or(line).trim_matches(is_space_or_markup)
}

pub(super) fn is_space_or_markup(c: char) -> bool {
    c.is_whitespace() || "*\"“”`".contains(c)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::research::synthesize::sampled::Response;
    use quorum_core::vote::{VoteRule, vote};

    #[test]
    fn a_question_is_found_in_what_is_said_around_it() {
        for (text, question) in [
            ("How many apples are red?", Some("How many apples are red?")),
            ("Sure! Here is one:\n\n**New question:** \"What is 3 + 4?\"\nIt is new.", Some("What is 3 + 4?")),
            ("<think>Which one? Maybe this.</think>\n1. Which angle is larger?", Some("Which angle is larger?")),
            ("Question: 图中有几个苹果呢，请问是多少？", Some("图中有几个苹果呢，请问是多少？")),
            ("The digits are 3 and 7. \\boxed{10}", None),
            ("Q: How many are left?", Some("How many are left?")),
            ("Why?", None),
        ] {
            assert_eq!(parse_question(text).as_deref(), question, "{text}");
        }
    }

    fn record(row: u64, question: &str, image: Option<u8>) -> Record {
        let images = image.map(|byte| ImageBytes::new(vec![byte], None)).into_iter().collect();
        Record { row, question: question.into(), images, answer: Some("7".into()), ..Record::default() }
    }

    #[test]
    fn what_was_asked_before_is_not_new() {
        let sources =
            [record(3, "<image>How many cats are there?", Some(1)), record(8, "<image>Which is larger?", Some(2))];
        let group = |row, texts: &[&str]| SampledGroup {
            row,
            responses: texts
                .iter()
                .map(|t| Response { text: (*t).to_owned(), first_word_probability: 1.0, is_truncated: false })
                .collect(),
            vote: vote(&[], &VoteRule::default()),
        };
        let all = [
            group(0, &["How many cats are there ?", "How many dogs are there?", "how many dogs, are there?", "no"]),
            group(1, &["How many dogs are there?"]),
            group(9, &["Who asked for this one?"]),
        ];
        let new = extract_new_questions(&sources.iter().collect::<Vec<_>>(), &all);
        let ids: Vec<String> = new.iter().map(GeneratedQuestion::id).collect();
        assert_eq!(ids, ["3-0", "8-0"], "{new:?}");
        assert_eq!(new[1].record().question, "<image>How many dogs are there?");
    }

    #[test]
    fn each_mode_shows_what_it_says() {
        let source = record(3, "<image>How many cats?", Some(1));
        let shown = |mode, template| build_prompt(&source, mode, template).question;
        let context = shown(Mode::InContext, None);
        assert!(
            context.starts_with("<image>Here is") && context.contains("How many cats?") && context.contains("is: 7")
        );
        let direct = shown(Mode::Direct, None);
        assert!(direct.starts_with("<image>Write a question") && !direct.contains("cats"), "{direct}");
        assert_eq!(shown(Mode::Direct, Some("{question} {answer}")), "<image>How many cats? 7");
    }
}
