//! Generates question-answer pairs from images alone (after Genixer, 2312.06731). The model writes each pair and is
//! asked whether the answer is right. Pairs that it is confident of are kept. The prompts are our own.

use super::ask::{self, about, identity};
use super::sampled::{Response, Sampled, SamplingSettings, counted};
use super::synthesis::{Made, SynthesisInputs};
use crate::answers::synthesis::Summary;
use crate::show::print;
use anyhow::ensure;
use quorum_core::text::count;
use quorum_data::{IMAGE_PLACEHOLDER, Record};
use serde_json::json;
use std::collections::{HashMap, HashSet};

const ASK: &str = "Write a question about the image that can be answered by looking at it, and its answer: a number, a word or a few words. Write two lines and nothing else:
Question: …
Answer: …";

const CHECK: &str =
    "{question}\nA student answers: {answer}\nIs that right? Look at the image, and say yes or no and nothing else.";

/// Maximum answer length, in characters.
const LONGEST: usize = 200;

/// A question-answer pair. `from` is an index into the source records.
#[derive(Debug, Clone, PartialEq)]
struct QuestionAnswer {
    from: usize,
    question: String,
    answer: String,
}

pub(super) fn make(inputs: &SynthesisInputs<'_>) -> anyhow::Result<(Vec<Made>, Summary)> {
    let SynthesisInputs { asker, from, options } = inputs;
    let prompts: Vec<Record> = from.iter().map(|r| about(r, options.ask.as_deref().unwrap_or(ASK))).collect();
    let each = options.each.unwrap_or(16);
    let pairs = count(each.into(), "question");
    let images = count(from.len() as u64, "record");
    print(&format!("asking for {pairs} with their answers about each of {images} …"));
    let asking = SamplingSettings::writing(each, options.temperature.unwrap_or(1.0));
    let written = asker.ask("ask", &prompts, &asking)?;
    let pairs = read_all(from, &written);
    ensure!(
        !pairs.is_empty(),
        "the model wrote no question with an answer: look at {}/ask (quorum view), and try --ask",
        asker.work.display()
    );
    print(&format!("{} can be read", count(pairs.len() as u64, "pair")));
    let summary = Summary { new: pairs.len(), ..counted(&written, |response| whole(response).is_some()) };
    let sure = if options.votes == 0 { None } else { Some(sureness(inputs, &pairs)?) };
    let keep = |(pair, row): (QuestionAnswer, u64)| {
        let sure = sure.as_ref().map(|sure| sure.get(&row).copied().unwrap_or(0.0));
        if sure.is_some_and(|p| p <= f64::from(options.sure)) {
            return None;
        }
        let record = from.get(pair.from)?;
        let id = format!("{}-{row}", record.row);
        let source = json!({"id": id, "source_row": record.row, "mode": options.mode.name(), "sure": sure});
        let answer = Some(pair.answer.clone());
        let question = pair.question;
        Some(Made {
            record: Record { id: Some(id), answer, response: Some(pair.answer), ..about(record, &question) },
            source,
        })
    };
    let selected: Vec<Made> = pairs.into_iter().zip(0..).filter_map(keep).collect();
    ensure!(
        !selected.is_empty(),
        "the model is confident of none of its answers: look at {}/check (quorum view), or lower --sure",
        asker.work.display()
    );
    let answerable = selected.len();
    Ok((selected, Summary { answerable, ..summary }))
}

/// How sure the model is that the answer of each pair is right.
fn sureness(inputs: &SynthesisInputs<'_>, pairs: &[QuestionAnswer]) -> anyhow::Result<HashMap<u64, f64>> {
    let SynthesisInputs { asker, from, options } = inputs;
    let doubt = |p: &QuestionAnswer| {
        let template = options.check.as_deref().unwrap_or(CHECK);
        let text = template.replace("{question}", &p.question).replace("{answer}", &p.answer);
        from.get(p.from).map(|r| about(r, &text))
    };
    let doubts: Vec<Record> = pairs.iter().filter_map(doubt).collect();
    // At temperature 1 the log-probs are the model's own. Only the first word is read.
    let asking = SamplingSettings { longest: Some(8), ..SamplingSettings::writing(options.votes.max(2), 1.0) };
    Ok(asker.ask("check", &doubts, &asking)?.iter().map(|s| (s.row, yes(s))).collect())
}

/// Extracts all pairs from the responses, dropping repeated questions about the same images.
fn read_all(records: &[&Record], groups: &[Sampled]) -> Vec<QuestionAnswer> {
    let mut known = HashSet::new();
    let mut pairs = Vec::new();
    for sampled in groups {
        let Some((from, record)) = usize::try_from(sampled.row).ok().and_then(|at| Some((at, records.get(at)?))) else {
            continue;
        };
        for (question, answer) in sampled.responses.iter().filter_map(whole) {
            if known.insert(identity(record, &question)) {
                pairs.push(QuestionAnswer { from, question, answer });
            }
        }
    }
    pairs
}

/// Extracts the pair unless the response was truncated, since a partial answer must not be trained on.
fn whole(response: &Response) -> Option<(String, String)> {
    read(&response.text).filter(|_| !response.cut)
}

/// Parses a question and the text after the following "Answer:".
fn read(text: &str) -> Option<(String, String)> {
    let question = ask::read(text)?;
    let rest = text.get(text.find(&question)? + question.len()..)?;
    let plain = |c: char| c.is_whitespace() || "*\"“”`".contains(c);
    let answer = rest.lines().find_map(|line| {
        let line = line.trim_start_matches(plain);
        let head = line.get(..7).filter(|head| head.eq_ignore_ascii_case("answer:"))?;
        Some(line[head.len()..].trim_matches(plain).to_owned())
    })?;
    let fits = (1..=LONGEST).contains(&answer.chars().count()) && !answer.contains(IMAGE_PLACEHOLDER);
    fits.then_some((question, answer))
}

/// The highest probability of "yes" among the responses that start with it; 0 if none does.
fn yes(sampled: &Sampled) -> f64 {
    let first = |text: &str| text.split(|c: char| !c.is_alphabetic()).find(|w| !w.is_empty()).map(str::to_lowercase);
    let affirmative = sampled.responses.iter().filter(|s| first(&s.text).as_deref() == Some("yes"));
    affirmative.map(|s| s.sure).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};
    use quorum_data::record::ImageBytes;

    #[test]
    fn pairs_are_read_and_doubted() {
        let pair = |text| read(text).map(|(q, a)| format!("{q} {a}"));
        assert_eq!(pair("Question: How many cats?\nAnswer: 3").as_deref(), Some("How many cats? 3"));
        assert_eq!(
            pair("**Question:** Which is red?\n\n**Answer:** the left one.").as_deref(),
            Some("Which is red? the left one.")
        );
        for wrong in ["Question: How many cats?", "How many cats?\nAnswer:  ", "Answer: 3\nHow many cats?", "Answer: 3"]
        {
            assert_eq!(pair(wrong), None, "{wrong}");
        }
        assert_eq!(whole(&Response { text: "How many cats?\nAnswer: 1".into(), sure: 1.0, cut: true }), None);
        let responses = |row, responses: &[(&str, f64)]| Sampled {
            row,
            responses: responses
                .iter()
                .map(|(text, sure)| Response { text: (*text).into(), sure: *sure, cut: false })
                .collect(),
            vote: vote(&[], &VoteRule::default()),
        };
        assert_eq!(yes(&responses(0, &[("No.", 0.9), (" Yes, it is", 0.2), ("yes", 0.8)])), 0.8);
        assert_eq!(yes(&responses(0, &[("Yesterday", 0.9), ("No", 0.9)])), 0.0);
        let texts = [("How many cats?\nAnswer: 3", 1.0), ("how many cats ?\nAnswer: 4", 1.0), ("", 1.0)];
        let record = |byte| Record {
            row: 0,
            question: String::new(),
            images: vec![ImageBytes::new(vec![byte], None)],
            ..Record::default()
        };
        let records = [record(7), record(8), record(8)];
        let records: Vec<&Record> = records.iter().collect();
        let pairs = read_all(&records, &[responses(1, &texts), responses(2, &texts), responses(5, &texts)]);
        assert_eq!(pairs, [QuestionAnswer { from: 1, question: "How many cats?".into(), answer: "3".into() }]);
    }
}
