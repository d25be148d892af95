//! Finds the listed answers that a reply in sentences affirms. Where the wording leaves doubt, a name does not count:
//! a missing vote does less harm than a wrong one.

use quorum_core::answer::{Grader, Notation};
use std::collections::BTreeSet;

/// Words that deny, or only suppose, every name after them in their clause.
const DENY_CLAUSE: &str = "not never cannot unable neither nor none nothing unlike unlikely than instead except doubt \
    if whether unless nicht kein keine keinen pas aucun aucune não niet geen не нет 不 没 非 无 未";
/// Words that deny a name within `REACH` words after them, or in an enumeration that begins there.
const DENY_NEXT: &str = "no non without zero lacks";
const REACH: usize = 3;
/// Words that deny the name before them, as in `rust is absent` and `rust-free`, or make a comparison of it.
const DENY_PREVIOUS: &str = "not no none never cannot absent missing unlikely incorrect wrong false ruled free like \
    shaped colored coloured で じ";
/// Words that may stand between a name and its denial.
const LINKS: &str = ": is are was were does do would can be seems definitely clearly certainly";
/// Words that begin a new clause.
const CONJUNCTIONS: &str = "but however although though because since so while whereas";
/// After a comma, these begin a new clause. Other words may continue an enumeration.
const SUBJECTS: &str = "it its this that the they these there i which";
/// Words after which `yes`, `no` or an option's letter is an answer.
const CUES: &str = ": is be say answer option choice";

fn is_among(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|entry| entry == word)
}

#[derive(Default)]
struct Word {
    /// In lower case.
    text: String,
    /// The number of its clause.
    clause: usize,
    /// The first punctuation mark after it, if any.
    mark: Option<char>,
}

/// Splits a text into words and colons. In scripts without spaces, each character is a word.
fn split_words(text: &str) -> Vec<Word> {
    let text = text.to_lowercase().replace('’', "'").replace("n't", " not");
    let tokens = super::pattern!(
        r"\d+([.,]\d+)+|[\p{Han}\p{Hiragana}\p{Katakana}]|[\w&&[^_\p{Han}\p{Hiragana}\p{Katakana}]]+|[:,.;!?()\n—，。；！？]"
    );
    let mut words = Vec::<Word>::new();
    for found in tokens.find_iter(&text) {
        let token = found.as_str();
        if let Some(mark) = read_punctuation(token) {
            if let Some(last) = words.last_mut() {
                last.mark.get_or_insert(mark);
            }
            continue;
        }
        let clause = match words.last() {
            Some(last) if begins_clause(last.mark, token) => last.clause + 1,
            Some(last) => last.clause,
            None => 0,
        };
        words.push(Word { text: token.to_owned(), clause, mark: None });
    }
    words
}

/// The punctuation mark that a token is. A colon counts as a word.
fn read_punctuation(token: &str) -> Option<char> {
    token.chars().next().filter(|first| !first.is_alphanumeric() && *first != ':')
}

fn begins_clause(mark_before: Option<char>, word: &str) -> bool {
    if is_among(CONJUNCTIONS, word) {
        return true;
    }
    match mark_before {
        Some(',') => is_among(SUBJECTS, word),
        Some(_) => true,
        None => false,
    }
}

/// Whether a name is a single letter, `yes` or `no`, which sentences also have for other reasons.
fn is_everyday_word(name: &[Word]) -> bool {
    let [word] = name else { return false };
    let is_letter = word.text.len() == 1 && word.text.starts_with(char::is_alphabetic);
    is_letter || is_among("yes no", &word.text)
}

/// A place where the reply names a choice.
#[derive(Clone, Copy)]
struct Mention {
    choice: usize,
    /// The range of its words.
    start: usize,
    end: usize,
    /// Whether the words are the name's own, and not its plural or singular.
    is_exact: bool,
}

impl Mention {
    /// Whether it covers the other one, and is longer or more exact.
    fn outranks(&self, other: &Self) -> bool {
        let covers = self.start <= other.start && other.end <= self.end;
        let is_longer = self.end - self.start > other.end - other.start;
        let is_more_exact = self.is_exact && !other.is_exact;
        covers && (is_longer || is_more_exact)
    }
}

/// A reply, with the places where it names a choice.
struct Sentences {
    words: Vec<Word>,
    mentions: Vec<Mention>,
}

impl Sentences {
    /// Where names overlap, as `pepper` and `bell pepper` do, the longer one counts.
    fn new(text: &str, choices: &[Vec<String>]) -> Self {
        let mut sentences = Self { words: split_words(text), mentions: Vec::new() };
        let mut found = Vec::new();
        for (choice, names) in choices.iter().enumerate() {
            for name in names {
                let name = split_words(name);
                found.extend((0..sentences.words.len()).filter_map(|start| sentences.match_at(start, &name, choice)));
            }
        }
        let is_outranked = |mention: &Mention| found.iter().any(|other| other.outranks(mention));
        sentences.mentions = found.iter().filter(|mention| !is_outranked(mention)).copied().collect();
        sentences
    }

    fn match_at(&self, start: usize, name: &[Word], choice: usize) -> Option<Mention> {
        let end = start + name.len();
        let written = self.words.get(start..end).filter(|written| !written.is_empty())?;
        let pairs = || written.iter().zip(name);
        if !pairs().all(|(a, b)| is_same_noun(&a.text, &b.text)) {
            return None;
        }
        // As in `I can see`, where `can` is listed.
        if self.follows(start, "i we you") {
            return None;
        }
        if is_everyday_word(name) && !self.stands_alone(start) {
            return None;
        }
        let is_exact = pairs().all(|(a, b)| a.text == b.text);
        Some(Mention { choice, start, end, is_exact })
    }

    /// The word before this place, unless punctuation lies between them.
    fn word_before(&self, at: usize) -> Option<&Word> {
        self.words[..at].last().filter(|word| word.mark.is_none())
    }

    fn follows(&self, at: usize, list: &str) -> bool {
        self.word_before(at).is_some_and(|word| is_among(list, &word.text))
    }

    /// Whether the word at this place is given as an answer, as in `No, it is not` and `option B`.
    fn stands_alone(&self, at: usize) -> bool {
        let begins_phrase = self.word_before(at).is_none() || self.follows(at, CUES);
        let ends_phrase = self.words[at].mark.is_some() || !self.is_same_clause(at, at + 1);
        self.follows(at, "option") || (begins_phrase && ends_phrase)
    }

    fn is_same_clause(&self, first: usize, second: usize) -> bool {
        self.words.get(second).is_some_and(|word| word.clause == self.words[first].clause)
    }

    /// Whether the word at this place is in the list, and is not part of a name such as `no rust`.
    fn is_keyword(&self, at: usize, list: &str) -> bool {
        let is_in_name = self.mentions.iter().any(|mention| (mention.start..mention.end).contains(&at));
        is_among(list, &self.words[at].text) && !is_in_name
    }

    fn is_denied_before(&self, mention: &Mention) -> bool {
        let is_in_reach = |at: usize| {
            let between = &self.words[at + 1..mention.start];
            between.len() < REACH || between.iter().any(|word| word.mark == Some(',') || word.text == "or")
        };
        let denies = |at| self.is_keyword(at, DENY_CLAUSE) || (self.is_keyword(at, DENY_NEXT) && is_in_reach(at));
        let mut earlier_in_clause = (0..mention.start).rev().take_while(|&at| self.is_same_clause(mention.start, at));
        earlier_in_clause.any(denies)
    }

    fn is_denied_after(&self, mention: &Mention) -> bool {
        let last = mention.end - 1;
        let rest = Vec::from_iter((mention.end..self.words.len()).take_while(|&at| self.is_same_clause(last, at)));
        let clause_end = rest.last().copied().unwrap_or(last);
        let is_question = matches!(self.words[clause_end].mark, Some('?' | '？'));
        if is_question || self.is_retraction(self.words[last].clause + 1) {
            return true;
        }
        let next = rest.into_iter().find(|&at| !is_among(LINKS, &self.words[at].text));
        self.words[last].mark.is_none() && next.is_some_and(|at| self.is_keyword(at, DENY_PREVIOUS))
    }

    /// Whether a clause takes back the one before it, as in `It looks like a pear, but it is not.`
    fn is_retraction(&self, clause: usize) -> bool {
        let words = self.words.iter().filter(|word| word.clause == clause);
        let words = Vec::from_iter(words.map(|word| word.text.as_str()));
        matches!(words[..], ["but", .., "not"] | ["but", .., "not", "one"])
    }
}

/// Whether two words are equal, or one is the plural of the other.
fn is_same_noun(a: &str, b: &str) -> bool {
    let may_differ_in_number = a.len().min(b.len()) > 2 && a.chars().next() == b.chars().next();
    a == b || (may_differ_in_number && Grader::from(Notation::Text).same(a, b))
}

/// The indices of the choices that the text names and affirms each time. Each choice is a list of names.
pub(super) fn find_affirmed(text: &str, choices: &[Vec<String>]) -> BTreeSet<usize> {
    let sentences = Sentences::new(text, choices);
    let mut affirmed = BTreeSet::new();
    let mut denied = BTreeSet::new();
    for mention in &sentences.mentions {
        if sentences.is_denied_before(mention) || sentences.is_denied_after(mention) {
            denied.insert(mention.choice);
        } else {
            affirmed.insert(mention.choice);
        }
    }
    &affirmed - &denied
}
