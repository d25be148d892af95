//! Generates new questions. The model writes them and answers each several times; those with agreement within `--band`
//! are kept.

use super::ask::{self, GeneratedQuestion, Mode};
use super::sampled::{SampledGroup, SamplingSettings, count_responses};
use super::synthesis::{Band, SynthesisInputs, SynthesizedRecord};
use crate::answers::synthesis::Summary;
use crate::show::print;
use anyhow::ensure;
use quorum_core::RunConfig;
use quorum_core::text::count;
use quorum_core::vote::VoteRecord;
use quorum_data::Record;
use serde_json::json;
use std::collections::{HashMap, HashSet};

/// The most common answer to a new question.
struct MajorityAnswer {
    answer: String,
    agreement: f32,
}

pub(super) fn generate(inputs: &SynthesisInputs<'_>) -> anyhow::Result<(Vec<SynthesizedRecord>, Summary)> {
    let SynthesisInputs { sampler, sources, options } = inputs;
    let work = sampler.work.display();
    let prompts: Vec<Record> =
        sources.iter().map(|r| ask::build_prompt(r, options.mode, options.ask.as_deref())).collect();
    let each = options.each.unwrap_or(4);
    let questions = count(each.into(), "question");
    let records = count(sources.len() as u64, "row");
    print(&format!("asking for {questions} about each of {records} …"));
    let settings = SamplingSettings::for_free_text(each, options.temperature.unwrap_or(1.0));
    let written = sampler.sample("ask", &prompts, &settings)?;

    let new = ask::extract_new_questions(sources, &written);
    let summary = count_responses(&written, |response| ask::parse_question(&response.text).is_some());
    let summary = Summary { new: new.len(), answerable: new.len(), ..summary };
    ensure!(
        !new.is_empty(),
        "the model wrote no new question: look at {work}/ask (quorum view), and try --ask or --mode"
    );
    if options.votes == 0 {
        let records = new.iter().map(|question| make_record(question, None, options.mode)).collect();
        return Ok((records, summary));
    }

    let answered = answer_questions(inputs, &new)?;
    let (selected, answerable) = select_within_band(new, &answered, options.band);
    ensure!(
        !selected.is_empty(),
        "the model agrees with itself on none of the new questions within --band: look at {work}/answer (quorum view)"
    );
    let records = selected.iter().map(|(question, majority)| make_record(question, Some(majority), options.mode));
    Ok((records.collect(), Summary { answerable, ..summary }))
}

/// Has the model answer each new question `--votes` times.
fn answer_questions(
    inputs: &SynthesisInputs<'_>,
    questions: &[GeneratedQuestion],
) -> anyhow::Result<Vec<SampledGroup>> {
    let SynthesisInputs { sampler, options, .. } = inputs;
    let prompts: Vec<Record> = questions.iter().map(GeneratedQuestion::record).collect();
    let times = count(options.votes.into(), "time");
    print(&format!("answering {}, each {times} …", count(questions.len() as u64, "new question")));
    let settings = SamplingSettings {
        samples: options.votes.max(2),
        temperature: sampler.config.rollout.temperature,
        suffix: choose_suffix(sampler.config),
        extracts_answers: true,
        max_tokens: None,
    };
    sampler.sample("answer", &prompts, &settings)
}

fn make_record(question: &GeneratedQuestion, majority: Option<&MajorityAnswer>, mode: Mode) -> SynthesizedRecord {
    let source = json!({
        "id": question.id(),
        "source_row": question.row,
        "mode": mode.name(),
        "agreement": majority.map(|majority| majority.agreement),
        "majority": majority.map(|majority| &majority.answer),
    });
    SynthesizedRecord { record: question.record(), source }
}

/// The suffix for new questions. Unlike the source questions, they contain no answer format instruction, so one may
/// have to be added.
fn choose_suffix(config: &RunConfig) -> &str {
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
fn select_within_band(
    new: Vec<GeneratedQuestion>,
    answered: &[SampledGroup],
    band: Band,
) -> (Vec<(GeneratedQuestion, MajorityAnswer)>, usize) {
    let votes: HashMap<u64, &VoteRecord> = answered.iter().map(|s| (s.row, &s.vote)).collect();
    let mut selected = Vec::new();
    let mut answerable = 0;
    let mut answers = HashSet::new();
    for (question, row) in new.into_iter().zip(0..) {
        let Some(vote) = votes.get(&row) else { continue };
        let Some(largest) = vote.clusters.first() else { continue };
        if !(band.low..=band.high).contains(&vote.agreement) {
            continue;
        }
        answerable += 1;
        if answers.insert((question.row, &largest.key)) {
            selected.push((question, MajorityAnswer { answer: largest.example.clone(), agreement: vote.agreement }));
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
            SampledGroup { row, responses: Vec::new(), vote: vote(&answers, &VoteRule::default()) }
        };
        let answered = [
            sampled(2, &["1", "1", "1", "1"]),
            sampled(1, &["1", "1", "1", "2"]),
            sampled(0, &["1", "2", "3", "4"]),
            sampled(4, &["1.0", "1.0", "1.0", "2"]),
            sampled(5, &["2", "2", "2", "1"]),
        ];
        let (selected, answerable) = select_within_band(
            ["a?", "b?", "c?", "d?", "e?", "f?"].map(written).into(),
            &answered,
            Band { low: 0.5, high: 0.95 },
        );
        let selected: Vec<_> =
            selected.iter().map(|(w, vote)| (w.question.as_str(), (vote.agreement, vote.answer.clone()))).collect();
        assert_eq!(selected, [("b?", (0.75, "1".to_owned())), ("f?", (0.75, "2".to_owned()))]);
        assert_eq!(answerable, 3);
    }
}
