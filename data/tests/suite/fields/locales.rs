//! Reads what another program, Babel, wrote in many locales. `QUORUM_LOCALE_CASES` names another such file.

use super::{ask, date, number, show};
use quorum_data::schema::{ColumnFormat, FieldQuestion};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

struct Case {
    style: String,
    text: String,
    value: String,
}

impl Case {
    fn is_date(&self) -> bool {
        self.style == "date"
    }

    fn is_value(&self, shown: &str) -> bool {
        shown == self.value || !self.is_date() && shown.parse::<f64>().ok() == self.value.parse().ok()
    }
}

fn read_cases() -> BTreeMap<String, Vec<Case>> {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/locales.tsv");
    let path = std::env::var_os("QUORUM_LOCALE_CASES").map_or(fixture, PathBuf::from);
    let mut by_locale = BTreeMap::<String, Vec<Case>>::new();
    for line in std::fs::read_to_string(path).unwrap().lines().skip(1) {
        let cells = Vec::from_iter(line.split('\t'));
        let case = Case { style: cells[1].into(), text: cells[2].into(), value: cells[3].into() };
        by_locale.entry(cells[0].into()).or_default().push(case);
    }
    assert!(by_locale.len() >= 40);
    by_locale
}

fn is_other_value(case: &Case, shown: &str) -> bool {
    !["-", "?"].contains(&shown) && !case.is_value(shown)
}

#[test]
fn with_their_locale_nearly_all_are_read_and_none_becomes_another_value() {
    let mut wrong = Vec::new();
    let mut unread = BTreeMap::<String, Vec<String>>::new();
    let mut totals = BTreeMap::<String, usize>::new();
    for (locale, cases) in read_cases() {
        let amounts = ask(number(), &locale);
        let dates = ask(date(), &locale);
        for case in cases {
            let shown = show(if case.is_date() { &dates } else { &amounts }, &case.text, ColumnFormat::default());
            *totals.entry(case.style.clone()).or_default() += 1;
            if is_other_value(&case, &shown) {
                wrong.push(format!("{locale} `{}` is {}, not {shown}", case.text, case.value));
            } else if !case.is_value(&shown) {
                unread.entry(case.style).or_default().push(format!("{locale} `{}`", case.text));
            }
        }
    }
    unread.remove("compact");
    for (style, texts) in &unread {
        println!("{style}: {} of {} are not read: {}", texts.len(), totals[style], texts.join(", "));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for (style, texts) in &unread {
        assert!(20 * texts.len() <= totals[style], "{style}");
    }
}

/// The texts of a column that became another value, although no note says what was assumed.
fn find_silent_errors(question: &FieldQuestion, column: &[&Case]) -> Vec<String> {
    let format = ColumnFormat::infer(&question.field, column.iter().map(|case| case.text.as_str()));
    let mut errors = Vec::new();
    for case in column {
        let shown = show(question, &case.text, format);
        if is_other_value(case, &shown) && question.field.describe_assumptions([&*case.text], format).is_empty() {
            errors.push(format!("`{}` is {}, not {shown}", case.text, case.value));
        }
    }
    errors
}

#[test]
fn without_a_locale_another_value_is_never_silent() {
    let amounts = ask(number(), "");
    let dates = ask(date(), "");
    let mut errors = Vec::new();
    for (locale, cases) in read_cases() {
        let (date_cases, amount_cases): (Vec<&Case>, Vec<&Case>) = cases.iter().partition(|case| case.is_date());
        for (question, column) in [(&dates, date_cases), (&amounts, amount_cases)] {
            for part in column.chunks(1).chain([&column[..]]) {
                errors.extend(find_silent_errors(question, part).iter().map(|error| format!("{locale} {error}")));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn an_unknown_locale_is_refused() {
    let schema = serde_json::json!({"properties": {"total": number()}});
    for name in ["de", "de_DE.UTF-8", "es-419", "zh-Hant-TW", "EN-gb"] {
        assert!(super::load(&schema, name).is_ok(), "{name}");
    }
    for name in ["german", "xx-DE", "en-UK", "jp", "C", "de DE"] {
        assert!(super::load(&schema, name).unwrap_err().contains("such as de-DE"), "{name}");
    }
}
