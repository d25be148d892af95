//! Grades answer pairs and whole responses, one JSON object per line, for `quorum grade`.

use super::{Choices, ExtractRule, Grader, Label, Notation};
use crate::vote::VoteRule;
use serde_json::{Map, Value};

/// A line that cannot be graded.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum GradeError {
    #[error("the line is not a JSON object; write one object with {0} a line")]
    NotAnObject(&'static str),
    #[error("key \"{0}\" is missing; write null for a missing answer")]
    Missing(&'static str),
    #[error("key \"{0}\" is {1}; an answer is a string, a number or null")]
    NotAnAnswer(&'static str, &'static str),
    #[error("key \"text\" is {0}; it holds the whole response, a string")]
    NotAText(&'static str),
    #[error("key \"choices\" is {0}; write the texts of the options as a list")]
    NotChoices(&'static str),
}

/// Adds `"equivalent"` to an object with answers `a` and `b` (strings, numbers or null).
/// A missing or empty answer equals nothing.
///
/// # Errors
/// Not an object, a key missing, or an answer of another type.
pub fn grade(line: &Value, notation: Notation) -> Result<Value, GradeError> {
    grade_by(line, &VoteRule { notation, ..VoteRule::default() })
}

/// As [`grade`], with a run's settings.
///
/// # Errors
/// As for [`grade`].
pub fn grade_by(line: &Value, rule: &VoteRule) -> Result<Value, GradeError> {
    let grader = grader_of_line(line, rule)?;
    let mut graded = line.as_object().ok_or(GradeError::NotAnObject("\"a\" and \"b\""))?.clone();
    let a = answer(&graded, "a")?;
    let b = answer(&graded, "b")?;
    graded.insert("equivalent".into(), Value::Bool(a.zip(b).is_some_and(|(a, b)| grader.same(&a, &b))));
    Ok(Value::Object(graded))
}

/// Adds `"extracted"` (the answer extracted from `text`, or null) and `"equivalent"` (whether it matches `answer`,
/// which may be a list) to an object.
///
/// # Errors
/// Not an object, a key missing, or a text or answer of another type.
pub fn grade_response(line: &Value, rule: &ExtractRule, notation: Notation) -> Result<Value, GradeError> {
    grade_response_by(line, &VoteRule { notation, extract: rule.clone(), ..VoteRule::default() })
}

/// As [`grade_response`], with a run's settings.
///
/// # Errors
/// As for [`grade_response`].
pub fn grade_response_by(line: &Value, rule: &VoteRule) -> Result<Value, GradeError> {
    let grader = grader_of_line(line, rule)?;
    let mut graded = line.as_object().ok_or(GradeError::NotAnObject("\"text\" and \"answer\""))?.clone();
    let label = label(&graded)?;
    let text = match graded.get("text") {
        None => return Err(GradeError::Missing("text")),
        Some(Value::String(s)) => s,
        Some(other) => return Err(GradeError::NotAText(kind(other))),
    };
    let extracted = rule.answer(text);
    let label = label.and_then(|label| grader.label(&label));
    let given = extracted.as_deref().and_then(|answer| grader.read(answer));
    let equivalent = label.zip(given).is_some_and(|(label, given)| label.accepts_answer(&given));
    graded.insert("extracted".into(), extracted.map_or(Value::Null, Value::String));
    graded.insert("equivalent".into(), Value::Bool(equivalent));
    Ok(Value::Object(graded))
}

/// The grader for a line, which may list its options under `"choices"`.
///
/// # Errors
/// `"choices"` is not a list of answers.
pub fn grader_of_line(line: &Value, rule: &VoteRule) -> Result<Grader, GradeError> {
    let option = |item| text(item, "choices").map(Option::unwrap_or_default);
    let options: Vec<String> = match &line["choices"] {
        Value::Null => Vec::new(),
        Value::Array(items) => items.iter().map(option).collect::<Result<_, _>>()?,
        other => return Err(GradeError::NotChoices(kind(other))),
    };
    Ok(rule.grader().with_choices(Choices::lettered(&options)))
}

/// The label in `answer`, which may be a list of accepted answers.
fn label(line: &Map<String, Value>) -> Result<Option<String>, GradeError> {
    let Some(Value::Array(list)) = line.get("answer") else { return answer(line, "answer") };
    let accepted = list.iter().filter_map(|item| text(item, "answer").transpose());
    Ok(Label::join(&accepted.collect::<Result<Vec<_>, _>>()?))
}

fn kind(v: &Value) -> &'static str {
    match v {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

fn answer(line: &Map<String, Value>, key: &'static str) -> Result<Option<String>, GradeError> {
    text(line.get(key).ok_or(GradeError::Missing(key))?, key)
}

fn text(value: &Value, key: &'static str) -> Result<Option<String>, GradeError> {
    match value {
        Value::Null => Ok(None),
        Value::String(s) => Ok(Some(s.clone())),
        Value::Number(n) => Ok(Some(n.to_string())),
        other => Err(GradeError::NotAnAnswer(key, kind(other))),
    }
}
