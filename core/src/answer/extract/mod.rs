//! Extracts the final answer from a response, without interpreting it.
//!
//! A response's answer is its last non-empty, balanced `\boxed{…}` or `\fbox{…}`. Adjacent boxes form a list.
//! `<answer>` tags take precedence, and anything inside `<think>` is ignored. If the chat template opens the thought, a
//! response has no answer until `</think>`.

mod boxes;
mod number;
mod phrase;

use super::pattern::pattern;
use super::prose;
use serde::{Deserialize, Serialize};

const THOUGHTS: [(&str, &str); 3] =
    [("<think>", "</think>"), ("<thinking>", "</thinking>"), ("<|channel>", "<channel|>")];

/// Where to look for the answer. By default, only the last balanced box or `<answer>` tag counts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ExtractRule {
    /// Without a box (or after the last one), take what follows the last "the answer is", "answer:", "答案是" or the like.
    pub phrase: bool,
    /// Without box and phrase, take the last number.
    pub last_number: bool,
    /// Without any of these, the response itself is the answer: for models that answer in a word, and for free text
    /// that is not voted on but judged. A truncated response has no such answer.
    pub whole: bool,
}

/// Returns the trimmed final answer of a response; `None` if it is missing or empty.
/// Makes one pass per kind of answer marker.
pub fn extract(text: &str, rule: &ExtractRule) -> Option<String> {
    let text = &with_usual_marks(without_thoughts(text));
    let (text, tagged) = match tag(text) {
        Some(inner) => (inner, true),
        None => (text.as_str(), false),
    };
    let boxed = boxes::last(text);
    let phrase = if rule.phrase && !tagged { phrase::find(text) } else { None };
    let found = match (boxed, phrase) {
        // A box after the phrase is the answer that the phrase announces. A phrase after the box overrides the box.
        (Some(found), Some(phrase)) if phrase.at > found.end && boxes::last(&phrase.answer).is_none() => {
            Some(phrase.answer)
        }
        (Some(found), _) => Some(found.answer),
        (None, Some(phrase)) => Some(phrase.answer),
        (None, None) if tagged => Some(text.to_owned()),
        (None, None) => {
            let number = if rule.last_number { last_number(&text.replace('−', "-")) } else { None };
            number.or_else(|| rule.whole.then(|| text.to_owned()))
        }
    };
    // Qwen's marks around a name or a box are a part of the response, but not of the answer.
    let grounding = pattern!(r"<\|(?:object_ref|box|quad)_(?:start|end)\|>");
    found.map(|s| grounding.replace_all(&s, "").trim().to_owned()).filter(|s| !s.is_empty())
}

/// Lower-cases answer tags and restores the missing backslash of `\boxed`.
fn with_usual_marks(text: &str) -> String {
    let text = pattern!(r"<(/?)(?:ANSWER|Answer)>").replace_all(text, "<${1}answer>");
    pattern!(r"\x08oxed\{|(^|[\s$(:])boxed\{").replace_all(&text, r"$1\boxed{").into_owned()
}

/// Returns the last number, or the whole date or telephone number if it is the end of one.
fn last_number(text: &str) -> Option<String> {
    let is_last = |found: &regex::Match| number::last(&text[found.end()..]).is_none();
    let date = prose::digit_groups().find_iter(text).last().filter(is_last);
    date.map(|found| found.as_str()).or_else(|| number::last(text)).map(str::to_owned)
}

/// Whether a prompt says in which form to answer: in a box, in tags, as JSON, after a phrase or in a few words.
pub fn asks_for_format(prompt: &str) -> bool {
    let marks = pattern!(
        r"\\boxed|####|</[A-Za-z][\w-]*>|<[A-Za-z][\w-]*>(?: \w+)? tags?\b|\[ ?x_?(?:1|min)\b|Answer: *[$<\[A-Z]\w*\W*(?: |$)"
    );
    let request = pattern!(
        r"(?i)\b(?:answer|reply|respond|output|return|write|give|put|provide|format|state|end)\b[^.?!\n]{0,80}\b(?:only|just|alone|json|xml|yaml|format|tags?|single|one word|one line|letter|directly|yes or no|nothing else|as follows|with (?:a|an|the|one) (?:number|digit|integer|word|phrase))\b|\b(?:only|just) (?:answer|reply|respond|output|return|write|give)\b|格式|只(?:输出|回答)"
    );
    marks.is_match(prompt) || request.is_match(prompt)
}

/// Returns the closing tag if a rendered prompt ends with an opening tag such as `<think>`.
pub fn opened_thought(prompt: &str) -> Option<&'static str> {
    THOUGHTS.iter().find(|(open, _)| prompt.trim_end().ends_with(open)).map(|(_, close)| *close)
}

/// Whether a response contains a closing tag such as `</think>`.
pub fn closes_thought(text: &str) -> bool {
    THOUGHTS.iter().any(|(_, close)| text.contains(close))
}

/// Returns the text after the last `</think>`.
/// Text after an unclosed `<think>` is dropped, because the model has not answered yet.
fn without_thoughts(text: &str) -> &str {
    let mut text = text;
    for (open, close) in THOUGHTS {
        if let Some(end) = text.rfind(close) {
            text = &text[end + close.len()..];
        }
        if let Some(start) = text.find(open) {
            text = &text[..start];
        }
    }
    text
}

/// Returns the content of the last `<answer>…</answer>`.
fn tag(text: &str) -> Option<&str> {
    let end = text.rfind("</answer>")?;
    let start = text[..end].rfind("<answer>")? + "<answer>".len();
    Some(text[start..end].trim()).filter(|inner| !inner.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boxed(text: &str) -> Option<String> {
        extract(text, &ExtractRule::default())
    }

    fn with(phrase: bool, last_number: bool, text: &str) -> Option<String> {
        extract(text, &ExtractRule { phrase, last_number, whole: false })
    }

    #[test]
    fn gemmas_thoughts_and_qwens_grounding_marks_are_no_part_of_an_answer() {
        assert_eq!(boxed("<|channel>thought\n\\boxed{3}"), None);
        let response = "<|channel>thought\nA dog?<channel|><|object_ref_start|>cat<|object_ref_end|>";
        assert_eq!(extract(response, &ExtractRule { whole: true, ..ExtractRule::default() }).as_deref(), Some("cat"));
    }

    #[test]
    fn a_later_broken_or_empty_box_does_not_hide_an_earlier_one() {
        assert_eq!(boxed("\\boxed{1} then \\boxed{2").as_deref(), Some("1"));
        assert_eq!(boxed("{ \\boxed{1} then {").as_deref(), Some("1"));
        assert_eq!(boxed("\\boxed{\\left\\{1\\right.}").as_deref(), Some("\\left\\{1\\right."));
        assert_eq!(boxed("\\boxed{1}\\boxed{ }").as_deref(), Some("1"));
        assert_eq!(boxed("\\boxed{ }"), None);
    }

    #[test]
    fn boxes_that_follow_one_another_are_one_answer() {
        assert_eq!(boxed("\\boxed{3}, \\boxed{5} and $\\boxed{7}$").as_deref(), Some("3, 5, 7"));
        assert_eq!(boxed("$x=\\boxed{-1}$ and $y=\\boxed{4}$").as_deref(), Some("-1, 4"));
        assert_eq!(boxed("\\boxed{3}. No: \\boxed{5}").as_deref(), Some("5"));
        assert_eq!(boxed("\\boxed{5}\n\n\\boxed{5}").as_deref(), Some("5"));
    }

    #[test]
    fn boxes_without_braces() {
        assert_eq!(boxed("hence $\\boxed 8$").as_deref(), Some("8"));
        assert_eq!(boxed("\\boxed 12.").as_deref(), Some("12"));
        assert_eq!(boxed("\\boxed\\frac{1}{2} of it").as_deref(), Some("\\frac{1}{2}"));
        assert_eq!(boxed("use \\boxed for it"), None);
    }

    #[test]
    fn thoughts_do_not_answer() {
        assert_eq!(boxed("<think>\\boxed{3}</think> so \\boxed{4}").as_deref(), Some("4"));
        assert_eq!(boxed("<think>\\boxed{3}"), None);
        assert_eq!(boxed("\\boxed{3} hm</think>"), None);
        assert_eq!(boxed("<think>x</think><answer> 5 </answer>").as_deref(), Some("5"));
        assert_eq!(boxed("<answer>It is \\boxed{5}</answer>").as_deref(), Some("5"));
    }

    #[test]
    fn fallbacks_are_off_unless_asked_for() {
        let text = "So the final answer is **-3.5**.";
        assert_eq!(boxed(text), None);
        assert_eq!(with(true, false, text).as_deref(), Some("-3.5"));
        assert_eq!(with(false, true, text).as_deref(), Some("-3.5"));
        assert_eq!(with(false, true, "of 7 to 12.").as_deref(), Some("12"));
        assert_eq!(with(false, true, "\\boxed{4} or 5").as_deref(), Some("4"));
        let whole = |text| extract(text, &ExtractRule { last_number: true, whole: true, ..ExtractRule::default() });
        assert_eq!(whole("<think>Is it 3?</think> A red circle. ").as_deref(), Some("A red circle."));
        assert_eq!((whole("It is 3.").as_deref(), whole(" \n")), (Some("3"), None));
    }

    #[test]
    fn phrases_end_where_the_answer_ends() {
        for (text, want) in [
            ("The answer is B. Note that A is wrong.", "B"),
            ("The correct answer is (C), because it fits.", "(C)"),
            ("**Answer:**\n\n42", "42"),
            ("### Final Answer\n$x = 4$", "$x = 4$"),
            ("Final Answer: The final answer is $x=4$. I hope it is correct.", "$x=4$"),
            ("The answer is: 1, 2, and 3.", "1, 2, and 3"),
            ("The answer is 3.5 cm.", "3.5 cm"),
            ("答案：B", "B"),
            ("所以答案是 12 厘米。", "12 厘米"),
            ("故选 C。", "C"),
            ("The final answer is\n\n\\[ 17 \\]", "17"),
            ("Answer: 5\nAnswer:", "5"),
            ("So the answers are 2 and 5.", "2 and 5"),
            ("The correct option is D", "D"),
        ] {
            assert_eq!(with(true, false, text).as_deref(), Some(want), "{text}");
        }
        assert_eq!(with(true, false, "The answer is not B."), None);
        assert_eq!(with(true, false, "The answer is \\boxed{7}, as shown.").as_deref(), Some("7"));
    }

    #[test]
    fn the_last_number_is_a_whole_one() {
        for (text, want) in [
            ("His profit is $70,000.", "70,000"),
            ("#### 70,000", "70,000"),
            ("The area is 24 cm^2.", "24"),
            ("The area is 24 cm².", "24"),
            ("The probability is 3/4.", "3/4"),
            ("is \\frac{3}{4} of it", "\\frac{3}{4}"),
            ("The result is −5.", "-5"),
            ("x = -5 exactly", "-5"),
            ("It is 33.14", "33.14"),
            ("It took 2 1/2 hours.", "2 1/2"),
            ("so 1.5\\times 10^{3} J", "1.5\\times 10^{3}"),
            ("we get 2^{10}.", "2^{10}"),
            ("it is 5\\sqrt{2} m", "5\\sqrt{2}"),
            ("water is H2O, 5 of it", "5"),
            ("between 10-20", "20"),
            ("x_1 = 7 and x_2 = 8", "8"),
            ("are 2,3", "3"),
        ] {
            assert_eq!(with(false, true, text).as_deref(), Some(want), "{text}");
        }
        assert_eq!(with(false, true, "H2O is x_1"), None);
    }

    #[test]
    fn a_megabyte_of_anything_is_one_pass() {
        assert_eq!(boxed(&"\\boxed{".repeat(200_000)), None);
        assert_eq!(boxed(&format!("{}\\boxed{{5}}", "{".repeat(1_000_000))).as_deref(), Some("5"));
        let started = std::time::Instant::now();
        for evil in
            ["answer is ", "\\boxed{1},", "答案是", "1/", "\\frac{1}", "<answer>", "<think>", "\\boxed ", "2^{", "-"]
        {
            let _ = with(true, true, &evil.repeat(1_000_000 / evil.len()));
        }
        assert!(started.elapsed().as_secs() < 20, "{:?}", started.elapsed());
    }
}
