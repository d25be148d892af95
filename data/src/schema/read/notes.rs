//! Says what was assumed in reading a column of numbers, dates or texts. Pure.

use super::column::{Basis, CellFormat};
use super::date::FIRST_SHORT_YEAR;
use super::words::is_printed_denial;
use super::{Assumption, ColumnFormat, Meaning, Meanings, Notation, Reading, list_labels, quote};
use crate::schema::SchemaField;
use quorum_core::text::count;
use std::collections::{BTreeMap, BTreeSet};

/// Years of two digits that are as likely of the other century, as in a date of birth or of expiry.
const DOUBTFUL_YEARS: [std::ops::Range<u32>; 2] = [FIRST_SHORT_YEAR..1970, 2035..FIRST_SHORT_YEAR + 100];
/// How many different phrases a note quotes.
const MAX_PHRASES: usize = 5;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Remark {
    Format,
    Currency,
    YearLast,
    Century,
    DoubtfulCentury,
    Unit,
    Triangle,
    Allowed,
    Doubtful,
}

/// The texts that a remark is about.
struct Cases {
    number: u64,
    /// The first of them, with its value.
    example: String,
    /// The format and the notation in which that one was read.
    format: CellFormat,
    notation: Option<Notation>,
}

/// One thing that was assumed in reading a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnNote {
    text: String,
    is_warning: bool,
}

impl ColumnNote {
    pub fn new_warning(text: &str) -> Self {
        Self { text: text.to_owned(), is_warning: true }
    }

    /// The note as a line about `subject`, such as a field's name.
    pub fn to_line(&self, subject: &str) -> String {
        format!("{}{subject}: {}", if self.is_warning { "warning: " } else { "" }, self.text)
    }
}

impl SchemaField {
    /// A note on each thing that was assumed in reading these texts in this format.
    pub fn describe_assumptions<'a>(
        &self,
        texts: impl IntoIterator<Item = &'a str>,
        format: ColumnFormat,
    ) -> Vec<ColumnNote> {
        if self.is_free_text() {
            return self.describe_denials(texts);
        }
        if self.behaviour.notations().is_empty() {
            return Vec::new();
        }
        let mut remarks = BTreeMap::new();
        for text in texts {
            let Ok(meanings) = self.find_meanings(text) else { continue };
            let format = format.select(self, text);
            let reading = format.choose(self, text, &meanings);
            for remark in self.list_remarks(&meanings, &reading, format) {
                let cases = self.begin_cases(text, &meanings, &reading, format);
                // A column may have several formats, each of which gets a note.
                let notation = cases.notation.filter(|_| remark == Remark::Format).map(name_notation);
                remarks.entry((remark, notation)).or_insert(cases).number += 1;
            }
        }
        if remarks.contains_key(&(Remark::DoubtfulCentury, None)) {
            remarks.remove(&(Remark::Century, None));
        }
        let to_note = |((remark, _), cases)| ColumnNote {
            text: self.describe_remark(&remark, &cases),
            is_warning: matches!(remark, Remark::DoubtfulCentury | Remark::Doubtful),
        };
        remarks.into_iter().map(to_note).collect()
    }

    /// Whether a text is read as absent, although an image may have these very words as the field's value.
    pub fn is_assumed_absent(&self, text: &str) -> bool {
        let may_be_printed = self.is_free_text() && !text.eq_ignore_ascii_case("absent");
        may_be_printed && self.read_placeholder(text) == Some(Reading::Absent)
    }

    /// Nothing but its wording tells a writer's denial from a printed one, so both readings get a note.
    fn describe_denials<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> Vec<ColumnNote> {
        let mut absent = Vec::new();
        let mut printed = Vec::new();
        for text in texts {
            if self.is_assumed_absent(text) {
                absent.push(text);
            } else if is_printed_denial(text) {
                printed.push(text);
            }
        }
        let notes =
            [describe_phrases(&absent, "absent"), describe_phrases(&printed, "printed text, and not as absent")];
        notes.into_iter().flatten().collect()
    }

    fn list_remarks(&self, meanings: &Meanings, reading: &Reading, format: CellFormat) -> Vec<Remark> {
        let label = match reading {
            Reading::Value(label) => label,
            Reading::Doubtful(_) => return vec![Remark::Doubtful],
            _ => return Vec::new(),
        };
        let mut remarks = Vec::new();
        if let Meanings::ByNotation { meanings, .. } = meanings {
            let left = format.narrow(self, meanings);
            if left.iter().any(|meaning| format.assumes_against(self, meaning) && meaning.label != *label) {
                remarks.push(Remark::YearLast);
            }
            let is_forbidden = |meaning: &&Meaning| self.check_label(&meaning.label).is_err();
            if left.iter().any(is_forbidden) {
                remarks.push(Remark::Allowed);
            }
            let is_passed_over = |meaning: &Meaning| meaning.defies_currency && meaning.label != *label;
            if self.find_stated_notation().is_none() && meanings.iter().any(is_passed_over) {
                remarks.push(Remark::Currency);
            } else if list_labels(left).len() < list_labels(meanings).len() {
                remarks.push(Remark::Format);
            }
        }
        let year = label.get(..4).and_then(|year| year.parse().ok()).unwrap_or_default();
        remarks.extend(meanings.assumption().map(|assumption| match assumption {
            Assumption::Century if DOUBTFUL_YEARS.iter().any(|years| years.contains(&year)) => Remark::DoubtfulCentury,
            Assumption::Century => Remark::Century,
            Assumption::Unit => Remark::Unit,
            Assumption::Triangle => Remark::Triangle,
        }));
        remarks
    }

    fn begin_cases(&self, text: &str, meanings: &Meanings, reading: &Reading, format: CellFormat) -> Cases {
        let mut cases = Cases { number: 0, example: quote(text), format, notation: None };
        let Reading::Value(label) = reading else { return cases };
        cases.example += &format!(" as {}", self.show_label(label));
        if let Meanings::ByNotation { meanings, .. } = meanings {
            let chosen = format.narrow(self, meanings).into_iter().find(|meaning| meaning.label == *label);
            cases.notation = chosen.map(|meaning| meaning.notation);
        }
        cases
    }

    fn describe_remark(&self, remark: &Remark, cases: &Cases) -> String {
        let format = cases.format;
        let values = count(cases.number, "value");
        let example = &cases.example;
        let last_year = FIRST_SHORT_YEAR + 99;
        match remark {
            Remark::Format => {
                let notation = cases.notation.map_or("", name_notation);
                let basis = match (format.basis, &self.locale) {
                    (Basis::Cells(cells), _) => format!("as {cells} cells show; to state the format, give --locale"),
                    (_, locale) => format!("as in {}", locale.as_ref().map_or("", |locale| &locale.name)),
                };
                format!("read {values} with {notation}, such as {example}, {basis}")
            }
            Remark::Currency => {
                format!(
                    "assumed that the currency has no decimals in {values}, and read {example}; if not, give --locale"
                )
            }
            Remark::YearLast => {
                format!("assumed that the year comes last in {values}, and read {example}; if not, give --locale")
            }
            Remark::Century => format!("took years of two digits to be from {FIRST_SHORT_YEAR} to {last_year}"),
            Remark::DoubtfulCentury => format!(
                "took years of two digits to be from {FIRST_SHORT_YEAR} to {last_year}, and read {example}; \
                 check the century of {values}"
            ),
            Remark::Unit => {
                format!("assumed that a word beside the number is no scale or sign in {values}, and read {example}")
            }
            Remark::Triangle => format!("assumed that a triangle is a minus sign in {values}, and read {example}"),
            Remark::Allowed => format!("read {values} in the only way that the schema allows, such as {example}"),
            Remark::Doubtful if format.basis == Basis::Contradiction => {
                format!("its cells contradict --locale, so {values} such as {example} can be read in two ways")
            }
            Remark::Doubtful if self.has_unsettled_locale() => format!(
                "{values} such as {example} can be read in two ways, and your locale has both; give a locale that \
                 has only one, such as de-DE or en-US"
            ),
            Remark::Doubtful => format!(
                "{values} such as {example} can be read in two ways; state the format with --locale, such \
                 as de-DE or en-US"
            ),
        }
    }
}

fn describe_phrases(texts: &[&str], reading: &str) -> Option<ColumnNote> {
    if texts.is_empty() {
        return None;
    }
    let phrases = BTreeSet::from_iter(texts);
    let quoted = Vec::from_iter(phrases.iter().take(MAX_PHRASES).map(|phrase| quote(phrase))).join(", ");
    let others = if phrases.len() > MAX_PHRASES { " and others" } else { "" };
    let values = count(texts.len() as u64, "value");
    Some(ColumnNote { text: format!("read {values} as {reading}: {quoted}{others}"), is_warning: false })
}

fn name_notation(notation: Notation) -> &'static str {
    match notation {
        Notation::DecimalPoint => "a decimal point",
        Notation::DecimalComma => "a decimal comma",
        Notation::DayFirst => "the day first",
        Notation::MonthFirst => "the month first",
        Notation::YearFirst => "the year first",
    }
}
