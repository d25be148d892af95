//! Infers how a model formats a short answer, such as `" Apple."`, and finds the token prefixes that distinguish given
//! answers. Pure.

mod frame;
pub mod names;

pub use frame::Fit;

use std::collections::BTreeMap;

/// Words with these endings take `es` in the plural.
const ES_ENDINGS: [&str; 7] = ["s", "x", "z", "ch", "sh", "to", "go"];
/// Shorter words get no plural.
const MIN_NOUN_LETTERS: usize = 3;

/// The case of a name's first letter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Case {
    #[default]
    AsWritten,
    Upper,
    Lower,
}

/// The text that a model puts around an answer, and the answer's case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spelling {
    pub before: String,
    pub case: Case,
    pub after: String,
}

/// A response split around its answer, with the choice name that the answer matches, if any.
struct Parts<'a> {
    before: &'a str,
    answer: &'a str,
    after: &'a str,
    name: Option<&'a str>,
}

impl<'a> Parts<'a> {
    fn new(text: &'a str, start: usize, end: usize, name: Option<&'a str>) -> Self {
        Self { before: &text[..start], answer: &text[start..end], after: &text[end..], name }
    }
}

impl Spelling {
    /// Infers the spelling from free responses, each with its question's choice names.
    /// Text before the answer is kept if most responses share it, and it fits every choice.
    pub fn infer(responses: &[(&str, Vec<String>)]) -> Self {
        let mut split: Vec<Parts> = responses.iter().map(|(text, names)| parts(text, names)).collect();
        let before = match find_frame(&split) {
            Some(frame) if frame::fits_every_choice(frame, &split) => frame,
            _ => {
                // The name will open the response, so it takes the case of the response's first word.
                for (response, (text, _)) in split.iter_mut().zip(responses) {
                    response.answer = text.trim_start();
                }
                pick_most_common(responses.iter().map(|(text, _)| take_leading_space(text)))
            }
        };
        let endings = split.iter().map(|response| response.after);
        let after = pick_most_common(endings.filter(|ending| !ending.contains(char::is_alphanumeric)));
        Self { before: before.to_owned(), case: infer_case(&split), after: after.to_owned() }
    }

    /// Formats `name` as the model would write it.
    pub fn spell(&self, name: &str) -> String {
        format!("{}{}{}", self.before, self.apply_case(name), self.after)
    }

    /// The responses that count for this name: [`Self::spell`] first, then others in case, number and final
    /// punctuation.
    pub fn variants(&self, name: &str) -> Vec<String> {
        let mut forms = Vec::from_iter(inflect(name));
        let lowercase = name.to_lowercase();
        if has_several_chars(name) && lowercase != name {
            forms.extend(inflect(&lowercase));
        }
        let mut variants = Vec::new();
        for form in forms {
            let cased = self.apply_case(&form);
            for ending in [&self.after, "", "."] {
                variants.push(format!("{}{cased}{ending}", self.before));
            }
        }
        variants
    }

    /// Applies `case` to the first letter. Single letters and names with inner capitals are left unchanged.
    fn apply_case(&self, name: &str) -> String {
        let mut chars = name.chars();
        let Some(first) = chars.next() else { return String::new() };
        let rest = chars.as_str();
        if rest.is_empty() || rest.contains(char::is_uppercase) {
            return name.to_owned();
        }
        match self.case {
            Case::Upper => first.to_uppercase().chain(chars).collect(),
            Case::Lower => first.to_lowercase().chain(chars).collect(),
            Case::AsWritten => name.to_owned(),
        }
    }
}

/// The text before the answer, if more than half of the responses have the same.
fn find_frame<'a>(responses: &[Parts<'a>]) -> Option<&'a str> {
    let (frame, count) = mode(responses.iter().map(|response| response.before))?;
    (2 * count > responses.len()).then_some(frame)
}

fn infer_case(responses: &[Parts]) -> Case {
    let mut uppercase = 0;
    let mut lowercase = 0;
    let mut lowers_a_capital = false;
    // A single letter, such as option `B`, says nothing about how the model writes words.
    for response in responses.iter().filter(|response| has_several_chars(response.answer)) {
        if response.answer.starts_with(char::is_uppercase) {
            uppercase += 1;
        } else if response.answer.starts_with(char::is_lowercase) {
            lowercase += 1;
            lowers_a_capital |= response.name.is_some_and(|name| name.starts_with(char::is_uppercase));
        }
    }
    if uppercase > lowercase {
        Case::Upper
    } else if lowers_a_capital {
        Case::Lower
    } else {
        Case::AsWritten
    }
}

fn has_several_chars(text: &str) -> bool {
    text.chars().count() > 1
}

fn take_leading_space(text: &str) -> &str {
    &text[..text.len() - text.trim_start().len()]
}

/// Empty if there are no texts.
fn pick_most_common<'a>(texts: impl Iterator<Item = &'a str>) -> &'a str {
    mode(texts).map_or("", |(text, _)| text)
}

/// The most frequent item and its count. Ties go to the smallest item.
pub fn mode<T: Ord>(items: impl IntoIterator<Item = T>) -> Option<(T, usize)> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_insert(0) += 1;
    }
    counts.into_iter().rev().max_by_key(|&(_, count)| count)
}

/// The name, then its plural if it has one.
fn inflect(name: &str) -> impl Iterator<Item = String> {
    std::iter::once(name.to_owned()).chain(pluralise(name))
}

/// The regular English plural of a name that ends in a word.
/// A wrong guess is harmless: the model gives it no probability.
fn pluralise(name: &str) -> Option<String> {
    let last_word = name.rsplit(' ').next()?;
    if last_word.len() < MIN_NOUN_LETTERS || !last_word.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        return None;
    }
    if let Some(stem) = name.strip_suffix('y')
        && !stem.ends_with(['a', 'e', 'o', 'u'])
    {
        return Some(format!("{stem}ies"));
    }
    let suffix = if ES_ENDINGS.iter().any(|ending| name.ends_with(ending)) { "es" } else { "s" };
    Some(format!("{name}{suffix}"))
}

/// Splits `text` around the first (then longest) matching name, or around all its words if no name matches.
fn parts<'a>(text: &'a str, names: &'a [String]) -> Parts<'a> {
    for (start, _) in text.char_indices() {
        if text[..start].ends_with(continues_word) {
            continue;
        }
        if let Some((length, name)) = match_longest_name(&text[start..], names) {
            return Parts::new(text, start, start + length, Some(name));
        }
    }
    let start = text.find(char::is_alphanumeric).unwrap_or(text.len());
    let end = text.trim_end_matches(|character: char| !character.is_alphanumeric()).len();
    Parts::new(text, start, end.max(start), None)
}

/// Finds the longest name, singular or plural, that `text` begins with. Returns the bytes that it takes up, and the
/// name. Ties go to the name that sorts last.
fn match_longest_name<'a>(text: &str, names: &'a [String]) -> Option<(usize, &'a str)> {
    let mut longest = None;
    for name in names {
        for form in inflect(name) {
            let Some((written, rest)) = text.split_at_checked(form.len()) else { continue };
            if is_same_name(written, &form) && !rest.starts_with(continues_word) {
                longest = longest.max(Some((form.len(), name.as_str())));
            }
        }
    }
    longest
}

/// Whether a name next to this character is only part of a longer word. Letters without case do not count, because
/// scripts such as Chinese put no spaces between words.
fn continues_word(character: char) -> bool {
    character.is_lowercase() || character.is_uppercase() || character.is_numeric()
}

/// Compares case-insensitively, except for single letters: `a` is not option `A`.
fn is_same_name(written: &str, name: &str) -> bool {
    written == name || (has_several_chars(name) && written.to_lowercase() == name.to_lowercase())
}

/// Truncates each `(tokens, answer)` after the first token that distinguishes it from all other answers, so that few
/// tokens are scored and the results are probabilities of disjoint events. Tokens must end with a stop token. If two
/// answers have the same tokens, the first one wins.
pub fn distinguishing(spellings: impl IntoIterator<Item = (Vec<u32>, usize)>) -> Vec<(Vec<u32>, usize)> {
    let mut answers_by_tokens = BTreeMap::new();
    for (tokens, answer) in spellings {
        answers_by_tokens.entry(tokens).or_insert(answer);
    }
    let sorted = Vec::from_iter(answers_by_tokens);
    let mut prefixes = Vec::with_capacity(sorted.len());
    for (position, (tokens, answer)) in sorted.iter().enumerate() {
        // In sorted order, the longest shared prefix is with the nearest spelling of another answer on either side.
        let previous_rival = sorted[..position].iter().rfind(|(_, other)| other != answer);
        let next_rival = sorted[position..].iter().find(|(_, other)| other != answer);
        let mut shared = 0;
        for (rival_tokens, _) in [previous_rival, next_rival].into_iter().flatten() {
            shared = shared.max(measure_shared_prefix(tokens, rival_tokens));
        }
        let prefix: Vec<u32> = tokens.iter().take(shared + 1).copied().collect();
        prefixes.push((prefix, *answer));
    }
    prefixes.dedup();
    prefixes
}

fn measure_shared_prefix(left: &[u32], right: &[u32]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spelled(responses: &[&str], names: &str, name: &str) -> String {
        let names: Vec<String> = names.split(',').map(str::to_owned).collect();
        Spelling::infer(&Vec::from_iter(responses.iter().map(|&text| (text, names.clone())))).spell(name)
    }

    #[test]
    fn the_frame_of_most_responses_is_the_spelling() {
        let fruit = "apple,pear,bell pepper,pepper";
        assert_eq!(spelled(&[" Apples.", " Green apple.", " Pear.", " Kiwi"], fruit, "bell pepper"), " Bell pepper.");
        assert_eq!(spelled(&[" Red apple.", " Green apple.", " Kiwi."], fruit, "pear"), " Pear.");
        assert_eq!(spelled(&["It is **apple**", "It is **bell peppers**"], fruit, "pear"), "It is **pear**");
        assert_eq!(spelled(&["pear, which is", "apple and more"], fruit, "pear"), "pear");
        assert_eq!(spelled(&[" Answer: B", " Answer: A", " a cat"], "A,cat,B,dog", "B"), " Answer: B");
        assert_eq!(spelled(&["cat", "dog"], "Cat,Dog", "Cat"), "cat");
        assert_eq!(spelled(&["Phone."], "iPhone,TV", "iPhone"), "iPhone.");
        assert_eq!(spelled(&["这是猫。", "这是狗。"], "猫,狗", "猫"), "这是猫。");
        assert_eq!(spelled(&["", "…"], fruit, "pear"), "pear");
        assert_eq!(spelled(&[], fruit, "pear"), "pear");
    }

    #[test]
    fn words_that_change_the_answer_are_no_frame() {
        assert_eq!(spelled(&[" No rust.", " No rust.", " Rust."], "clean,rust", "clean"), " Clean.");
        assert_eq!(spelled(&["It is not wet", "It is not cold"], "wet,cold", "wet"), "Wet");
        assert_eq!(spelled(&[" Ripe plum.", " Ripe plum."], "plum,fig", "fig"), " Fig.");
        assert_eq!(spelled(&[" Looks like a plum.", " Looks like a fig."], "plum,fig", "fig"), " Looks like a fig.");
        assert_eq!(spelled(&["The answer is plum", "The answer is plum"], "plum,fig", "fig"), "The answer is fig");
    }

    #[test]
    fn case_number_and_final_punctuation_count_for_a_name() {
        let spelling = Spelling { before: " ".into(), case: Case::Upper, after: "!".into() };
        let variants = spelling.variants("CHERRY");
        assert_eq!(variants[0], spelling.spell("CHERRY"));
        for expected in [" Cherry!", " Cherries.", " Cherry"] {
            assert!(variants.contains(&expected.to_owned()), "{variants:?}");
        }
        assert_eq!(spelling.variants("B"), [" B!", " B", " B."]);
    }

    #[test]
    fn spellings_are_cut_where_no_other_answer_goes_on() {
        let spellings: [(&[u32], usize); 7] = [
            (&[1, 2, 0], 0),
            (&[1, 3, 0], 0),
            (&[4, 0], 1),
            (&[4, 5, 6, 0], 2),
            (&[4, 5, 7, 0], 2),
            (&[4, 0], 3),
            (&[8, 9, 0], 3),
        ];
        let cut = distinguishing(spellings.map(|(tokens, answer)| (tokens.to_vec(), answer)));
        assert_eq!(cut, [(vec![1], 0), (vec![4, 0], 1), (vec![4, 5], 2), (vec![8], 3)]);
    }
}
