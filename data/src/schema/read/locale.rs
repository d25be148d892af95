//! How a language and a country write numbers and dates. ICU only writes them, so this has it write samples, and takes
//! the separators, the order and the words from those.

use super::Notation;
use super::chars::{ARABIC_DECIMAL, is_in, list_words, normalize};
use icu_datetime::fieldsets::{E, M, YMD};
use icu_datetime::input::Date;
use icu_datetime::{FixedCalendarDateTimeFormatter, options::Length};
use icu_decimal::input::Decimal;
use icu_decimal::{CompactDecimalFormatter, DecimalFormatter};
use iso_currency::Country;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::LazyLock;

type IcuLocale = icu_locale_core::Locale;

/// The languages whose words are understood without `--locale`.
const LANGUAGES: &str = "af am ar ar-DZ ar-JO ar-MA as az be bg bn bs ca cs cy da de de-AT el en en-GB en-IN es es-419 \
                         es-MX es-PE et eu fa fi fil fr fr-CA ga gl gu he hi hr hu hy id is it ja ka kk km kn ko ky lo \
                         lt lv mk ml mn mr ms my nb ne nl nn or pa pl ps pt pt-PT ro ru si sk sl sq sr sr-Latn sv sw \
                         ta te th tk tr uk ur uz vi zh zh-Hant zu";
/// The locales whose order of dates differs between the versions or the patterns of CLDR, and so between programs.
const UNSETTLED_ORDERS: &str = "ak brx cop cv en-CA en-PH ha ks mt om quc sat sd-Deva so ti xh zh-Hans-MO zh-SG zu";
/// The same for the decimal separator.
const UNSETTLED_MARKS: &str = "ba fr-RW km ksh lmo nds oc prg rm scn st szl vec vmw";
/// Where English dates begin with the month. ICU also writes them so for each country that it has no English for.
const MONTH_FIRST_COUNTRIES: &str = "US AS GU MH MP PR UM VI";
/// Countries whose code is that of another country's language, as `UK` is that of Ukrainian.
const MISTAKEN_COUNTRIES: &str = "UK AR BE BR CA MY SG";

pub(super) static ENGLISH_DATES: LazyLock<DateWords> = LazyLock::new(|| DateWords::learn(&parse_all("en en-GB")));
pub(super) static ALL_DATES: LazyLock<DateWords> = LazyLock::new(|| DateWords::learn(&parse_all(LANGUAGES)));
pub(super) static ALL_SCALES: LazyLock<ScaleWords> = LazyLock::new(|| ScaleWords::learn(&parse_all(LANGUAGES)));
pub(super) static ALL_WEEKDAYS: LazyLock<HashSet<String>> = LazyLock::new(|| learn_weekdays(&parse_all(LANGUAGES)));

fn parse_all(names: &str) -> Vec<IcuLocale> {
    names.split(' ').filter_map(|name| name.parse().ok()).collect()
}

/// What `data.locale` states.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::schema) struct Locale {
    pub name: String,
    /// Its decimal separator and the order of its dates, as far as they are settled.
    pub notations: Vec<Notation>,
    pub(super) dates: DateWords,
    pub(super) scales: ScaleWords,
    /// The years that may be of a local calendar.
    pub(super) local_years: std::ops::Range<u32>,
}

impl Locale {
    /// Accepts `de-DE`, `de_DE.UTF-8` and `de`. The error says how to write it.
    pub fn parse(name: &str) -> Result<Self, String> {
        let unknown =
            || format!("`{name:.40}` is no known locale; give a language and a country, such as de-DE or en-GB");
        let tag = name.split(['.', '@']).next().unwrap_or_default().trim().replace('_', "-");
        if is_in(MISTAKEN_COUNTRIES, &tag) {
            return Err(unknown());
        }
        let parsed: IcuLocale = tag.parse().map_err(|_| unknown())?;
        let locale = IcuLocale::from(parsed.id);
        // ICU would take `en-UK` for American English.
        if let Some(region) = locale.id.region
            && region.is_alphabetic()
            && region.as_str().parse::<Country>().is_err()
        {
            return Err(unknown());
        }
        // For a language that it lacks, ICU writes the months as M01 to M12.
        let november = write_month(&locale, Length::Long, 11).filter(|month| month != "M11");
        november.ok_or_else(unknown)?;
        let decimal = find_decimal_separator(&locale).ok_or_else(unknown)?;
        let order = find_order(&locale).ok_or_else(unknown)?;
        let mut notations = Vec::new();
        for (notation, unsettled) in [(decimal, UNSETTLED_MARKS), (order, UNSETTLED_ORDERS)] {
            if !parse_all(unsettled).iter().any(|general| is_kind_of(&locale, general)) {
                notations.push(notation);
            }
        }
        let language = locale.id.language.as_str();
        let country = locale.id.region.as_ref().map(|region| region.as_str());
        if language == "en" && country.is_some_and(|country| !is_in(MONTH_FIRST_COUNTRIES, country)) {
            notations.retain(|notation| *notation != Notation::MonthFirst);
        }
        let local_years = match language {
            // The Buddhist year 2540 is 1997.
            "th" => 40..100,
            "fa" | "ps" => 0..100,
            "ne" => 2050..2200,
            // Taiwan's year 99 is 2010.
            "zh" if country == Some("TW") => 40..100,
            _ => 0..0,
        };
        let alone = [locale];
        Ok(Self {
            name: tag,
            notations,
            dates: DateWords::learn(&alone),
            scales: ScaleWords::learn(&alone),
            local_years,
        })
    }
}

/// Whether a locale has all the parts of a more general one, as `zu-ZA` has those of `zu`.
fn is_kind_of(locale: &IcuLocale, general: &IcuLocale) -> bool {
    locale.id.language == general.id.language
        && general.id.script.is_none_or(|script| locale.id.script == Some(script))
        && general.id.region.is_none_or(|region| locale.id.region == Some(region))
}

fn find_decimal_separator(locale: &IcuLocale) -> Option<Notation> {
    let mut sample = Decimal::from(15);
    sample.multiply_pow10(-1);
    let write = |locale: &IcuLocale| {
        let formatter = DecimalFormatter::try_new(locale.into(), Default::default()).ok()?;
        Some(normalize(&formatter.format(&sample).to_string()))
    };
    let mut written = write(locale)?;
    if written.contains(ARABIC_DECIMAL) {
        written = write(&format!("{locale}-u-nu-latn").parse().ok()?)?;
    }
    Some(if written.contains(',') { Notation::DecimalComma } else { Notation::DecimalPoint })
}

fn find_order(locale: &IcuLocale) -> Option<Notation> {
    let written = write_date(locale, Length::Short, 11)?;
    let year = written.find("33")?;
    let month = written.find("11")?;
    let day = written.find("22")?;
    Some(if year < month {
        Notation::YearFirst
    } else if day < month {
        Notation::DayFirst
    } else {
        Notation::MonthFirst
    })
}

/// The 22nd of a month in 2033.
fn write_date(locale: &IcuLocale, length: Length, month: u8) -> Option<String> {
    let formatter = FixedCalendarDateTimeFormatter::try_new(locale.into(), YMD::for_length(length)).ok()?;
    let date = Date::try_new_gregorian(2033, month, 22).ok()?;
    Some(normalize(&formatter.format(&date).to_string()))
}

fn write_month(locale: &IcuLocale, length: Length, month: u8) -> Option<String> {
    let formatter = FixedCalendarDateTimeFormatter::try_new(locale.into(), M::for_length(length)).ok()?;
    let date = Date::try_new_gregorian(2033, month, 22).ok()?;
    Some(normalize(&formatter.format(&date).to_string()))
}

fn write_weekday(locale: &IcuLocale, length: Length, day: u8) -> Option<String> {
    let formatter = FixedCalendarDateTimeFormatter::try_new(locale.into(), E::for_length(length)).ok()?;
    let date = Date::try_new_gregorian(2033, 11, day).ok()?;
    Some(normalize(&formatter.format(&date).to_string()))
}

/// Leaves out names of one or two letters, which may as well be a zone or a half of the day, as `Pt` is.
fn learn_weekdays(locales: &[IcuLocale]) -> HashSet<String> {
    let mut words = HashSet::new();
    for locale in locales {
        for length in [Length::Medium, Length::Long] {
            let names = (1..=7).filter_map(|day| write_weekday(locale, length, day));
            words.extend(names.flat_map(|name| list_words(&name)));
        }
    }
    words.retain(|word| word.chars().count() > 2);
    words
}

/// The words in the dates of some locales, in lower case and without accents.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DateWords {
    /// The months that each name stands for. A name of several words has no spaces.
    months: HashMap<String, BTreeSet<u32>>,
    /// Those that stand in every date of a locale, such as `de` in `22 de mayo de 2033`.
    pub fillers: HashSet<String>,
}

impl DateWords {
    fn learn(locales: &[IcuLocale]) -> Self {
        let mut words = Self::default();
        for locale in locales {
            for length in [Length::Medium, Length::Long] {
                words.learn_year(|month| write_date(locale, length, month));
                words.learn_year(|month| write_month(locale, length, month));
            }
        }
        words
    }

    /// The words that all months share are fillers, and the others name the month.
    fn learn_year(&mut self, write: impl Fn(u8) -> Option<String>) {
        let samples = Vec::from_iter((1..=12).map(|month| list_words(&write(month).unwrap_or_default())));
        for (month, words) in (1..).zip(&samples) {
            let mut name = String::new();
            for word in words {
                if samples.iter().all(|sample| sample.contains(word)) {
                    self.fillers.insert(word.clone());
                } else {
                    name += word;
                }
            }
            if !name.is_empty() {
                self.months.entry(name).or_default().insert(month);
            }
        }
    }

    /// The months that have this name.
    pub fn find_months(&self, name: &str) -> BTreeSet<u32> {
        self.months.get(name).cloned().unwrap_or_default()
    }

    /// The months whose name begins with these three or more letters.
    pub fn find_abbreviated_months(&self, letters: &str) -> BTreeSet<u32> {
        if letters.chars().count() < 3 {
            return BTreeSet::new();
        }
        let named = self.months.iter().filter(|(name, _)| name.starts_with(letters));
        named.flat_map(|(_, months)| months).copied().collect()
    }
}

/// The words for thousands, millions and so on in some locales, in lower case and without accents.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ScaleWords {
    pub before: HashSet<String>,
    pub after: HashSet<String>,
    /// Those that follow a space, as they are written.
    pub spaced: HashSet<String>,
}

impl ScaleWords {
    fn learn(locales: &[IcuLocale]) -> Self {
        let mut words = Self::default();
        for locale in locales {
            let short = CompactDecimalFormatter::try_new_short(locale.into(), Default::default());
            let long = CompactDecimalFormatter::try_new_long(locale.into(), Default::default());
            for formatter in [short, long].iter().flatten() {
                words.learn_from(formatter);
            }
        }
        words
    }

    fn learn_from(&mut self, formatter: &CompactDecimalFormatter) {
        for power in 2..14 {
            // The word changes with the number, so these cover the forms of the plural.
            for leading_digits in [10, 15, 20, 30, 50] {
                let mut sample = Decimal::from(leading_digits);
                sample.multiply_pow10(power);
                let written = normalize(&formatter.format(&sample).to_string());
                let Some(start) = written.find(|c: char| c.is_ascii_digit()) else { continue };
                self.before.extend(list_words(&written[..start]).into_iter().take(1));
                self.spaced
                    .extend(written[start..].split(' ').nth(1).map(|word| word.trim_end_matches('.').to_owned()));
                self.after.extend(list_words(&written[start..]).into_iter().take(1));
            }
        }
    }
}
