//! Answers announced by words: "the answer is", "**Answer:**", "答案是".

/// An announced answer, and where its announcement starts.
pub(super) struct Found {
    pub answer: String,
    pub at: usize,
}

/// What announces an answer, in lower case.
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
/// Where the announced answer ends and an explanation begins.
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
/// Announcements that are tried, from the last one.
const MOST_TRIED: usize = 8;

/// The last announcement that something follows.
pub(super) fn find(text: &str) -> Option<Found> {
    let lower = text.to_ascii_lowercase();
    let mut marks: Vec<(usize, usize)> = Vec::new();
    for mark in MARKS {
        marks.extend(lower.rmatch_indices(mark).take(MOST_TRIED).map(|(i, m)| (i + m.len(), i)));
    }
    marks.sort_unstable_by(|a, b| b.cmp(a));
    marks.dedup_by_key(|(end, _)| *end);
    marks.iter().take(MOST_TRIED).find_map(|(end, start)| {
        let answer = announced(text.get(*end..)?)?;
        Some(Found { answer: answer.to_owned(), at: *start })
    })
}

/// The answer at the start of what follows an announcement: on this line, or on the next that is not empty.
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
            // `$3$ and $5$` goes on.
            let goes_on =
                more.starts_with("and") || more.starts_with("or") || more.starts_with(',') || more.starts_with('\\');
            return (!goes_on).then_some(&line[..end]);
        }
    }
    None
}

/// Where the first sentence ends: a full stop, a blank and a capital letter.
fn sentence_end(line: &str) -> usize {
    for (i, _) in line.match_indices(". ") {
        let letter = line[..i].chars().next_back().is_some_and(|c| c.is_ascii_uppercase());
        let option = letter && i == 1;
        let next = line[i + 2..].chars().next();
        // `B. 12` is an option with its content, `B. Note that …` a sentence of its own.
        let prose = line[i + 2..].split_whitespace().take(3).count() == 3;
        if next.is_some_and(char::is_uppercase) && (!option || prose) {
            return i;
        }
    }
    line.len()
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
