//! Decides whether an earlier run asked the present question in other words, or asked something else.

use super::reviews::{Reviewed, is_own};
use crate::paths::file_of;
use crate::stored_run::StoredRun;
use quorum_cluster::foreign::printable;
use quorum_core::answer::Choices;
use quorum_core::shell;
use quorum_data::without_images;
use quorum_store::opening::PrepareError;
use quorum_store::rundir::reviewed::JOURNAL;
use quorum_votes::inputs::RunInputs;
use std::path::Path;

/// Answers that fit all sorts of questions, as numbers and single letters do.
const UNSPECIFIC: [&str; 8] = ["yes", "no", "true", "false", "maybe", "unknown", "none", "other"];

/// Adds the run's wordings to those that count as the data's question. Returns a warning if its own is a new one.
///
/// # Errors
/// Nothing shows that the run asked the same.
pub(super) fn adopt(
    inputs: &RunInputs,
    reviewed: &Reviewed,
    wordings: &mut Vec<String>,
) -> Result<Option<String>, PrepareError> {
    let run = &reviewed.run;
    // Fields are known by their names.
    if inputs.train().schema().is_some() && !run.config.data.schema.is_empty() && !reviewed.is_vouched_for() {
        return Ok(None);
    }
    // The same settings have given the same question other words.
    if !run.aliases.is_empty() {
        return Ok(None);
    }
    let Some((then, now)) = run.rows.sole_question().zip(sole_question(inputs)) else { return Ok(None) };
    let earlier = run.wordings()?;
    let is_new = then != now && !wordings.iter().any(|known| known == then) && !earlier.contains(&now);
    let both = format!("it asked another question, “{}” and not “{}”", printable(then, 200), printable(&now, 200));
    if is_new {
        let otherwise = if is_own(inputs, &reviewed.name) { "choose another --to" } else { "leave it out" };
        if Choices::in_question(then).synonyms() != Choices::in_question(&now).synonyms() || has_other_list(inputs, run)
        {
            return Err(PrepareError::Unfit(format!("{both}, with other answers; {otherwise}")));
        }
        if !reviewed.is_vouched_for() && letters(then) != letters(&now) && !has_same_answers(inputs, run) {
            let journal = shell::path(&run.dir.join(JOURNAL));
            return Err(PrepareError::Unfit(format!(
                "{both}; {otherwise} or, only if both mean the same, give --known-labels {journal}"
            )));
        }
    }
    wordings.extend(earlier.into_iter().chain([then.to_owned()]).filter(|wording| *wording != now));
    wordings.sort();
    wordings.dedup();
    Ok(is_new.then(|| format!("warning: {both}; its labels are used as if both mean the same")))
}

fn sole_question(inputs: &RunInputs) -> Option<String> {
    let mut questions = inputs.train().records().iter().map(|record| without_images(&record.question));
    let first = questions.next().filter(|first| !first.is_empty())?;
    questions.all(|question| question == first).then_some(first)
}

fn letters(question: &str) -> String {
    question.to_lowercase().replace(|c: char| c.is_whitespace() || "?.,!:".contains(c), "")
}

/// The answers of the run's list that the present list has too.
fn shared_answers<'a>(inputs: &'a RunInputs, run: &StoredRun) -> Vec<&'a str> {
    run.config
        .data
        .choices
        .iter()
        .filter_map(|names| names.iter().find_map(|name| inputs.listed_by_name(name)))
        .collect()
}

fn has_other_list(inputs: &RunInputs, run: &StoredRun) -> bool {
    !inputs.config.data.choices.is_empty()
        && !run.config.data.choices.is_empty()
        && shared_answers(inputs, run).is_empty()
}

/// Whether most of a telling list is the same, or one file of answers votes on both questions.
fn has_same_answers(inputs: &RunInputs, run: &StoredRun) -> bool {
    let is_telling = |name: &&str| {
        let is_word = name.len() > 1 && name.chars().any(char::is_alphabetic);
        is_word && !UNSPECIFIC.contains(&name.to_lowercase().as_str())
    };
    let is_same_file = |voter: &String| {
        let file = Path::new(file_of(voter));
        file.is_file() && run.had_voter(voter) && run.is_untouched(file)
    };
    2 * shared_answers(inputs, run).into_iter().filter(is_telling).count() > run.config.data.choices.len()
        || inputs.config.teacher.voters.iter().any(is_same_file)
}
