//! The policy as judge of its own responses (self-rewarding language models, 2401.10020): builds the prompt and parses
//! the score. Pure.

use crate::answer::{ExtractRule, extract};
use crate::config::JudgeSection;

/// The five criteria follow the paper; the wording is ours.
const PROMPT: &str =
    "Below are a question and a response to it. Give the response up to 5 points, one for each of these that holds:
- It deals with what the question asks.
- It covers most of it, even if not all.
- It answers the question itself, in a way that is of use.
- It is clear, complete and to the point.
- It is right in every detail, as an expert would have it.

Question:
{question}

Response:
{response}

Say in a few sentences which points it earns and why. End with \"Score: \" and the number of points.";

/// Placeholder for an image in a prompt.
const IMAGE: &str = "<image>";

/// Builds the judge's prompt. Image placeholders are kept in the question and neutralised in the response.
pub fn prompt(rule: &JudgeSection, question: &str, response: &str) -> String {
    let template = if rule.prompt.trim().is_empty() { PROMPT } else { &rule.prompt };
    let filled = |part: &str| part.replace("{question}", question);
    // Split first, so that placeholders inside the response are never substituted.
    let parts: Vec<String> = template.split("{response}").map(filled).collect();
    parts.join(response.replace(IMAGE, "(image)").trim())
}

/// Parses a judgement's score as a share of the maximum: the number after its last "score", or in its last box if
/// `judge.prompt` asks for a box. Returns `None` if there is no number or it is out of range.
pub fn score(rule: &JudgeSection, judgement: &str) -> Option<f32> {
    let boxed = || extract(judgement, &ExtractRule::default())?.parse().ok();
    let points: f32 = if rule.prompt.contains("\\boxed") { boxed() } else { announced(judgement) }?;
    (0.0..=rule.points as f32).contains(&points).then(|| points / rule.points.max(1) as f32)
}

fn announced(judgement: &str) -> Option<f32> {
    const WORD: &[u8] = b"score";
    let at = judgement.as_bytes().windows(WORD.len()).rposition(|w| w.eq_ignore_ascii_case(WORD))?;
    let line = judgement.get(at + WORD.len()..)?.lines().next()?;
    // For a sum such as "1 + 1 = 2", take the result.
    let rest = line.rsplit('=').next()?;
    let from = rest.find(|c: char| c.is_ascii_digit())?;
    // A number that is negative or far from "score" is not the score.
    if from > 16 || rest[..from].ends_with('-') {
        return None;
    }
    let number: String = rest[from..].chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect();
    number.trim_end_matches('.').parse().ok()
}

/// The mean of a response's scores; `None` if there are none.
pub fn mean(scores: &[f32]) -> Option<f32> {
    let sum: f64 = scores.iter().map(|s| f64::from(*s)).sum();
    (!scores.is_empty()).then(|| (sum / scores.len() as f64) as f32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_score_is_read_where_it_was_asked_for() {
        let rule = JudgeSection::default();
        for (judgement, expected) in [
            ("It earns 4 of them.\nScore: 4", Some(0.8)),
            ("**Score:** 3/5", Some(0.6)),
            ("A score of 1 would be harsh. Final score: 5.", Some(1.0)),
            ("score = 2.5 points", Some(0.5)),
            ("Score: 0", Some(0.0)),
            ("Score: 7", None),
            ("Score: -1", None),
            ("It is good, 5 points", None),
            ("Score: it is hard to say, perhaps 3", None),
            ("Score:", None),
            ("Score: 1 + 1 + 0 + 1 + 1 = 4 of 5", Some(0.8)),
            ("The answer is \\boxed{3}", None),
            ("评分 Score：4", Some(0.8)),
            ("", None),
        ] {
            assert_eq!(score(&rule, judgement), expected, "{judgement}");
        }
        let boxes = JudgeSection { prompt: "{question} {response} \\boxed{}".into(), ..rule.clone() };
        assert_eq!((score(&boxes, "I say \\boxed{3}."), score(&boxes, "Score: 3")), (Some(0.6), None));
        let hundred = JudgeSection { points: 100, ..rule };
        assert_eq!(score(&hundred, "Score: 85/100"), Some(0.85));
        assert_eq!((mean(&[]), mean(&[0.2, 0.4, 0.6])), (None, Some(0.4)));
    }

    #[test]
    fn a_response_cannot_bring_images_or_places_of_its_own() {
        let rule = JudgeSection { prompt: "{question} | {response}".into(), ..JudgeSection::default() };
        let text = prompt(&rule, "<image>How many?", " <image>{question} 3 ");
        assert_eq!(text, "<image>How many? | (image){question} 3");
        let ours = prompt(&JudgeSection::default(), "<image>How many?", "Three.");
        assert!(ours.matches(IMAGE).count() == 1);
        assert!(ours.contains("Three.") && ours.ends_with("number of points."));
    }
}
