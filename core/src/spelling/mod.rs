//! Infers how a model formats a short answer, such as `" Apple."`, and finds the token prefixes that distinguish given
//! answers. Pure.

mod frame;
pub mod names;

pub use frame::Fit;

use std::collections::BTreeMap;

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

impl Spelling {
    /// Infers the spelling from free responses, each with its question's choice names.
    /// Text before the answer is kept if most responses share it, and it fits every choice.
    pub fn infer(responses: &[(&str, Vec<String>)]) -> Self {
        Self::with_frame(responses, frame::fits_every_choice)
    }

    /// As [`Self::infer`], but keeps any shared text, as `data.rules` 1 and 2 do.
    pub fn infer_any_frame(responses: &[(&str, Vec<String>)]) -> Self {
        Self::with_frame(responses, |_, _| true)
    }

    fn with_frame(responses: &[(&str, Vec<String>)], counts: fn(&str, &[Parts]) -> bool) -> Self {
        let mut all: Vec<Parts> = responses.iter().map(|(text, names)| parts(text, names)).collect();
        let margin = |(text, _): &(&'_ str, _)| text[..text.len() - text.trim_start().len()].to_owned();
        let usual = mode(all.iter().map(|p| p.before.to_owned()));
        let usual = usual.filter(|(before, count)| 2 * count > all.len() && counts(before, &all));
        if usual.is_none() {
            // The name will open the response, so it takes the case of the response's first word.
            all.iter_mut().zip(responses).for_each(|(p, (text, _))| p.answer = text.trim_start());
        }
        let before = usual.or_else(|| mode(responses.iter().map(margin))).map(|(before, _)| before);
        let after = mode(all.iter().map(|p| p.after).filter(|after| !after.contains(char::is_alphanumeric)));
        let words = || all.iter().filter(|p| p.answer.chars().count() > 1);
        let count = |is: fn(char) -> bool| words().filter(|p| p.answer.starts_with(is)).count();
        let lowered = |p: &Parts| {
            p.answer.starts_with(char::is_lowercase) && p.name.is_some_and(|n| n.starts_with(char::is_uppercase))
        };
        let case = match count(char::is_uppercase) > count(char::is_lowercase) {
            true => Case::Upper,
            false if words().any(lowered) => Case::Lower,
            false => Case::AsWritten,
        };
        Self { before: before.unwrap_or_default(), case, after: after.map_or("", |(after, _)| after).to_owned() }
    }

    /// Formats `name` as the model would write it.
    pub fn spell(&self, name: &str) -> String {
        format!("{}{}{}", self.before, self.cased(name), self.after)
    }

    /// The responses that count for this name: [`Self::spell`] first, then others in case, number and final
    /// punctuation.
    pub fn variants(&self, name: &str) -> Vec<String> {
        let lower = (name.chars().count() > 1).then(|| name.to_lowercase()).filter(|lower| lower != name);
        let numbers = |name: String| [Some(name.clone()), plural(&name)].into_iter().flatten();
        let names = std::iter::once(name.to_owned()).chain(lower).flat_map(numbers);
        let ended =
            |name: String| [&self.after, "", "."].map(|end| format!("{}{}{end}", self.before, self.cased(&name)));
        names.flat_map(ended).collect()
    }

    /// Applies `case` to the first letter. Single letters and names with inner capitals are left unchanged.
    fn cased(&self, name: &str) -> String {
        let mut chars = name.chars();
        let first = chars.next();
        let rest = chars.as_str();
        match (first.filter(|_| !rest.is_empty() && !rest.contains(char::is_uppercase)), self.case) {
            (Some(first), Case::Upper) => first.to_uppercase().chain(chars).collect(),
            (Some(first), Case::Lower) => first.to_lowercase().chain(chars).collect(),
            _ => name.to_owned(),
        }
    }
}

/// The most frequent item and its count. Ties go to the smallest item.
pub fn mode<T: Ord>(items: impl IntoIterator<Item = T>) -> Option<(T, usize)> {
    let mut counts = BTreeMap::new();
    items.into_iter().for_each(|item| *counts.entry(item).or_insert(0) += 1);
    counts.into_iter().rev().max_by_key(|&(_, count)| count)
}

/// The regular English plural of a name that ends in a word.
/// A wrong guess is harmless: the model gives it no probability.
fn plural(name: &str) -> Option<String> {
    let last = name.rsplit(' ').next().filter(|word| word.len() > 2)?;
    if !last.bytes().all(|b| b.is_ascii_alphabetic()) {
        return None;
    }
    Some(match name.strip_suffix('y').filter(|stem| !stem.ends_with(['a', 'e', 'o', 'u'])) {
        Some(stem) => format!("{stem}ies"),
        None if ["s", "x", "z", "ch", "sh", "to", "go"].iter().any(|end| name.ends_with(end)) => format!("{name}es"),
        None => format!("{name}s"),
    })
}

/// Splits `text` around the first (then longest) matching name, or around all its words if no name matches.
fn parts<'a>(text: &'a str, names: &'a [String]) -> Parts<'a> {
    // Scripts without case have no spaces between words either.
    let in_word = |c: char| c.is_lowercase() || c.is_uppercase() || c.is_numeric();
    let cut = |from: usize, to: usize, name| Parts {
        before: &text[..from],
        answer: &text[from..to],
        after: &text[to..],
        name,
    };
    for (from, _) in text.char_indices().filter(|&(at, _)| !text[..at].ends_with(in_word)) {
        let ends = |name: &'a String| {
            let forms = [Some(name.clone()), plural(name)].into_iter().flatten();
            let found =
                forms.filter(|form| text.get(from..from + form.len()).is_some_and(|written| same(written, form)));
            found
                .map(|form| (from + form.len(), name.as_str()))
                .filter(|&(to, _)| !text[to..].starts_with(in_word))
                .max()
        };
        if let Some((to, name)) = names.iter().filter_map(ends).max() {
            return cut(from, to, Some(name));
        }
    }
    let from = text.find(char::is_alphanumeric).unwrap_or(text.len());
    cut(from, text.trim_end_matches(|c: char| !c.is_alphanumeric()).len().max(from), None)
}

/// Compares case-insensitively, except for single letters: `a` is not option `A`.
fn same(written: &str, name: &str) -> bool {
    written == name || (name.chars().count() > 1 && written.to_lowercase() == name.to_lowercase())
}

/// Truncates each `(tokens, answer)` after the first token that distinguishes it from all other answers, so that few
/// tokens are scored and the results are probabilities of disjoint events. Tokens must end with a stop token. If two
/// answers have the same tokens, the first one wins.
pub fn distinguishing(spellings: impl IntoIterator<Item = (Vec<u32>, usize)>) -> Vec<(Vec<u32>, usize)> {
    let mut sorted: BTreeMap<Vec<u32>, usize> = BTreeMap::new();
    spellings.into_iter().for_each(|(tokens, answer)| _ = sorted.entry(tokens).or_insert(answer));
    let sorted = Vec::from_iter(sorted);
    let cut = |(at, (tokens, answer)): (usize, &(Vec<u32>, usize))| {
        // In sorted order, the longest shared prefix is with the nearest spelling of another answer on either side.
        let other = |(_, its): &&(Vec<u32>, usize)| its != answer;
        let rivals = sorted[..at].iter().rfind(other).into_iter().chain(sorted[at..].iter().find(other));
        let shared = rivals.map(|(rival, _)| rival.iter().zip(tokens).take_while(|(a, b)| a == b).count()).max();
        (tokens.iter().take(shared.unwrap_or(0) + 1).copied().collect(), *answer)
    };
    let mut prefixes: Vec<(Vec<u32>, usize)> = sorted.iter().enumerate().map(cut).collect();
    prefixes.dedup();
    prefixes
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
        let stored = Spelling::infer_any_frame(&[(" No rust.", vec!["clean".into(), "rust".into()])]);
        assert_eq!(stored.spell("clean"), " No clean.");
    }

    #[test]
    fn case_number_and_final_punctuation_count_for_a_name() {
        let spelling = Spelling { before: " ".into(), case: Case::Upper, after: "!".into() };
        let variants = spelling.variants("CHERRY");
        assert_eq!(variants[0], spelling.spell("CHERRY"));
        assert!(
            [" Cherry!", " Cherries.", " Cherry"].iter().all(|v| variants.contains(&(*v).to_owned())),
            "{variants:?}"
        );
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
