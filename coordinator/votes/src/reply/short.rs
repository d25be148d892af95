//! Finds a short answer in a reply when there is no list to look for.

use super::mentions::find_affirmed;
use super::pattern;

/// The most words that are taken out of a sentence as its answer.
const MAX_WORDS: usize = 5;

/// The answer alone, or `None` if the reply is prose whose answer cannot be told from the rest.
pub(super) fn find_short_answer(text: &str) -> Option<String> {
    let text = pattern!(r"(?i)^[#*\s]*(final |short )?answer\**:[*\s]*").replace(text, "");
    let text = pattern!(r"(?i)^(sure|certainly|of course|okay)[!,.]\s+(\S)").replace(&text, "$2");
    if !is_prose(&text) {
        return Some(strip_emphasis(&text));
    }
    if let Some(verdict) = pattern!(r"(?i)^\**(yes|no)\**[,.!]\s").captures(&text) {
        return Some(verdict[1].to_owned());
    }

    let answer = find_leading(&text).or_else(|| find_bold(&text)).or_else(|| find_in_frame(&text))?;
    let answer = strip_emphasis(answer.trim_end_matches(['.', '!']));
    let is_hedged = pattern!(r"(?i),|\b(or|not|no|either)\b").is_match(&answer);
    let is_affirmed = !find_affirmed(&text, &[vec![answer.clone()]]).is_empty();
    (answer.split_whitespace().count() <= MAX_WORDS && !is_hedged && is_affirmed).then_some(answer)
}

/// Whether the text has a sentence about the image or the answer. A title such as `This Is Us` has none.
fn is_prose(text: &str) -> bool {
    let sentence = pattern!(
        r"(?mx)(^|[.!?,:]\**\s+|\s[-–—]\s)
            ([Ii]t|[Tt]his|[Tt]hat|[Tt]hese|[Tt]hey|[Tt]here|[Hh]ere|I|Let|[Tt]he\ [a-z\ ]{1,40})
            (['’](s|re|m|d)|\ (is|are|was|has|have|can\ \w+|could|may|might|must|would|me
                |appears?|seems?|looks?|shows?|depicts?|contains?|see|think|believe))\b
          | \b([Tt]he|[Tt]his|[Yy]our)\ (provided\ )?(image|picture|photo|photograph)\b
          | ^Looks\ like\b
          | [a-z]{3}[.!?]\s+[A-Z][a-z]*(\ [a-z]+){3}"
    );
    sentence.is_match(text)
}

/// An answer that stands alone before its explanation.
fn find_leading(text: &str) -> Option<&str> {
    let first = pattern!(r"\n|[.!]\s|\s[-–—]\s").split(text).next()?.trim();
    let is_heading = first.starts_with('#') || first.trim_end_matches('*').ends_with(':');
    let is_filler = pattern!(r"(?i)^(hm+|well|wait|thanks|thank you|(good|great) question)\b").is_match(first);
    let has_verb = pattern!(r"\b(is|are|was|were|has|have)\b").is_match(first);
    (!is_prose(first) && !has_verb && !is_heading && !is_filler).then_some(first)
}

/// The only words in bold, unless they are a heading.
fn find_bold(text: &str) -> Option<&str> {
    let mut spans = pattern!(r"\*\*([^*\n]+)\*\*(:?)").captures_iter(text);
    let only = spans.next()?;
    if spans.next().is_some() {
        return None;
    }
    let words = only.get(1)?.as_str();
    let is_heading = &only[2] == ":" || words.ends_with(':');
    (!is_heading).then_some(words)
}

/// The noun of a reply that is one sentence such as `The image shows a pear.`
fn find_in_frame(text: &str) -> Option<&str> {
    let frame = pattern!(
        r"(?x)^(
            The\ (correct\ |final\ )?answer\ is:?
          | (It|This|That|I|The\ [a-z\ ]{1,40}|This\ [a-z]+)
            (['’]s|\ (is|shows|depicts|see|appears\ to\ be|looks\ like))(\ an?\ (image|picture|photo)\ of)?\ an?
          | (These|They)\ are
          )\ (?<answer>([^.!?\n]|\.\d)+)[.!]?$"
    );
    let answer = frame.captures(text)?.name("answer")?.as_str();
    let goes_on = pattern!(r"\b(on|in|with|and|that|which|of|next)\b").is_match(answer);
    (!goes_on).then_some(answer)
}

/// Removes Markdown or quotation marks around the whole answer.
pub(super) fn strip_emphasis(text: &str) -> String {
    let text = text.trim();
    for mark in ["**", "__", "*", "`", "\""] {
        let inner = text.trim_end_matches('.').strip_prefix(mark).and_then(|rest| rest.strip_suffix(mark));
        if let Some(inner) = inner.filter(|inner| inner.contains(char::is_alphanumeric) && !inner.contains(mark)) {
            return strip_emphasis(inner);
        }
    }
    text.to_owned()
}
