//! Tells the beginning of an assistant's turn, which the model is to continue, from a finished reply.
//!
//! A reply that was taken for a beginning would show the answer to the model, so a doubtful text counts as finished.

/// A longer text is a reply, even if it was cut off.
const MAX_CHARACTERS: usize = 300;
const TAGS: [&str; 5] = ["think", "thinking", "thought", "reasoning", "answer"];
const ANSWER_MARKS: [&str; 5] = ["\\boxed{", "<answer>", "####", "answer is", "answer:"];
const OPENINGS: [&str; 6] = ["let me ", "let's ", "let us ", "i will ", "i'll ", "step 1"];

/// `is_prompt` says that the conversation is meant as a prompt, so that weaker signs count too.
pub(super) fn is_unfinished(reply: &str, is_prompt: bool) -> bool {
    let text = reply.trim().to_lowercase().replace('’', "'");
    let gives_answer = ANSWER_MARKS
        .iter()
        .any(|mark| text.split_once(mark).is_some_and(|(_, rest)| rest.contains(char::is_alphanumeric)));
    if text.is_empty() || text.chars().count() > MAX_CHARACTERS || gives_answer {
        return false;
    }
    let has_open_tag = TAGS.iter().any(|tag| text.rfind(&format!("<{tag}>")) > text.rfind(&format!("</{tag}>")));
    if has_open_tag || ANSWER_MARKS.iter().any(|mark| text.ends_with(mark)) {
        return true;
    }

    let is_one_sentence = !text.trim_end_matches(['.', '!']).contains(['.', '!', '\n']);
    let announces = is_one_sentence && OPENINGS.iter().any(|opening| text.starts_with(opening));
    let breaks_off = text.ends_with([':', ',', '{', '(', '[', '=']) || text.matches("```").count() == 1;
    is_prompt && (announces || breaks_off || text.ends_with("step by step."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_beginning_is_continued() {
        for anywhere in ["I will work it out.\n<think>", "<think>\nFirst, I look", "The answer is", "So \\boxed{"] {
            assert!(is_unfinished(anywhere, false), "{anywhere}");
        }
        for in_a_prompt in ["Let's think step by step.", "Sure,", "```json\n", "Reasoning:", "Let me look at it."] {
            assert!(is_unfinished(in_a_prompt, true) && !is_unfinished(in_a_prompt, false), "{in_a_prompt}");
        }
        for reply in ["", "18", "A cat.", "Let me see. It is 18.", "<think>a</think>18", "<think>The answer is 18"] {
            assert!(!is_unfinished(reply, true), "{reply}");
        }
    }
}
