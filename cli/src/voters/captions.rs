//! Shows what a contrastive voter compares images with, since it never sees the question.

use anyhow::ensure;
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::spelling::names::natural;
use quorum_data::Record;
use quorum_data::schema::Schema;
use quorum_votes::choices::field_list;
use quorum_votes::inputs::RunInputs;
use quorum_votes::speller::fill_caption;
use std::collections::BTreeSet;

/// Answers that mean something only after a question.
const REPLIES: &str = "yes,no,true,false,ok,okay,not ok,nok,ng,pass,fail,passed,failed,good,bad,positive,negative,pos,\
                       neg,present,absent,correct,incorrect,wrong,valid,invalid,accept,reject,accepted,rejected,maybe,\
                       ja,nein,oui,non,si,sí,是,否,both,neither,all of the above,none of the above";
/// The most answers that a warning names.
const MAX_NAMED_ANSWERS: usize = 4;

/// The lists that a contrastive voter chooses from: `data.choices`, or each enumeration of the schema.
pub(super) fn collect_answer_lists(config: &RunConfig) -> Vec<Vec<Vec<String>>> {
    let Some(schema) = Schema::from_section(&config.data) else { return vec![config.data.choices.clone()] };
    let enumerations = schema.questions.iter().filter(|question| question.is_enumeration());
    enumerations.map(|question| field_list(question)).collect()
}

/// Shows a caption of these answers, each a name with its synonyms, and warns if some describe no image.
/// Fails if none does, unless the user has written the caption.
pub(super) fn announce(voter: &str, config: &RunConfig, answers: &[Vec<String>]) -> anyhow::Result<()> {
    for note in describe(voter, &config.teacher.caption, answers)? {
        notify(&note);
    }
    Ok(())
}

/// As [`announce`], for the options of multiple-choice rows.
pub(super) fn announce_options(voter: &str, inputs: &RunInputs, records: &[&Record]) -> anyhow::Result<()> {
    let mut texts = BTreeSet::new();
    for record in records {
        if inputs.uses_list(record) || record.field.is_some() {
            continue;
        }
        for mut names in inputs.choices(record).synonyms() {
            // An option's first name is its letter, which gets no caption.
            if let Some(text) = names.pop() {
                texts.insert(text);
            }
        }
    }
    let answers: Vec<_> = texts.into_iter().map(|text| vec![text]).collect();
    announce(voter, &inputs.config, &answers)
}

fn describe(voter: &str, template: &str, answers: &[Vec<String>]) -> anyhow::Result<Vec<String>> {
    if answers.is_empty() {
        return Ok(Vec::new());
    }
    // A caption of the user's own, such as `the digit {}`, can give a number or a letter its meaning.
    let is_default_template = template == RunConfig::default().teacher.caption;
    let are_codes = is_default_template && answers.iter().flatten().all(|name| is_code(name));
    let meaningless =
        Vec::from_iter(answers.iter().filter(|names| are_codes || names.iter().all(|name| is_reply(name))));
    let first_names = meaningless.iter().filter_map(|names| names.first()).take(MAX_NAMED_ANSWERS);
    let examples = Vec::from_iter(first_names.map(|name| format!("`{}`", printable(name, 40)))).join(", ");
    let fault = format!("{voter} never sees the question, and answers such as {examples} describe no image");
    let remedy = "name what is seen, as in `cracked tile` and `intact tile`, or use a VLM as the voter";
    ensure!(
        !is_default_template || meaningless.len() < answers.len(),
        "{fault}; {remedy}. A caption such as --set 'teacher.caption=the digit {{}}' can give them a meaning too"
    );

    let caption = printable(&fill_caption(template, "<choice>"), 200);
    let mut notes = vec![format!("{voter} compares each image with the captions \"{caption}\" (teacher.caption)")];
    if !meaningless.is_empty() {
        notes.push(format!("warning: {fault}, so its labels may mean nothing; {remedy}"));
    }
    Ok(notes)
}

fn is_reply(name: &str) -> bool {
    let name = natural(name).to_lowercase();
    REPLIES.split(',').any(|reply| reply == name.trim_end_matches(['.', '!']))
}

/// A number, a letter, or a name such as `class_3`.
fn is_code(name: &str) -> bool {
    let letters = String::from_iter(name.to_lowercase().chars().filter(|c| c.is_alphabetic()));
    letters.len() < 2 || ["class", "label", "category", "type"].contains(&letters.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_that_describe_no_image_are_refused_without_a_caption() {
        let usual = RunConfig::default().teacher.caption;
        let notes = |caption: &str, list: &str| {
            let answers: Vec<_> = list.split('|').map(|names| names.split(',').map(String::from).collect()).collect();
            describe("clip", caption, &answers)
        };
        for list in ["Yes|No", "true|false", "OK|NG", "0|1", "y|n", "class_0|class_1"] {
            assert!(notes(&usual, list).unwrap_err().to_string().contains("never sees the question"), "{list}");
            assert!(notes("a sign that says {}", list).is_ok(), "{list}");
        }
        assert!(notes(&usual, "ok|scratch").unwrap()[1].contains("never sees the question"));
        for list in ["banana|other", "yes,banana|no,other fruit", "猫|犬"] {
            assert_eq!(notes(&usual, list).unwrap().len(), 1, "{list}");
        }
        assert!(notes(&usual, "red_apple|pear").unwrap()[0].contains("\"a photo of a <choice>.\""));
    }
}
