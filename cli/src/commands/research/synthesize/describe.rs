//! Prefixes questions with the model's own description of their images.
//! The second stage of STIC (2405.19716) trains on its answers to these.

use super::ask::replace_question;
use super::sampled::{SampledGroup, SamplingSettings};
use super::synthesis::{SynthesisInputs, SynthesizedRecord};
use crate::answers::synthesis::Summary;
use crate::show::print;
use anyhow::ensure;
use quorum_core::text::count;
use quorum_data::{IMAGE_PLACEHOLDER, Record};
use serde_json::json;
use std::collections::HashMap;

const DEFAULT_PROMPT: &str = "Describe the image step by step: what it is, what it shows, all text, numbers and \
                              labels in it, and how its parts belong together.";

/// Maximum description length in tokens, which leaves space for the question.
const MAX_DESCRIPTION_TOKENS: u32 = 512;

pub(super) fn generate(inputs: &SynthesisInputs<'_>) -> anyhow::Result<(Vec<SynthesizedRecord>, Summary)> {
    let SynthesisInputs { sampler, sources, options } = inputs;
    let request = options.ask.as_deref().unwrap_or(DEFAULT_PROMPT);
    let prompts: Vec<Record> = sources.iter().map(|source| replace_question(source, request)).collect();
    print(&format!("describing the images of {} …", count(sources.len() as u64, "row")));
    // The minimum group size is two.
    let settings = SamplingSettings {
        max_tokens: Some(MAX_DESCRIPTION_TOKENS),
        ..SamplingSettings::for_free_text(2, options.temperature.unwrap_or(0.2))
    };
    let groups = sampler.sample("describe", &prompts, &settings)?;
    let descriptions = extract_descriptions(&groups);
    ensure!(
        !descriptions.is_empty(),
        "the model described nothing: look at {}/describe (quorum view)",
        sampler.work.display()
    );

    let mut synthesized = Vec::new();
    for (&record, row) in sources.iter().zip(0..) {
        let Some(description) = descriptions.get(&row) else { continue };
        let question = insert_description(&record.question, description);
        let source = json!({"id": record.id, "source_row": record.row, "mode": options.mode.name()});
        let record = Record { question, response: None, ..record.clone() };
        synthesized.push(SynthesizedRecord { record, source });
    }
    let valid = descriptions.len();
    let summary = Summary { written: sources.len(), valid, new: valid, answerable: valid, ..Summary::default() };
    Ok((synthesized, summary))
}

/// Takes each row's first response that is not truncated, unless it is empty.
fn extract_descriptions(groups: &[SampledGroup]) -> HashMap<u64, &str> {
    let mut descriptions = HashMap::new();
    for group in groups {
        let Some(response) = group.responses.iter().find(|response| !response.is_truncated) else { continue };
        let text = response.text.trim();
        if !text.is_empty() {
            descriptions.insert(group.row, text);
        }
    }
    descriptions
}

/// Inserts the description between the image placeholders and the question text.
fn insert_description(question: &str, description: &str) -> String {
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
            insert_description("<image><image>Which is larger?", "A cat <image> and a dog."),
            "<image><image>Description of the image: A cat (image) and a dog.\n\nWhich is larger?"
        );
    }
}
