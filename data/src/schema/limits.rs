//! The keywords that limit a field's values: bounds, lengths and patterns. A value outside them does not vote.

use fancy_regex::{Regex, RegexBuilder};
use serde_json::Value;

/// Steps of backtracking after which a text counts as not matching.
const MAX_STEPS: usize = 100_000;

/// The type of the values that a keyword limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limited {
    Numbers,
    Strings,
    Lists,
}

#[derive(Debug, Clone)]
enum Rule {
    AtLeast(f64),
    Above(f64),
    AtMost(f64),
    Below(f64),
    MultipleOf(f64),
    Pattern(Regex),
}

#[derive(Debug, Clone)]
struct Limit {
    rule: Rule,
    /// As the schema has it, such as `minimum: 0`.
    written: String,
}

impl PartialEq for Limit {
    fn eq(&self, other: &Self) -> bool {
        self.written == other.written
    }
}

impl Eq for Limit {}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ValueLimits(Vec<Limit>);

impl ValueLimits {
    /// Adds a keyword, and returns whether it is one that can be checked on such values. Pydantic writes `ge` and the
    /// like where it has no keyword of JSON Schema's, and Gemini writes some numbers as strings.
    pub fn add(&mut self, keyword: &str, bound: &Value, values: Limited) -> bool {
        let number = bound.as_f64().or_else(|| bound.as_str()?.parse().ok());
        let rule = match (values, keyword) {
            (Limited::Numbers, "minimum" | "ge") | (Limited::Strings, "minLength") | (Limited::Lists, "minItems") => {
                number.map(Rule::AtLeast)
            }
            (Limited::Numbers, "maximum" | "le") | (Limited::Strings, "maxLength") | (Limited::Lists, "maxItems") => {
                number.map(Rule::AtMost)
            }
            (Limited::Numbers, "exclusiveMinimum" | "gt") => number.map(Rule::Above),
            (Limited::Numbers, "exclusiveMaximum" | "lt") => number.map(Rule::Below),
            (Limited::Numbers, "multipleOf") => number.filter(|step| *step > 0.0).map(Rule::MultipleOf),
            (Limited::Strings, "pattern") => bound.as_str().and_then(compile).map(Rule::Pattern),
            _ => None,
        };
        let Some(rule) = rule else { return false };
        self.0.push(Limit { rule, written: format!("{keyword}: {:.100}", bound.to_string()) });
        true
    }

    /// The error names the keyword that the value breaks.
    pub fn check(&self, value: &Value) -> Result<(), String> {
        if self.0.is_empty() {
            return Ok(());
        }
        let size = match value {
            Value::String(text) => text.chars().count() as f64,
            Value::Array(items) => items.len() as f64,
            _ => value.as_f64().unwrap_or_default(),
        };
        let holds = |limit: &&Limit| match &limit.rule {
            Rule::AtLeast(bound) => size >= *bound,
            Rule::Above(bound) => size > *bound,
            Rule::AtMost(bound) => size <= *bound,
            Rule::Below(bound) => size < *bound,
            // 0.07 is no exact multiple of 0.01 in binary.
            Rule::MultipleOf(step) => ((size / step).round() * step - size).abs() <= 4.0 * f64::EPSILON * size.abs(),
            Rule::Pattern(pattern) => value.as_str().is_some_and(|text| pattern.is_match(text).unwrap_or(false)),
        };
        match self.0.iter().find(|limit| !holds(limit)) {
            Some(broken) => Err(format!("breaks the schema's `{}`", broken.written)),
            None => Ok(()),
        }
    }
}

fn compile(pattern: &str) -> Option<Regex> {
    RegexBuilder::new(pattern).backtrack_limit(MAX_STEPS).build().ok()
}
