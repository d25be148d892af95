//! Generates new questions. The model writes them and answers each several times; those with agreement within `--band`
//! are kept.

use super::ask::{self, GeneratedQuestion};
use super::sampled::{Sampled, SamplingSettings, counted};
use super::synthesis::{Band, Made, SynthesisInputs};
use crate::answers::synthesis::Summary;
use crate::show::print;
use anyhow::ensure;
use quorum_core::RunConfig;
use quorum_core::text::count;
use quorum_core::vote::VoteRecord;
use quorum_data::Record;
use serde_json::json;
use std::collections::{HashMap, HashSet};

/// The agreement and the majority answer.
type Majority = (f32, String);

pub(super) fn make(inputs: &SynthesisInputs<'_>) -> anyhow::Result<(Vec<Made>, Summary)> {
    let SynthesisInputs { asker, from, options } = inputs;
    let work = asker.work.display();
    let prompts: Vec<Record> = from.iter().map(|r| ask::prompt(r, options.mode, options.ask.as_deref())).collect();
    let each = options.each.unwrap_or(4);
    let questions = count(each.into(), "question");
    let records = count(from.len() as u64, "record");
    print(&format!("asking for {questions} about each of {records} …"));
    let asking = SamplingSettings::writing(each, options.temperature.unwrap_or(1.0));
    let written = asker.ask("ask", &prompts, &asking)?;
    let new = ask::new_questions(from, &written);
    let summary = counted(&written, |response| ask::read(&response.text).is_some());
    let summary = Summary { new: new.len(), answerable: new.len(), ..summary };
    ensure!(
        !new.is_empty(),
        "the model wrote no new question: look at {work}/ask (quorum view), and try --ask or --mode"
    );
    let made = |question: GeneratedQuestion, vote: Option<Majority>| Made {
        source: json!({
            "id": question.id(), "source_row": question.row, "mode": options.mode.name(),
            "agreement": vote.as_ref().map(|v| v.0), "majority": vote.as_ref().map(|v| &v.1),
        }),
        record: question.record(),
    };
    if options.votes == 0 {
        return Ok((new.into_iter().map(|question| made(question, None)).collect(), summary));
    }
    let questions: Vec<Record> = new.iter().map(GeneratedQuestion::record).collect();
    print(&format!(
        "answering {}, each {} …",
        count(new.len() as u64, "new question"),
        count(options.votes.into(), "time")
    ));
    let answering = SamplingSettings {
        samples: options.votes.max(2),
        temperature: asker.config.rollout.temperature,
        suffix: suffix(asker.config),
        answers: true,
        longest: None,
    };
    let (selected, answerable) = clear(new, &asker.ask("answer", &questions, &answering)?, options.band);
    ensure!(
        !selected.is_empty(),
        "the model agrees with itself on none of the new questions within --band: look at {work}/answer (quorum view)"
    );
    let selected = selected.into_iter().map(|(question, vote)| made(question, Some(vote)));
    Ok((selected.collect(), Summary { answerable, ..summary }))
}

/// The suffix for new questions. Unlike the source questions, they contain no answer format instruction, so one may
/// have to be added.
fn suffix(config: &RunConfig) -> &str {
    let extract = &config.vote.extract;
    let has_format = !config.template.system.is_empty()
        || extract.phrase
        || extract.last_number
        || extract.whole
        || config.vote.by_program();
    if config.data.suffix.is_empty() && !has_format { "method" } else { &config.data.suffix }
}

/// Selects the questions with agreement within the band, each with its majority. Questions with the same source record
/// and answer are dropped as paraphrases. Also returns the count before this deduplication.
fn clear(
    new: Vec<GeneratedQuestion>,
    answered: &[Sampled],
    Band(low, high): Band,
) -> (Vec<(GeneratedQuestion, Majority)>, usize) {
    let votes: HashMap<u64, &VoteRecord> = answered.iter().map(|s| (s.row, &s.vote)).collect();
    let mut selected = Vec::new();
    let mut answerable = 0;
    let mut answers = HashSet::new();
    for (question, row) in new.into_iter().zip(0..) {
        let clear = votes.get(&row).filter(|v| (low..=high).contains(&v.agreement));
        if let Some((vote, first)) = clear.and_then(|v| Some((v, v.clusters.first()?))) {
            answerable += 1;
            if answers.insert((question.row, &first.key)) {
                selected.push((question, (vote.agreement, first.example.clone())));
            }
        }
    }
    (selected, answerable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    #[test]
    fn questions_with_a_clear_answer_are_kept() {
        let written = |text: &str| GeneratedQuestion { row: 7, number: 0, question: text.into(), images: Vec::new() };
        let sampled = |row, answers: &[&str]| {
            let answers: Vec<_> = answers.iter().map(|a| Some((*a).to_owned())).collect();
            Sampled { row, responses: Vec::new(), vote: vote(&answers, &VoteRule::default()) }
        };
        let answered = [
            sampled(2, &["1", "1", "1", "1"]),
            sampled(1, &["1", "1", "1", "2"]),
            sampled(0, &["1", "2", "3", "4"]),
            sampled(4, &["1.0", "1.0", "1.0", "2"]),
            sampled(5, &["2", "2", "2", "1"]),
        ];
        let (selected, answerable) =
            clear(["a?", "b?", "c?", "d?", "e?", "f?"].map(written).into(), &answered, Band(0.5, 0.95));
        let selected: Vec<_> = selected.iter().map(|(w, vote)| (w.question.as_str(), vote.clone())).collect();
        assert_eq!(selected, [("b?", (0.75, "1".to_owned())), ("f?", (0.75, "2".to_owned()))]);
        assert_eq!(answerable, 3);
    }
}
