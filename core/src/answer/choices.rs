//! The possible answers to one question, as a table that maps each spelling to the name of its choice.

use super::options::{LETTERS, letter, normalise, split_small_letter};
use super::pattern::{group, pattern};
use super::prose::{option, tidy};
use super::{Answer, Grader, MAX_BYTES};
use std::sync::{Arc, OnceLock};

#[derive(Debug)]
struct ChoiceSpelling {
    /// The choice that an answer with this spelling votes for.
    name: String,
    text: String,
    visible: String,
    /// Parsed lazily, because most answers are option letters.
    answer: OnceLock<Option<Answer>>,
}

/// Cheap to clone. Clones share their parsed answers, so all graders that use them must have the same notation.
#[derive(Debug, Clone, Default)]
pub struct Choices {
    spellings: Arc<[ChoiceSpelling]>,
    /// Whether the names are option letters, with one spelling each.
    lettered: bool,
    /// Whether a label may be an option index.
    /// False for a list found in the question, which may ask how many of its items are true.
    indexed: bool,
}

fn visible(text: &str) -> String {
    tidy::plain(&tidy::unwrapped(text))
}

/// The number that an answer begins with, as in `27` or `(27) pea`, and the text after it.
fn numbered(text: &str) -> Option<(&str, &str)> {
    let found = pattern!(r"^\(?(?<l>\d{2,})(?:\)?$|[.):]\s+(?<t>.+))").captures(text)?;
    Some((found.name("l")?.as_str(), group(&found, "t")))
}

impl Choices {
    /// From (spelling, name) pairs, such as `("cantaloupe", "melon")`.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let spelling = |(text, name): (String, String)| ChoiceSpelling {
            name,
            visible: visible(&text),
            text,
            answer: OnceLock::new(),
        };
        Self { spellings: pairs.into_iter().map(spelling).collect(), ..Self::default() }
    }

    /// From lists of synonyms. The first entry of each list is the choice's name.
    pub fn from_synonyms(lists: &[Vec<String>]) -> Self {
        Self::new(lists.iter().flat_map(|names| names.iter().map(move |text| (text.clone(), names[0].clone()))))
    }

    /// Returns one list per choice: its name, then its other spellings.
    pub fn synonyms(&self) -> Vec<Vec<String>> {
        let list = |same: &[ChoiceSpelling]| {
            let others = same.iter().filter(|s| s.text != s.name).map(|s| s.text.clone());
            std::iter::once(same[0].name.clone()).chain(others).collect()
        };
        self.spellings.chunk_by(|a, b| a.name == b.name).map(list).collect()
    }

    /// The options A to Z, then 27, 28 and so on.
    /// If every option's text begins with its own letter, that prefix is stripped.
    pub fn lettered(options: &[String]) -> Self {
        let letters = || (0..).map(letter);
        let content = |(text, own): (&String, String)| {
            option::lettered(text)
                .or_else(|| numbered(text))
                .filter(|(letter, rest)| *letter == own && !rest.is_empty())
                .map(|(_, rest)| rest.to_owned())
        };
        let texts: Option<Vec<String>> = options.iter().zip(letters()).map(content).collect();
        Self {
            lettered: true,
            indexed: true,
            ..Self::new(texts.unwrap_or_else(|| options.to_vec()).into_iter().zip(letters()))
        }
    }

    /// The options that a question lists one per line, as `A. cat` or `(A) cat`; empty if it has no such list.
    pub fn in_question(question: &str) -> Self {
        let options = super::options::on_lines(question);
        if options.is_empty() { Self::default() } else { Self { indexed: false, ..Self::lettered(&options) } }
    }

    pub fn is_empty(&self) -> bool {
        self.spellings.is_empty()
    }

    /// The number of lettered options, or 0 if these are none.
    pub fn count_options(&self) -> u32 {
        if self.lettered { self.spellings.len() as u32 } else { 0 }
    }

    /// The texts of the options, if their names are the letters from A to at most Z.
    pub(super) fn list_options(&self) -> Option<Vec<String>> {
        let has_letters = self.lettered && self.spellings.len() <= LETTERS;
        has_letters.then(|| self.spellings.iter().map(|spelling| spelling.text.trim().to_owned()).collect())
    }

    /// The letter of the option with this index, counted from 0.
    pub(super) fn at(&self, index: &str) -> Option<String> {
        self.spellings.get(index.trim().parse::<usize>().ok()?).filter(|_| self.indexed).map(|s| s.name.clone())
    }

    /// The name that an answer votes for; `None` if it fits no choice, or more than one.
    pub(super) fn resolve(&self, answer: &str, grader: &Grader) -> Option<String> {
        if self.is_empty() || answer.len() > MAX_BYTES {
            return None;
        }
        let text = visible(answer);
        let marked = option::lettered(&text).or_else(|| numbered(&text));
        let marked = marked.filter(|(letter, _)| self.has_letter(letter) && option::several(&text).is_none());
        let by_value = || {
            let read = grader.read_alone(answer).0?;
            let fits = |s: &ChoiceSpelling| {
                s.answer.get_or_init(|| grader.read_alone(&s.text).0).as_ref().is_some_and(|own| own.matches(&read))
            };
            // An option letter is never matched by value, even if another option's text begins with it.
            self.only(fits).filter(|_| !self.has_letter(&read.key.to_uppercase()))
        };
        if let Some((letter, "")) = marked {
            return Some(letter.to_owned());
        }
        self.only(|s| s.visible == text)
            .or_else(|| self.only(|s| text.len() > 1 && s.visible.eq_ignore_ascii_case(&text)))
            .or_else(|| self.find_by_small_letter(&text))
            .or_else(|| marked.map(|(letter, _)| letter.to_owned()))
            .or_else(by_value)
            .or_else(|| self.run_of_letters(&text))
    }

    /// Reads `b) dog`. A small letter may also number the parts of an answer, so its option's text must follow.
    fn find_by_small_letter(&self, text: &str) -> Option<String> {
        let (letter, content) = split_small_letter(text).filter(|_| self.lettered)?;
        self.only(|spelling| spelling.name == letter && normalise(&spelling.visible) == normalise(content))
    }

    fn has_letter(&self, letter: &str) -> bool {
        self.lettered && self.spellings.iter().any(|s| s.name == letter)
    }

    /// The name shared by all spellings that satisfy `fits`; `None` if none does or their names differ.
    fn only(&self, fits: impl Fn(&ChoiceSpelling) -> bool) -> Option<String> {
        let mut names = self.spellings.iter().filter(|s| fits(s)).map(|s| &s.name);
        let first = names.next()?;
        names.all(|name| name == first).then(|| first.clone())
    }

    /// Reads `AC` as the options A and C.
    fn run_of_letters(&self, text: &str) -> Option<String> {
        let letters: Vec<String> = text.chars().map(String::from).collect();
        (letters.len() > 1 && letters.iter().all(|letter| self.has_letter(letter))).then(|| letters.join(", "))
    }
}
