//! The format of a column, from its own cells and from other voters'.

use super::{ask, date, number, show};
use quorum_data::schema::{ColumnFormat, WrittenCell};
use serde_json::Value;

struct ReadColumn {
    values: String,
    notes: String,
}

/// Reads the first of some voters' columns, whose cells are parted by `|`. A cell that begins with `=` is typed.
fn read_first(property: Value, locale: &str, columns: &[&str]) -> ReadColumn {
    let question = ask(property, locale);
    let to_cell =
        |text| Some(WrittenCell { text: str::trim_start_matches(text, '='), is_typed: str::starts_with(text, '=') });
    let columns = Vec::from_iter(columns.iter().map(|column| Vec::from_iter(column.split('|').map(to_cell))));
    let format = ColumnFormat::infer_each(&question.field, &columns)[0];
    let texts = Vec::from_iter(columns[0].iter().flatten().map(|cell| cell.text));
    let notes = question.field.describe_assumptions(texts.iter().copied(), format);
    ReadColumn {
        values: Vec::from_iter(texts.iter().map(|text| show(&question, text, format))).join("|"),
        notes: Vec::from_iter(notes.iter().map(|note| note.to_line("amount"))).join("\n"),
    }
}

#[test]
fn several_cells_decide_a_format_and_the_note_says_so() {
    let column = read_first(number(), "", &["1.234|9,50|12,75"]);
    assert_eq!(column.values, "1234|9.5|12.75");
    assert!(column.notes.contains("a decimal comma, such as `1.234` as 1234, as 2 cells show"), "{}", column.notes);
    let column = read_first(date(), "", &["03/04/2018|12/25/2018|01/13/2019"]);
    assert_eq!(column.values, "2018-03-04|2018-12-25|2019-01-13");
    assert!(column.notes.contains("the month first"), "{}", column.notes);
    assert_eq!(read_first(number(), "", &["9.50|12.75"]).notes, "");
}

#[test]
fn one_odd_cell_decides_nothing() {
    let column = read_first(number(), "", &["1.859|1.799|1,74"]);
    assert_eq!(column.values, "?|?|1.74");
    assert!(column.notes.starts_with("warning: amount: 2 values") && column.notes.contains("--locale"));
    assert_eq!(read_first(date(), "", &["03/04/2024|05/06/2024|18/09/2024"]).values, "?|?|2024-09-18");
    // Three voters that read one cell alike still have only that cell.
    assert_eq!(read_first(number(), "", &["25.000|12.50"; 3]).values, "?|12.5");
}

#[test]
fn a_few_typos_do_not_decide_a_long_column() {
    let thousands = format!("{}12.50|7.50", "25.000|".repeat(10));
    assert!(read_first(number(), "", &[&thousands]).values.starts_with("?|"));
    let early_days = format!("{}18/09/2024|13/01/2024", "03/04/2024|".repeat(40));
    assert!(read_first(date(), "", &[&early_days]).values.starts_with("?|"));
    assert!(read_first(number(), "", &["12.500|3.250|1.000|0.750|0.500"]).values.starts_with("12.5|3.25|1|"));
    assert!(read_first(number(), "", &["1.234|9.50|8.50|9,50|8,50"]).values.starts_with("?|"));
}

#[test]
fn another_voters_values_show_the_format_of_the_cells_that_are_open() {
    assert_eq!(read_first(number(), "", &["$1,200|$12,800", "=1200|=12800"]).values, "1200|12800");
    assert_eq!(
        read_first(date(), "", &["03/04/2024|05/06/2024", "2024-03-04|2024-05-06"]).values,
        "2024-03-04|2024-05-06"
    );
    assert_eq!(read_first(date(), "", &["24.03.15|23.04.20", "2024-03-15|2023-04-20"]).values, "2024-03-15|2023-04-20");
    assert_eq!(read_first(number(), "", &["1.859|1.799|1.749", "1,859|1,799|1,749"]).values, "1.859|1.799|1.749");
    assert_eq!(read_first(number(), "", &["25.000|60.000|7.500", "25,000|60,000|7,500"]).values, "?|?|?");
    // A voter's own cells come first.
    let own = "03/04/2024|05/06/2024|25/12/2024|26/12/2024";
    let swapped = "2024-03-04|2024-05-06|2024-12-25|2024-12-26";
    assert!(read_first(date(), "", &[own, swapped]).values.starts_with("2024-04-03|2024-06-05"));
}

#[test]
fn a_typed_value_says_nothing_about_the_texts_beside_it() {
    assert_eq!(read_first(number(), "", &["1.234|=12.5|=3.75"]).values, "?|12.5|3.75");
}

#[test]
fn a_short_year_comes_last_unless_the_column_suggests_otherwise() {
    let column = read_first(date(), "", &["25/12/18|14/03/18"]);
    assert_eq!(column.values, "2018-12-25|2018-03-14");
    assert!(column.notes.contains("the year comes last") && column.notes.contains("1950 to 2049"), "{}", column.notes);
    assert_eq!(read_first(date(), "", &["24.03.15|24.04.02|24.03.28|24.05.11"]).values, "?|?|?|?");
    let year_first = Vec::from_iter((11..21).map(|day| format!("18/04/{day}"))).join("|");
    assert!(read_first(date(), "", &[&year_first]).values.starts_with("2018-04-11|"));
    assert!(read_first(date(), "", &["21 MAR 55"]).notes.starts_with("warning"));
}

#[test]
fn a_column_that_contradicts_the_locale_keeps_its_doubt() {
    assert_eq!(read_first(number(), "de-DE", &["1.859|12.5"]).values, "1859|12.5");
    let column = read_first(number(), "de-DE", &["1.859|12.5|3.99"]);
    assert_eq!(column.values, "?|12.5|3.99");
    assert!(column.notes.contains("contradict --locale"), "{}", column.notes);
}

#[test]
fn cells_of_another_style_have_their_own_format() {
    let german = "19.03.2024|20.03.2024|21.03.2024|22.03.2024|23.03.2024|24.03.2024|25.03.2024|26.03.2024";
    let mixed = format!("01.06.2024|11/03/2024|08/27/2024|08/28/2024|{german}");
    let column = read_first(date(), "", &[&mixed]);
    assert!(column.values.starts_with("2024-06-01|2024-11-03|"), "{}", column.values);
    assert!(column.notes.contains("the month first, such as `11/03/2024` as 2024-11-03, as 2 cells show"));
    assert!(column.notes.contains("the day first, such as `01.06.2024` as 2024-06-01, as 8 cells show"));
    let column = read_first(date(), "de-DE", &[&mixed]);
    assert!(column.values.starts_with("2024-06-01|?|"));
    assert!(column.notes.contains("contradict --locale"));

    assert!(read_first(number(), "", &["$2,500|2.500 €|3,50 €|4,50 €|5,50 €"]).values.starts_with("?|2500|"));
    assert_eq!(read_first(number(), "de-DE", &["$2,500|$1.50|2,50 €"]).values, "?|1.5|2.5");
}

#[test]
fn the_note_says_when_an_unknown_word_or_a_bound_decides() {
    assert!(
        read_first(number(), "", &["5 zorks"]).notes.contains("no scale or sign in 1 value, and read `5 zorks` as 5")
    );
    assert_eq!(read_first(number(), "", &["5 kg|Total: $5"]).notes, "");
    let bounded = read_first(serde_json::json!({"type": "number", "maximum": 100}), "", &["12,500"]);
    assert!(bounded.notes.contains("the only way that the schema allows, such as `12,500` as 12.5"));
}

#[test]
fn a_currency_without_coins_is_evidence_and_a_locale_is_a_choice() {
    let column = read_first(number(), "", &["Rp 25.000|Rp 12.345|13.500|JPY 151.325"]);
    assert_eq!(column.values, "25000|12345|13500|151325");
    assert!(column.notes.contains("no decimals in 3 values, and read `Rp 25.000` as 25000"), "{}", column.notes);
    assert_eq!(read_first(number(), "", &["¥7.125|¥1,200"]).values, "?|1200");
    let dollars = "|12.50|3.99|0.750".repeat(3);
    assert!(read_first(number(), "", &[&format!("Rp 25.000|JPY 151.325{dollars}")]).values.starts_with("25000|?|"));

    let column = read_first(number(), "en-US", &["JPY 151.325|JPY 149.875|JPY 151.320|JPY 1,200"]);
    assert_eq!(column.values, "151.325|149.875|151.32|1200");
    assert!(column.notes.contains("`JPY 151.325` as 151.325, as in en-US"), "{}", column.notes);
    let column = read_first(number(), "en-US", &["Rp 25.000|Rp 7.500"]);
    assert_eq!(column.values, "?|?", "{}", column.notes);
    assert!(column.notes.contains("contradict --locale"), "{}", column.notes);
}

#[test]
fn a_locale_that_writes_in_several_ways_leaves_the_format_to_the_cells() {
    let column = read_first(date(), "zu-ZA", &["10/11/12|2012-10-11"]);
    assert_eq!(column.values, "?|2012-10-11");
    assert!(column.notes.contains("your locale has both"), "{}", column.notes);
    assert_eq!(read_first(date(), "mt-MT", &["11/10/2012"]).values, "?");
    assert_eq!(read_first(date(), "en-CA", &["24/03/15|24-Mar-15"]).values, "?|-");
    assert!(read_first(date(), "en-CA", &["03/04/2024|12/25/2024|12/26/2024"]).values.starts_with("2024-03-04|"));
    assert_eq!(read_first(number(), "en-CA", &["1,234"]).values, "1234");
    assert_eq!(read_first(number(), "km-KH", &["1,234"]).values, "?");
}

#[test]
fn the_note_says_how_a_denial_or_a_possible_sign_was_read() {
    let notes = read_first(serde_json::json!({"type": "string"}), "", &["No data|null|Not detected|No data|Elm"]).notes;
    assert!(notes.contains("read 2 values as absent: `No data`\n"), "{notes}");
    assert!(notes.ends_with("not as absent: `Not detected`"), "{notes}");
    for text in ["▲120", "Credit: 12.50", "12,50 € S", "33.86° Selatan"] {
        assert!(read_first(number(), "", &[text]).notes.contains("sign in 1 value"), "{text}");
    }
}
