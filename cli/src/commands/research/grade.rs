//! `quorum grade`: applies the equivalence check of votes and evaluation to pairs of answers or to whole responses.

use crate::show::json_lines::transform_file;
use quorum_core::answer;
use quorum_core::vote::VoteRule;
use std::path::Path;

pub(crate) fn run(pairs_file: Option<&Path>, responses_file: Option<&Path>, rule: &VoteRule) -> anyhow::Result<()> {
    match (pairs_file, responses_file) {
        (Some(file), _) => grade_pairs(file, rule),
        (None, Some(file)) => grade_responses(file, rule),
        (None, None) => anyhow::bail!("give --pairs or --responses with a file of JSON lines"),
    }
}

/// Prints each pair of answers and whether they are equivalent.
fn grade_pairs(file: &Path, rule: &VoteRule) -> anyhow::Result<()> {
    transform_file(file, |line| Ok(answer::grade_by(line, rule)?))
}

/// Prints each response, its extracted answer and whether that matches the reference.
fn grade_responses(file: &Path, rule: &VoteRule) -> anyhow::Result<()> {
    transform_file(file, |line| Ok(answer::grade_response_by(line, rule)?))
}

#[cfg(test)]
mod tests {
    use crate::show::json_lines::transform_lines;
    use quorum_core::answer::{self, ExtractRule, Notation};
    use quorum_core::vote::VoteRule;

    fn pairs(text: &str) -> anyhow::Result<String> {
        let mut out = Vec::new();
        transform_lines(text.as_bytes(), &mut out, "pairs.jsonl", |line| Ok(answer::grade(line, Notation::Common)?))?;
        Ok(String::from_utf8(out)?)
    }

    fn responses(text: &str, extract: &ExtractRule) -> anyhow::Result<String> {
        let mut out = Vec::new();
        let notation = VoteRule::default().notation;
        transform_lines(text.as_bytes(), &mut out, "responses.jsonl", |l| {
            Ok(answer::grade_response(l, extract, notation)?)
        })?;
        Ok(String::from_utf8(out)?)
    }

    #[test]
    fn the_line_is_kept_and_the_verdict_added() {
        let text = pairs(r#"{"id":0,"a":"5","b":"5"}"#).unwrap();
        assert_eq!(text, "{\"id\":0,\"a\":\"5\",\"b\":\"5\",\"equivalent\":true}\n");
        assert!(pairs(r#"{"a":"5","b":"6"}"#).unwrap().contains(r#""equivalent":false"#));
    }

    #[test]
    fn a_bad_line_is_named_with_its_fix() {
        let error = |text: &str| format!("{:#}", pairs(text).unwrap_err());
        assert!(
            error("{\"a\":1,\"b\":1}\n\n{\"a\":\"5\"}")
                .contains("pairs.jsonl, line 3: key \"b\" is missing; write null")
        );
        assert!(error("nonsense").contains("line 1: the line is not JSON; write one object per line"));
        let error = |text: &str| format!("{:#}", responses(text, &ExtractRule::default()).unwrap_err());
        assert!(
            error(r#"{"text":5,"answer":"5"}"#)
                .contains("line 1: key \"text\" is a number; it holds the whole response")
        );
        assert!(error(r#"{"text":"5"}"#).contains("key \"answer\" is missing"));
        assert!(error("[]").contains("write one object with \"text\" and \"answer\""));
    }

    #[test]
    fn a_response_gets_its_answer_and_the_verdict() {
        let line = r#"{"text":"So \\boxed{\\frac12}.","answer":0.5}"#;
        let graded = responses(line, &ExtractRule::default()).unwrap();
        assert!(graded.contains(r#""extracted":"\\frac12","equivalent":true"#), "{graded}");
        let line = r#"{"text":"The answer is 7.","answer":"7"}"#;
        assert!(responses(line, &ExtractRule::default()).unwrap().contains(r#""extracted":null,"equivalent":false"#));
        let rule = ExtractRule { phrase: true, ..ExtractRule::default() };
        assert!(responses(line, &rule).unwrap().contains(r#""extracted":"7","equivalent":true"#));
    }
}
