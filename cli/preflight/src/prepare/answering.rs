//! How a model answers, and what follows from that for reading and limiting its responses. Pure.

use super::decisions::read_key;
use quorum_core::config::SHORT_ANSWERS;

/// Responses of this many words are reasoning, and no short answers.
const REASONING_WORDS: f64 = 30.0;
/// The same in a script without spaces.
const REASONING_TOKENS: f64 = 90.0;
/// A model usually boxes its answer if this share of its responses has a box.
const USUALLY: f64 = 0.6;
/// A limit of tokens only guards against runaway responses. A few rows cannot show the longest that is normal, so the
/// limit is several times their longest, and at least `FEWEST_TOKENS`.
const LENGTH_MARGIN: u64 = 4;
const FEWEST_TOKENS: u64 = 256;

/// How the model answers greedily with one suffix.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Answering {
    /// As `data.suffix` takes it.
    pub suffix: String,
    /// The share of the responses that end in a box, or that the trial's limit cut off in a thought.
    pub boxed: f64,
    /// The mean length of a response.
    pub words: f64,
    pub tokens: f64,
    /// The length of the longest response.
    pub most_tokens: u64,
    /// The mean share of the other instructions that lead to the same answer.
    pub agreement: f64,
    pub beside_bare: BesideBare,
    /// Whether each labelled row is right. Only in a run that trains on labels.
    pub grades: Vec<bool>,
}

/// What an instruction does to the answers to the bare question, counted in rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BesideBare {
    /// A short answer stands where there was a sentence, or more words around it.
    pub shortened: usize,
    /// A short answer has stayed.
    pub kept: usize,
    /// A short answer has become another, or is gone.
    pub overturned: usize,
}

impl BesideBare {
    /// Without labels, only shorter answers speak for an instruction. Each answer that it overturns may be a loss.
    /// Any other wording overturns a few that the model is unsure of, but one that confuses the model keeps few.
    pub(crate) fn is_clear_help(self) -> bool {
        let Self { shortened, kept, overturned } = self;
        // Where nearly all answers are sentences, a single short one shows nothing.
        let shortens_most = shortened >= 2 * overturned && kept + 1 >= overturned;
        let keeps_most = kept >= 2 * overturned && 2 * shortened >= overturned;
        shortened >= 2 && (shortens_most || keeps_most)
    }
}

impl Answering {
    pub(crate) fn count_right(&self) -> usize {
        self.grades.iter().filter(|&&is_right| is_right).count()
    }

    /// Whether it is right on more rows than `other`, by two standard errors of a sign test.
    pub(crate) fn is_clearly_better(&self, other: &Self) -> bool {
        let differing = self.grades.iter().zip(&other.grades).filter(|(own, other)| own != other).count();
        let lead = self.count_right().saturating_sub(other.count_right());
        lead > 0 && lead * lead >= 4 * differing
    }

    pub fn boxes(&self) -> bool {
        self.boxed >= USUALLY
    }

    pub fn is_long(&self) -> bool {
        self.words >= REASONING_WORDS || self.tokens >= REASONING_TOKENS
    }
}

/// How the answer is read from a response.
pub struct Reading {
    pub settings: Vec<String>,
    pub reason: &'static str,
}

impl Reading {
    pub fn by_phrase() -> Self {
        let reason = "the model boxes no answer, so what follows \"the answer is\" is read";
        Self { settings: vec!["vote.extract.phrase=true".into()], reason }
    }

    pub fn by_last_number() -> Self {
        Self { settings: vec!["vote.extract.last_number=true".into()], reason: "the last number is read as the answer" }
    }

    pub fn as_whole() -> Self {
        let settings = SHORT_ANSWERS.iter().filter(|setting| read_key(setting).starts_with("vote."));
        let reason = "the whole response is read as the answer";
        Self { settings: settings.map(|&setting| setting.to_owned()).collect(), reason }
    }
}

/// `None` if the responses have a box, which is always read.
pub fn choose_reading(answering: &Answering) -> Option<Reading> {
    let reading = if answering.is_long() { Reading::by_phrase() } else { Reading::as_whole() };
    (!answering.boxes()).then_some(reading)
}

pub fn choose_token_limit(answering: &Answering, highest: u32) -> u64 {
    FEWEST_TOKENS.max(LENGTH_MARGIN * answering.most_tokens).min(highest.into())
}
