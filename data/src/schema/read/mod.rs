//! Reads what a voter or a person wrote for a cell. Every character is accounted for, or the text gives no value.
//!
//! A kind of field gives a text's [`Meanings`]: its label under each [`Notation`] that it fits. The format of its
//! column then chooses among them. A label has one meaning, which is itself, so it is never guessed at again.
//!
//! Month names, digits and separators come from Unicode's locale data (CLDR). These examples show what is read.
//!
//! - `$1,234.50`, `1 234,50 €`, `CHF 1'234.50`, `١٬٢٣٤٫٥٠`: 1234.5.
//! - `$(48.20)`, `48.20-`, `−48.20`: -48.2.
//! - `19%`, `19 kg`: 19. Units and currencies are neither converted nor compared. An unknown word counts as a unit, and
//!   the command says so.
//! - `$1.2M`, `1,2 Mio.`, `12万`: No vote, because it has a scale.
//! - `12.5O`, `3 x 4.50`, `<5`, `1/2`: No vote.
//! - `15. März 2024`, `March 15th, 2024`, `24年3月15日`: 2024-03-15.
//! - `15/03/68`: 1968-03-15. A year of two digits is from 1950 to 2049.
//! - `14:05`, `2:05 PM`, `14h05`, in a field of the format `time`: 14:05:00.
//! - `March 2024`, `30/02/2024`, or a date in another calendar: No vote. An Ethiopian date passes for Gregorian, and so
//!   may a Nepali or Taiwanese one without `--locale`.

mod affixes;
pub(super) mod chars;
mod column;
pub(super) mod date;
pub(super) mod locale;
pub(super) mod marks;
mod notes;
pub(super) mod number;
mod style;
pub(super) mod time;
mod words;

pub use column::{ColumnFormat, WrittenCell};
pub use notes::ColumnNote;
pub(super) use words::read_placeholder;

use super::{ABSENT, EMPTY_LIST, FieldQuestion, NO, SchemaField};
use crate::fault::shortened;
use locale::Locale;
use serde_json::Value;
use std::sync::Arc;

/// Ends the label of a number or date that can be read in two ways. It votes apart from both readings.
const AMBIGUOUS: &str = " (ambiguous)";
/// How many characters of a text a message quotes.
const QUOTED: usize = 80;
/// A number or a date is never longer, in bytes, with all the words around it.
const LONGEST_NOTATION: usize = 400;

/// The regular expression of a constant pattern, compiled on first use.
macro_rules! pattern {
    ($source:expr) => {{
        static PATTERN: std::sync::LazyLock<fancy_regex::Regex> =
            std::sync::LazyLock::new(|| fancy_regex::Regex::new($source).expect("the pattern is a constant"));
        &*PATTERN
    }};
}
pub(super) use pattern;

/// What a text says about a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reading {
    /// Its canonical label.
    Value(String),
    /// The image lacks the field.
    Absent,
    /// A tool's word for an empty cell, which means whatever an empty cell means in its source.
    Blank,
    /// The writer could not tell.
    Unknown,
    /// It can be read in two ways. This is the label under which it votes, which has no value.
    Doubtful(String),
    /// It is no value of the field. The reason goes on from the text, as in "is not a number".
    Failed(String),
}

/// One way to write numbers or dates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notation {
    DecimalPoint,
    DecimalComma,
    DayFirst,
    MonthFirst,
    YearFirst,
}

/// What a reader had to assume, whatever the notation. The run says so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assumption {
    /// The century of a year of two digits.
    Century,
    /// That a letter such as `m`, or an unknown word, is no scale or sign.
    Unit,
    /// That `▲` is a minus sign, and marks no rise.
    Triangle,
}

pub(super) struct Meaning {
    notation: Notation,
    label: String,
    /// Whether people seldom write the label so: with a short year first, or with three decimals that end in 0.
    is_unusual: bool,
    /// Whether it gives decimals to a currency that hardly has them, although the text has another meaning.
    defies_currency: bool,
}

pub(super) enum Meanings {
    Only {
        label: String,
        assumption: Option<Assumption>,
    },
    /// There is at least one.
    ByNotation {
        meanings: Vec<Meaning>,
        assumption: Option<Assumption>,
    },
}

impl Meanings {
    pub fn only(label: String) -> Self {
        Self::Only { label, assumption: None }
    }

    fn append(&mut self, ending: &str) {
        match self {
            Self::Only { label, .. } => label.push_str(ending),
            Self::ByNotation { meanings, .. } => meanings.iter_mut().for_each(|meaning| meaning.label += ending),
        }
    }

    fn assumption(&self) -> Option<Assumption> {
        let (Self::Only { assumption, .. } | Self::ByNotation { assumption, .. }) = self;
        *assumption
    }

    /// Its different labels.
    pub fn labels(&self) -> Vec<&str> {
        match self {
            Self::Only { label, .. } => vec![label],
            Self::ByNotation { meanings, .. } => list_labels(meanings),
        }
    }
}

fn list_labels<'a>(meanings: impl IntoIterator<Item = &'a Meaning>) -> Vec<&'a str> {
    let mut labels = Vec::from_iter(meanings.into_iter().map(|meaning| meaning.label.as_str()));
    labels.sort_unstable();
    labels.dedup();
    labels
}

/// What a reader knows beside the text.
pub(super) struct Context<'a> {
    locale: Option<&'a Locale>,
    pub field: &'a SchemaField,
}

impl Context<'_> {
    /// Whether the field's name or question has this word, which is in lower case.
    fn has_word(&self, word: &str) -> bool {
        [&self.field.name, &self.field.question]
            .iter()
            .any(|text| chars::list_words(text).iter().any(|own| own == word))
    }
}

/// Whether a label is a number or date that can be read in two ways, and so has no value.
pub fn is_ambiguous(label: &str) -> bool {
    label.ends_with(AMBIGUOUS)
}

pub(super) fn mark_ambiguous(text: &str) -> String {
    format!("{}{AMBIGUOUS}", text.trim_end_matches(AMBIGUOUS))
}

pub(super) fn quote(text: &str) -> String {
    format!("`{}`", shortened(text, QUOTED))
}

impl SchemaField {
    /// The error says why the text is no value of the field's kind.
    fn find_meanings(&self, text: &str) -> Result<Meanings, String> {
        let has_notations = !self.behaviour.notations().is_empty();
        let text = if has_notations { text.trim_end_matches(AMBIGUOUS) } else { text };
        let context = Context { locale: self.locale.as_deref(), field: self };
        let is_too_long = has_notations && text.len() > LONGEST_NOTATION;
        let meanings = if is_too_long { Err("".into()) } else { self.behaviour.read(text.trim(), &context) };
        meanings.map_err(|why| self.describe_misfit(&why))
    }

    fn describe_misfit(&self, why: &str) -> String {
        let expected = if self.tags().is_empty() { self.describe_type() } else { "yes or no".to_owned() };
        let separator = if why.is_empty() { "" } else { ": " };
        format!("is not {}{separator}{why}", shortened(&expected, 200))
    }

    /// Checks a label of one of its cells against its type and its limits. The error says which it breaks.
    fn check_label(&self, label: &str) -> Result<(), String> {
        // Only each voter's list must keep the limits on its length.
        if !self.tags().is_empty() || self.items().is_some() {
            return Ok(());
        }
        let value = self.behaviour.to_json(&[label]).ok_or_else(|| self.describe_misfit(""))?;
        self.behaviour.check(label).map_err(|why| self.describe_misfit(why))?;
        self.limits.check(&value)
    }

    /// What a text says in place of a value, if it is such a word. A list may have a value such as `unknown`.
    pub(crate) fn read_placeholder(&self, text: &str) -> Option<Reading> {
        let is_list = self.items().is_some() && text.starts_with('[');
        if is_list || self.behaviour.lists(text) { None } else { read_placeholder(text, Some(self)) }
    }

    pub fn is_number(&self) -> bool {
        self.behaviour.notations().contains(&Notation::DecimalPoint)
    }

    /// The notation of its values that `data.locale` states.
    fn find_stated_notation(&self) -> Option<Notation> {
        let stated = &self.locale.as_ref()?.notations;
        self.behaviour.notations().iter().copied().find(|notation| stated.contains(notation))
    }

    /// Whether a locale is stated that writes its values in several ways.
    fn has_unsettled_locale(&self) -> bool {
        self.locale.is_some() && self.find_stated_notation().is_none()
    }

    /// The typed value of a text that is exactly how Quorum writes a number of this field.
    pub fn read_own_number(&self, text: &str) -> Option<Value> {
        let number = text.parse::<serde_json::Number>().ok().filter(|_| self.is_number())?;
        (number.to_string() == text).then(|| number.into())
    }

    /// The labels that a text has under some notation, and that the field allows.
    pub fn list_meanings(&self, text: &str) -> Vec<String> {
        let Ok(meanings) = self.find_meanings(text) else { return Vec::new() };
        meanings.labels().into_iter().filter(|label| self.check_label(label).is_ok()).map(str::to_owned).collect()
    }

    /// Whether a text has this label under some notation.
    pub fn may_mean(&self, text: &str, label: &str) -> bool {
        self.find_meanings(text).is_ok_and(|meanings| meanings.labels().contains(&label))
    }
}

impl FieldQuestion {
    /// The canonical label that a text gives: a listed name, `yes` or `no`, a number with a decimal point, an ISO date,
    /// the text itself, or [`ABSENT`]. `None` if it is no value of the field's type.
    pub fn read(&self, text: &str, format: ColumnFormat) -> Option<String> {
        match self.interpret(text, format) {
            Reading::Value(label) | Reading::Doubtful(label) => Some(label),
            Reading::Absent | Reading::Blank => Some(self.absent_label().to_owned()),
            Reading::Unknown | Reading::Failed(_) => None,
        }
    }

    /// What a text says.
    pub fn interpret(&self, text: &str, format: ColumnFormat) -> Reading {
        let field = &*self.field;
        let text = text.trim();
        if let Some(reading) = field.read_placeholder(text) {
            return reading;
        }
        match field.find_meanings(text) {
            Ok(meanings) => format.select(field, text).choose(field, text, &meanings),
            Err(why) => Reading::Failed(why),
        }
    }

    /// The text itself, if it is a label as it stands. Words for absent or unknown then count as values.
    pub fn take_as_written(&self, text: &str) -> Option<String> {
        let field = &*self.field;
        let is_label = self.tag.is_none() && field.behaviour.is_label(text) && field.check_label(text).is_ok();
        is_label.then(|| text.to_owned())
    }

    /// The same question, with no locale stated.
    #[must_use]
    pub fn without_locale(&self) -> Self {
        Self { field: Arc::new(SchemaField { locale: None, ..SchemaField::clone(&self.field) }), ..self.clone() }
    }

    /// The label that says that the image lacks the field, or the tag.
    pub fn absent_label(&self) -> &'static str {
        match self.field.items() {
            Some(_) => EMPTY_LIST,
            None if self.tag.is_some() => NO,
            None => ABSENT,
        }
    }
}
