//! Answers introduced by a phrase: "the answer is", "**Answer:**", "答案是".

use crate::answer::pattern::pattern;

/// An answer, and the byte offset of the phrase that introduces it.
pub(super) struct StatedAnswer {
    pub answer: String,
    pub at: usize,
}

/// Phrases that introduce an answer, in lower case.
const MARKS: &[&str] = &[
    "answer is",
    "answer must be",
    "answer to the question is",
    "answer\n",
    "答案选",
    "answer:",
    "answer**:",
    "answer：",
    "answers are",
    "answers:",
    "final answer\n",
    "final answer**\n",
    "ans:",
    "correct option is",
    "correct choice is",
    "option is",
    "####",
    "答案是",
    "答案为",
    "答案:",
    "答案：",
    "故选",
    "应选",
    "故答案为",
    "正确选项是",
];
/// Phrases that end the answer and begin an explanation.
const ENDS: &[&str] = &[
    " because",
    " since",
    ", which",
    ", because",
    ", since",
    ", so ",
    ", as ",
    ", where",
    ", making",
    ", meaning",
    ", giving",
    ", hence",
    ", therefore",
    ", but",
    " (since",
    " (because",
    ", that is",
    ", i.e",
    " as shown",
    ", obtained",
    "。",
    "，因为",
];
/// Maximum number of phrase matches to try, starting from the last.
const MAX_TRIED: usize = 8;

/// Finds the answer that a phrase introduces.
pub(super) fn find(text: &str) -> Option<StatedAnswer> {
    let marked = after_mark(text);
    field(text).or(marked).or_else(|| named_option(text))
}

/// The value of `"answer"` in JSON, or what follows the heading 【答案】.
fn field(text: &str) -> Option<StatedAnswer> {
    let name = pattern!(r#"(?i:"(?:final[_ ])?answer")\s*:|【(?:正确|参考)?答案】"#).find_iter(text).last()?;
    let after = &text[name.end()..];
    let answer = match name.as_str().ends_with(':') {
        false => announced(after.split('【').next()?)?.to_owned(),
        true => match serde_json::Deserializer::from_str(after).into_iter().next()?.ok()? {
            serde_json::Value::Null => return None,
            serde_json::Value::String(answer) => answer,
            other => other.to_string(),
        },
    };
    Some(StatedAnswer { answer, at: name.start() })
}

/// Matches "Option B is correct", unless the text also calls another option correct.
fn named_option(text: &str) -> Option<StatedAnswer> {
    let sentence = pattern!(
        r"(?m)(?:^|[.:。，] ?|[a-z], |(?i:so|thus|therefore|hence) )\**(?i:option |choice |选项)?[*(]*([A-J])[*)]*(?: is (?:correct|right\.|the (?:(?:correct|right|best) (?:answer|option|choice|one)|answer))|(?:选项)?正确)"
    );
    let mut all = sentence.captures_iter(text).filter_map(|found| found.get(1));
    let first = all.next()?;
    // Offset 0 gives any box priority over this answer.
    all.all(|other| other.as_str() == first.as_str()).then(|| StatedAnswer { answer: first.as_str().to_owned(), at: 0 })
}

/// Returns the answer after the last phrase that is followed by one.
fn after_mark(text: &str) -> Option<StatedAnswer> {
    let lower = text.to_ascii_lowercase();
    let mut marks: Vec<(usize, usize)> = Vec::new();
    for mark in MARKS {
        marks.extend(lower.rmatch_indices(mark).take(MAX_TRIED).map(|(i, m)| (i + m.len(), i)));
    }
    marks.sort_unstable_by(|a, b| b.cmp(a));
    marks.dedup_by_key(|(end, _)| *end);
    marks.iter().take(MAX_TRIED).find_map(|(end, start)| {
        let answer = announced(text.get(*end..)?)?;
        Some(StatedAnswer { answer: answer.to_owned(), at: *start })
    })
}

/// Returns the answer at the start of the text after a phrase, from the same line or the next non-empty one.
fn announced(after: &str) -> Option<&str> {
    const MARKUP: &[char] = &[':', '：', ' ', '*', '_', '#', '\t', '`', '>'];
    let mut line = "";
    for l in after.lines().take(4) {
        line = l.trim_start_matches(MARKUP).trim_end();
        if matches!(line, "\\[" | "$$" | "\\(") {
            line = "";
        }
        if !line.is_empty() {
            break;
        }
    }
    if line.to_ascii_lowercase().starts_with("not ") {
        return None;
    }
    let line = formula(line).unwrap_or(line);
    let mut end = line.len();
    let lower = line.to_ascii_lowercase();
    for e in ENDS {
        end = lower.find(e).filter(|i| *i > 0).map_or(end, |i| end.min(i));
    }
    end = end.min(sentence_end(line));
    let answer = line.get(..end)?.trim_matches(|c| matches!(c, '*' | '_' | '`' | ' '));
    // At this point `**B**. Paris` has only its closing asterisks left.
    let answer =
        if pattern!(r"^\(?[A-Z][.)]?\*\*[.:]? [^ao]").is_match(answer) { answer.split("**").next()? } else { answer };
    let answer = answer.trim_end_matches(['.', ',', ';', '!', ' ', '*']);
    let answer = answer.strip_prefix("\\[").and_then(|a| a.strip_suffix("\\]")).unwrap_or(answer).trim();
    (!answer.is_empty()).then_some(answer)
}

/// The whole formula, if the line starts with one: `$x=4$. I hope …`.
fn formula(line: &str) -> Option<&str> {
    for (open, close) in [("$$", "$$"), ("$", "$"), ("\\(", "\\)"), ("\\[", "\\]")] {
        if let Some(rest) = line.strip_prefix(open) {
            let end = rest.find(close)? + open.len() + close.len();
            let more = line[end..].trim_start_matches([' ', '.', '*']);
            // In `$3$ and $5$`, the answer continues after the first formula.
            let goes_on =
                more.starts_with("and") || more.starts_with("or") || more.starts_with(',') || more.starts_with('\\');
            return (!goes_on).then_some(&line[..end]);
        }
    }
    None
}

/// Byte offset of the end of the first sentence: a full stop followed by a space and a capital letter.
fn sentence_end(line: &str) -> usize {
    for (i, _) in line.match_indices(". ") {
        if is_abbreviation(&line[..i], &line[i + 2..]) {
            continue;
        }
        let letter = line[..i].chars().next_back().is_some_and(|c| c.is_ascii_uppercase());
        let option = letter && i == 1;
        let next = line[i + 2..].chars().next();
        // `B. 12` is an option with its content, but in `B. Note that …` a new sentence follows.
        let prose = line[i + 2..].split_whitespace().take(3).count() == 3;
        if next.is_some_and(char::is_uppercase) && (!option || prose) {
            return i;
        }
    }
    line.len()
}

/// Whether the full stop between `before` and `after` ends a title or an initial.
fn is_abbreviation(before: &str, after: &str) -> bool {
    let title = pattern!(r"\b(?:St|Mt|Ft|Dr|Mr|Mrs|Ms|Prof|Gen|Rev|Capt|vs)$").is_match(before);
    let initial = pattern!(r"^(?:(?:[A-Z]\. ?){1,3}|[A-Z][a-z]{1,12}\.? )?[A-Z]$").is_match(before);
    title || (initial && pattern!(r"^(?:[A-Z]\. ?){0,3}[A-Z][A-Za-z'-]{1,20}(?:\.|$)").is_match(after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formula_is_the_whole_answer_unless_the_line_goes_on() {
        assert_eq!(formula("$x=4$. I hope so"), Some("$x=4$"));
        assert_eq!(["$3$ and $5$", "$3$ or $5$", "$3$, $5$", r"$3$ \pm 1"].map(formula), [None; 4]);
    }
}
