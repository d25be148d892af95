//! Whether the words around a listed name leave its meaning alone, and how well a list fits a model's free responses.
//! Pure.

use super::{Parts, mode, parts};
use std::collections::HashSet;

const NEGATIONS: [&str; 12] =
    ["no", "not", "non", "none", "never", "without", "cannot", "nothing", "neither", "nor", "absent", "zero"];
const CHINESE_NEGATIONS: [&str; 6] = ["没有", "不是", "无", "非", "不", "未"];
/// Words that say nothing about the answer.
const NEUTRAL: &str = "a an the it its s this that is are answer option choice correct final image picture photo \
                       shows of in boxed text 这是 答案 答案是";
/// A negation applies to a name within so many words.
const REACH: usize = 3;

fn words(text: &str) -> Vec<String> {
    let text = text.to_lowercase().replace("n't", " not").replace("n’t", " not");
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn negates(word: &str) -> bool {
    NEGATIONS.contains(&word) || CHINESE_NEGATIONS.iter().any(|end| word.ends_with(end))
}

/// Whether text that most responses have before their answer may be put before every choice.
pub(super) fn fits_every_choice(before: &str, all: &[Parts]) -> bool {
    let words = words(before);
    let framed = all.iter().filter(|parts| parts.before == before);
    let is_neutral = words.iter().all(|word| NEUTRAL.split(' ').any(|neutral| neutral == word));
    let choices: HashSet<String> = framed.filter_map(|parts| Some(parts.name?.to_lowercase())).collect();
    !words.iter().any(|word| negates(word)) && (is_neutral || choices.len() > 1)
}

impl Parts<'_> {
    /// Whether the response denies the name, as in `No damage` or `Damage: none`.
    fn is_negated(&self) -> bool {
        let ends_clause = [',', '.', ';', '!', '，', '。'];
        let before = words(self.before.rsplit(ends_clause).next().unwrap_or_default());
        let after = words(self.after.split(ends_clause).next().unwrap_or_default());
        let linked = after.iter().find(|word| !matches!(word.as_str(), "is" | "are" | "was"));
        self.name.is_some() && before.iter().rev().take(REACH).chain(linked).any(|word| negates(word))
    }
}

/// How a model's free responses relate to the listed answers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fit {
    pub responses: usize,
    /// Responses that give a listed name.
    pub listed: usize,
    /// Responses that deny a listed name, and the most frequent of them.
    pub negated: usize,
    pub usual_negated: Option<String>,
    /// The most frequent response without a listed name.
    pub usual_unlisted: Option<String>,
}

impl Fit {
    /// Takes each response with the names of its question's choices.
    pub fn measure(responses: &[(&str, Vec<String>)]) -> Self {
        let all = Vec::from_iter(responses.iter().map(|(text, names)| (text.trim(), parts(text, names))));
        let of =
            |is: fn(&Parts) -> bool| Vec::from_iter(all.iter().filter(|(_, parts)| is(parts)).map(|(text, _)| *text));
        let negated = of(|parts| parts.is_negated());
        let unlisted = of(|parts| parts.name.is_none());
        let usual = |texts: &[&str]| mode(texts).map(|(text, _)| format!("{text:.80}"));
        Self {
            responses: all.len(),
            listed: all.len() - negated.len() - unlisted.len(),
            negated: negated.len(),
            usual_negated: usual(&negated),
            usual_unlisted: usual(&unlisted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fit(responses: &[&str], names: &str) -> Fit {
        Fit::measure(&Vec::from_iter(
            responses.iter().map(|&text| (text, names.split(',').map(String::from).collect())),
        ))
    }

    #[test]
    fn a_denied_name_and_a_name_that_only_begins_alike_are_not_listed() {
        for denial in ["No rust.", "There isn't any rust.", "Rust: none", "Rust is not visible.", "没有rust"] {
            assert_eq!(fit(&[denial], "clean,rust").usual_negated.as_deref(), Some(denial));
        }
        for plain in ["Rust.", "No, it is rust.", "Rust, not paint.", "Rust with no holes."] {
            assert_eq!(fit(&[plain], "clean,rust").listed, 1, "{plain}");
        }
        assert_eq!(fit(&["No rust."], "clean,no rust,rust").listed, 1);
        let pears = fit(&[" Pear.", " Pear.", " Peach.", " Fig."], "peach,lime");
        assert_eq!((pears.listed, pears.usual_unlisted.as_deref()), (1, Some("Pear.")));
    }
}
