//! Prefixes questions with the model's own description of their images.
//! The second stage of STIC (2405.19716) trains on its answers to these.

use super::ask::about;
use super::sampled::SamplingSettings;
use super::synthesis::{Made, SynthesisInputs};
use crate::answers::synthesis::Summary;
use crate::show::print;
use anyhow::ensure;
use quorum_core::text::count;
use quorum_data::{IMAGE_PLACEHOLDER, Record};
use serde_json::json;
use std::collections::HashMap;

const ASK: &str = "Describe the image step by step: what it is, what it shows, all text, numbers and labels in it, \
                   and how its parts belong together.";

/// Maximum description length in tokens, which leaves space for the question.
const LONGEST: u32 = 512;

pub(super) fn make(inputs: &SynthesisInputs<'_>) -> anyhow::Result<(Vec<Made>, Summary)> {
    let SynthesisInputs { asker, from, options } = inputs;
    let prompts: Vec<Record> = from.iter().map(|r| about(r, options.ask.as_deref().unwrap_or(ASK))).collect();
    print(&format!("describing the images of {} …", count(from.len() as u64, "record")));
    // The minimum group size is two. Use the first response that is not truncated.
    let asking =
        SamplingSettings { longest: Some(LONGEST), ..SamplingSettings::writing(2, options.temperature.unwrap_or(0.2)) };
    let responses = asker.ask("describe", &prompts, &asking)?;
    let texts: HashMap<u64, &str> = responses
        .iter()
        .filter_map(|s| Some((s.row, s.responses.iter().find(|s| !s.cut)?.text.trim())))
        .filter(|(_, t)| !t.is_empty())
        .collect();
    ensure!(!texts.is_empty(), "the model described nothing: look at {}/describe (quorum view)", asker.work.display());
    let made = |(record, row): (&&Record, u64)| {
        let question = described(&record.question, texts.get(&row)?);
        let source = json!({"id": record.id, "source_row": record.row, "mode": options.mode.name()});
        Some(Made { record: Record { question, response: None, ..(*record).clone() }, source })
    };
    let valid = texts.len();
    let summary = Summary { written: from.len(), valid, new: valid, answerable: valid, ..Summary::default() };
    Ok((from.iter().zip(0..).filter_map(made).collect(), summary))
}

/// Inserts the description between the image placeholders and the question text.
fn described(question: &str, description: &str) -> String {
    let text = question.trim_start_matches(IMAGE_PLACEHOLDER);
    let images = question.strip_suffix(text).unwrap_or_default();
    format!("{images}Description of the image: {}\n\n{text}", description.replace(IMAGE_PLACEHOLDER, "(image)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_stands_between_images_and_question() {
        assert_eq!(
            described("<image><image>Which is larger?", "A cat <image> and a dog."),
            "<image><image>Description of the image: A cat (image) and a dog.\n\nWhich is larger?"
        );
    }
}
