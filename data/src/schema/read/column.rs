//! The format of a column of numbers or dates: what `data.locale` states, or what several of its cells show. Pure.
//!
//! Without a locale, Quorum infers the format for each voter and field. It looks at the voter's other cells, and at the
//! values that the other voters give for the same cell. A format needs at least two cells that suggest it, and four
//! times as many as contradict it. It also needs one such cell for every ten that have two meanings. Amounts in
//! different currencies, and dates with different separators, may each have their own format. A currency without coins
//! is evidence too, so `Rp 25.000` is 25000.
//!
//! If the cells show another format than `--locale` states, the command warns you, and those with two meanings stay
//! doubtful. For images from several countries, leave the option out, or label each country on its own. A few locales,
//! such as en-CA, write dates in several orders, so their cells decide. Numbers in JSON, Parquet or a workbook have a
//! type, and keep their value in any locale.

use super::style::{STYLES, find_style};
use super::{Meaning, Meanings, Notation, Reading, list_labels, mark_ambiguous};
use crate::schema::SchemaField;
use std::collections::HashSet;

/// One odd cell decides nothing.
const MIN_CELLS: usize = 2;
/// The cells that suggest a notation must be this many times as many as those that contradict it.
const CLEAR_MAJORITY: usize = 4;
/// Each of them decides at most this many other cells, because a long column also has more misread ones.
const MAX_DECIDED_EACH: usize = 10;

/// A cell of one source, such as a voter.
#[derive(Debug, Clone, Copy)]
pub struct WrittenCell<'a> {
    pub text: &'a str,
    /// Whether the source had a typed value, which says nothing about how it writes its texts.
    pub is_typed: bool,
}

/// How the numbers and dates of a column are written, as far as that is known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ColumnFormat {
    general: CellFormat,
    /// For each style whose cells do not follow the rest, as American receipts among German ones do not.
    exceptions: [Option<CellFormat>; STYLES],
}

/// The notations that some cells of a column may be written in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct CellFormat {
    /// One bit for each [`Notation`].
    ruled_out: u8,
    /// Whether its dates' first numbers vary so little that they may well be years.
    may_begin_with_years: bool,
    pub basis: Basis,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Basis {
    /// The locale applies, if one is stated.
    #[default]
    Unknown,
    /// So many cells show it.
    Cells(usize),
    /// Its cells contradict the stated locale, so neither decides.
    Contradiction,
}

/// A written cell that is a value under some notations.
#[derive(Clone)]
struct Evidence<'a> {
    text: &'a str,
    meanings: Vec<&'a Meaning>,
}

impl Evidence<'_> {
    fn under(&self, notation: Notation) -> Option<&Meaning> {
        self.meanings.iter().copied().find(|meaning| meaning.notation == notation)
    }
}

impl ColumnFormat {
    /// The format of the tables that Quorum writes.
    pub const OWN: Self = Self {
        general: CellFormat {
            ruled_out: 1 << Notation::DecimalComma as u8,
            may_begin_with_years: false,
            basis: Basis::Cells(0),
        },
        exceptions: [None; STYLES],
    };

    /// What these values of a field show.
    pub fn infer<'a>(field: &SchemaField, texts: impl IntoIterator<Item = &'a str>) -> Self {
        let column = texts.into_iter().map(|text| Some(WrittenCell { text, is_typed: false }));
        Self::infer_each(field, &[column.collect()])[0]
    }

    /// The format of a writer that makes no typos, such as a program. One of its texts is enough to rule a notation
    /// out, but only for texts of the same style.
    pub fn from_examples<'a>(field: &SchemaField, texts: impl IntoIterator<Item = &'a str>) -> Self {
        let mut format = Self { exceptions: [Some(CellFormat::default()); STYLES], ..Self::default() };
        for text in texts {
            let Ok(Meanings::ByNotation { meanings, .. }) = field.find_meanings(text) else { continue };
            let of_style = find_style(field, text).and_then(|style| format.exceptions[style].as_mut());
            let alike = of_style.unwrap_or(&mut format.general);
            for &notation in field.behaviour.notations() {
                if meanings.iter().all(|meaning| meaning.notation != notation) {
                    alike.ruled_out |= 1 << notation as u8;
                }
            }
        }
        format
    }

    /// This format, with `other` for what its values show nothing about.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        if self.is_unknown() { other } else { self }
    }

    /// The format of each source. Their `columns` have the same rows. A source's own cells come first, and where they
    /// leave a cell open, another source's value in that cell may show how it is meant.
    pub fn infer_each(field: &SchemaField, columns: &[Vec<Option<WrittenCell>>]) -> Vec<Self> {
        if field.behaviour.notations().is_empty() {
            return vec![Self::default(); columns.len()];
        }
        let read = |cell: &Option<WrittenCell>| field.find_meanings(cell.as_ref()?.text).ok();
        let meanings = Vec::from_iter(columns.iter().map(|column| Vec::from_iter(column.iter().map(read))));
        let sources = Sources { field, columns, meanings: &meanings };
        let own = Vec::from_iter((0..columns.len()).map(|source| Self::weigh(field, &sources.list_evidence(source))));
        let mut formats = own.clone();
        // A format that one round finds may show another source's in the next.
        for _ in 1..columns.len().min(3) {
            let weigh = |source: usize| sources.weigh_with_others(source, own[source], &formats);
            formats = (0..columns.len()).map(weigh).collect();
        }
        formats
    }

    fn is_unknown(self) -> bool {
        self.general.basis == Basis::Unknown && self.exceptions == [None; STYLES]
    }

    /// The format of the cells that are written like this one.
    pub(super) fn select(self, field: &SchemaField, text: &str) -> CellFormat {
        find_style(field, text).and_then(|style| self.exceptions[style]).unwrap_or(self.general)
    }

    fn weigh(field: &SchemaField, evidence: &[Evidence]) -> Self {
        let mut format = Self { general: CellFormat::weigh(field, evidence), ..Self::default() };
        let styles = Vec::from_iter(evidence.iter().map(|cell| find_style(field, cell.text)));
        // An amount in euros says nothing about one in dollars, but one without a currency may be either.
        let have_currencies = field.is_number() && styles.iter().all(Option::is_some);
        for style in 0..STYLES {
            let alike = evidence.iter().zip(&styles).filter(|(_, own)| **own == Some(style));
            let alike = Vec::from_iter(alike.map(|(cell, _)| cell.clone()));
            if !alike.is_empty() && alike.len() < evidence.len() {
                format.exceptions[style] = format.general.find_exception(field, &alike, have_currencies);
            }
        }
        format
    }
}

impl CellFormat {
    /// The format of the cells of one style, if it is not this one, which is their column's.
    fn find_exception(self, field: &SchemaField, alike: &[Evidence], needs_own_evidence: bool) -> Option<Self> {
        let own = Self::weigh(field, alike);
        let also_ruled_out = own.ruled_out & !self.ruled_out & !(1 << Notation::YearFirst as u8);
        if also_ruled_out != 0 || own.basis == Basis::Contradiction {
            return Some(own);
        }
        let fits = |cell: &Evidence| cell.meanings.iter().any(|meaning| self.admits(field, meaning.notation));
        let rivals = &field.behaviour.notations()[..2];
        let tells_apart = |cell: &Evidence| rivals.iter().any(|&notation| cell.under(notation).is_none());
        if alike.iter().any(|cell| fits(cell) && tells_apart(cell)) {
            return None;
        }
        match (field.find_stated_notation(), alike.iter().all(fits)) {
            (Some(_), true) => None,
            (Some(_), false) => Some(Self { basis: Basis::Contradiction, ..Self::default() }),
            (None, do_fit) => (self != Self::default() && (!do_fit || needs_own_evidence)).then(Self::default),
        }
    }

    fn weigh(field: &SchemaField, evidence: &[Evidence]) -> Self {
        let notations = field.behaviour.notations();
        let mut format = Self::default();
        let mut supports = Vec::new();
        for &loser in notations {
            let support = notations.iter().filter_map(|&winner| count_clear_support(evidence, winner, loser)).max();
            if let Some(support) = support {
                format.ruled_out |= 1 << loser as u8;
                supports.push(support);
            }
        }
        if let Some(stated) = field.find_stated_notation() {
            let basis = if format.allows(stated) { Basis::Unknown } else { Basis::Contradiction };
            return Self { basis, ..Self::default() };
        }
        if format.allows(Notation::YearFirst) {
            supports.extend(Some(format.compare_years(evidence)).filter(|cells| *cells > 0));
        }
        if format != Self::default() {
            format.basis = Basis::Cells(supports.into_iter().min().unwrap_or_default());
        }
        format
    }

    /// In `24.03.15`, the year may come first. Then the first numbers take few values, and the last ones many. Returns
    /// the number of cells that show this.
    fn compare_years(&mut self, evidence: &[Evidence]) -> usize {
        let mut first_years = HashSet::new();
        let mut last_years = HashSet::new();
        let mut cells = 0;
        for cell in evidence {
            let last = cell.under(Notation::DayFirst).or(cell.under(Notation::MonthFirst));
            if let Some((first, last)) = cell.under(Notation::YearFirst).zip(last) {
                first_years.insert(&first.label[..4]);
                last_years.insert(&last.label[..4]);
                cells += 1;
            }
        }
        if 2 * cells <= evidence.len() || last_years.len() < 3 * first_years.len() {
            return 0;
        }
        self.may_begin_with_years = true;
        if last_years.len() < 4 * first_years.len().max(2) {
            return 0;
        }
        self.ruled_out |= 1 << Notation::DayFirst as u8 | 1 << Notation::MonthFirst as u8;
        cells
    }

    fn allows(self, notation: Notation) -> bool {
        self.ruled_out & (1 << notation as u8) == 0
    }

    /// Whether the column may be written in this notation, by its cells or else by the locale.
    pub(super) fn admits(self, field: &SchemaField, notation: Notation) -> bool {
        match field.find_stated_notation() {
            Some(stated) if self.basis == Basis::Unknown => notation == stated,
            _ => self.allows(notation),
        }
    }

    /// The meanings that fit the format and, unless a locale is stated, the currency. If none fits, the text is an
    /// exception, and keeps all.
    pub(super) fn narrow<'a>(self, field: &SchemaField, meanings: &'a [Meaning]) -> Vec<&'a Meaning> {
        let heeds_currency = field.find_stated_notation().is_none();
        let is_defiant = |meaning: &Meaning| heeds_currency && meaning.defies_currency;
        // `Rp 25.000` is not 25 rupiah, even in a column of dollars.
        let is_overruled = meanings.iter().any(|meaning| is_defiant(meaning) && meaning.is_unusual);
        let fits = |meaning: &&Meaning| !is_defiant(meaning) && (is_overruled || self.admits(field, meaning.notation));
        let admitted = Vec::from_iter(meanings.iter().filter(fits));
        if admitted.is_empty() { meanings.iter().collect() } else { admitted }
    }

    /// Whether this meaning has a short year first, and nothing shows that the column has.
    pub(super) fn assumes_against(self, field: &SchemaField, meaning: &Meaning) -> bool {
        let has_year_last = self.admits(field, Notation::DayFirst) || self.admits(field, Notation::MonthFirst);
        // Whoever states a locale is never given a guess.
        let may_assume = has_year_last && !self.may_begin_with_years && !field.has_unsettled_locale();
        meaning.notation == Notation::YearFirst && meaning.is_unusual && may_assume
    }

    pub(super) fn choose(self, field: &SchemaField, text: &str, meanings: &Meanings) -> Reading {
        let mut labels = match meanings {
            Meanings::Only { label, .. } => vec![label.as_str()],
            Meanings::ByNotation { meanings, assumption } => {
                let mut left = self.narrow(field, meanings);
                // `31/04/18` and `45/03/18` are likelier misread days than years.
                let is_short_year = |meaning: &Meaning| meaning.notation == Notation::YearFirst && assumption.is_some();
                left.retain(|meaning| self.admits(field, meaning.notation) || !is_short_year(meaning));
                left.retain(|meaning| !self.assumes_against(field, meaning));
                list_labels(left)
            }
        };
        if let [only] = labels[..] {
            return field.check_label(only).map_or_else(Reading::Failed, |()| Reading::Value(only.to_owned()));
        }
        let first_fault = labels.first().and_then(|label| field.check_label(label).err());
        labels.retain(|label| field.check_label(label).is_ok());
        match (&labels[..], first_fault) {
            ([only], _) => Reading::Value((*only).to_owned()),
            ([], Some(why)) => Reading::Failed(why),
            _ => Reading::Doubtful(mark_ambiguous(text)),
        }
    }
}

/// The number of cells that fit `winner` and not `loser`, if they clearly rule that out.
fn count_clear_support(evidence: &[Evidence], winner: Notation, loser: Notation) -> Option<usize> {
    let mut support = 0;
    let mut against = 0;
    let mut open = 0;
    // Cells such as `25.000`, which a column that writes `12.5` would hardly have, unless it also has `0.750`.
    let mut unusual = 0;
    let mut is_usual_here = winner == Notation::YearFirst;
    for cell in evidence {
        match (cell.under(winner), cell.under(loser)) {
            (Some(meaning), None) => {
                support += 1;
                is_usual_here |= meaning.is_unusual;
            }
            (None, Some(_)) => against += 1,
            (Some(meaning), Some(other)) if meaning.label != other.label => {
                open += 1;
                unusual += usize::from(meaning.is_unusual);
            }
            _ => {}
        }
    }
    let needed = CLEAR_MAJORITY * against + if is_usual_here { 0 } else { unusual };
    (support >= needed.max(MIN_CELLS) && MAX_DECIDED_EACH * support >= open).then_some(support)
}

/// The columns of several sources about the same rows, with the meanings of their cells.
struct Sources<'a> {
    field: &'a SchemaField,
    columns: &'a [Vec<Option<WrittenCell<'a>>>],
    meanings: &'a [Vec<Option<Meanings>>],
}

impl<'a> Sources<'a> {
    fn find_evidence(&self, source: usize, row: usize) -> Option<Evidence<'a>> {
        let cell = self.columns[source][row].filter(|cell| !cell.is_typed)?;
        match self.meanings[source][row].as_ref()? {
            Meanings::ByNotation { meanings, .. } => {
                // A currency contradicts a stated locale only in an amount such as `Rp 25.000`.
                let is_stated = self.field.find_stated_notation().is_some();
                let counts = |meaning: &&Meaning| !meaning.defies_currency || is_stated && !meaning.is_unusual;
                Some(Evidence { text: cell.text, meanings: meanings.iter().filter(counts).collect() })
            }
            Meanings::Only { .. } => None,
        }
    }

    fn list_evidence(&self, source: usize) -> Vec<Evidence<'a>> {
        (0..self.columns[source].len()).filter_map(|row| self.find_evidence(source, row)).collect()
    }

    /// The value of a cell, if its source's format leaves only one.
    fn find_value(&self, source: usize, row: usize, format: ColumnFormat) -> Option<&'a str> {
        let labels = match self.meanings[source].get(row)?.as_ref()? {
            Meanings::Only { label, .. } => return Some(label),
            Meanings::ByNotation { meanings, .. } => {
                let cell = self.columns[source][row]?;
                list_labels(format.select(self.field, cell.text).narrow(self.field, meanings))
            }
        };
        if let [only] = labels[..] { Some(only) } else { None }
    }

    /// Weighs a source's cells again. Those that its `own` format leaves open keep the meanings that others confirm.
    fn weigh_with_others(&self, source: usize, own: ColumnFormat, formats: &[ColumnFormat]) -> ColumnFormat {
        let others = || (0..self.columns.len()).filter(move |other| *other != source);
        let mut evidence = Vec::new();
        let mut open = 0;
        let mut converted = 0;
        let mut are_plain = true;
        for row in 0..self.columns[source].len() {
            let Some(mut cell) = self.find_evidence(source, row) else { continue };
            if self.find_value(source, row, own).is_none() {
                let values = Vec::from_iter(others().filter_map(|other| self.find_value(other, row, formats[other])));
                let own = own.select(self.field, cell.text);
                let is_confirmed =
                    |meaning: &&Meaning| own.allows(meaning.notation) && values.contains(&&*meaning.label);
                if cell.meanings.iter().any(is_confirmed) {
                    cell.meanings.retain(is_confirmed);
                }
                let with_comma = cell.text.replace('.', ",");
                let has_comma =
                    |other: usize| self.find_evidence(other, row).is_some_and(|twin| twin.text == with_comma);
                open += 1;
                converted += usize::from(others().any(has_comma));
                are_plain &= cell.text.parse::<f64>().is_ok_and(|number| number.to_string() == cell.text);
            }
            evidence.push(cell);
        }
        let format = ColumnFormat::weigh(self.field, &evidence);
        // A source that writes numbers exactly as programs do, where another has a comma, has converted them.
        let is_undecided = format.is_unknown() && self.field.find_stated_notation().is_none();
        if is_undecided && are_plain && converted > MIN_CELLS && 2 * converted > open {
            let general = CellFormat { basis: Basis::Cells(converted), ..ColumnFormat::OWN.general };
            return ColumnFormat { general, ..ColumnFormat::OWN };
        }
        format
    }
}
