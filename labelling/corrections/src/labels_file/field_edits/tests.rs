//! A person who retypes a column of dates or numbers is told from a program that saves it.

use super::*;
use quorum_core::config::DataSection;
use quorum_data::schema::Schema;

/// Two dates whose day and month are swapped if the month comes first, and another correction.
const SWAPPED: &str = "2024-03-04>04/03/2024|2024-05-06>06/05/2024|2024-01-20>07/08/2024";

/// `pairs` has `written>cell` for each line. Returns the new label, `=` for no change, `~` for a warning, or `?` for a
/// refusal.
fn compare_dates(pairs: &str, locale: &str, has_types: bool) -> String {
    let schema = r#"{"properties": {"day": {"type": "string", "format": "date"}}}"#;
    compare_column(schema, pairs, locale, has_types)
}

fn compare_amounts(pairs: &str, locale: &str, has_types: bool) -> String {
    compare_column(r#"{"properties": {"price": {"type": "number"}}}"#, pairs, locale, has_types)
}

fn compare_column(schema: &str, pairs: &str, locale: &str, has_types: bool) -> String {
    let data = DataSection { schema: schema.into(), locale: locale.into(), ..DataSection::default() };
    let question = Schema::load(&(&data).into()).unwrap().questions.remove(0);
    let pairs = pairs.split('|').map(|pair| pair.split_once('>').unwrap());
    let cells = pairs.map(|(old, new)| ComparedCell { written: Some(old), text: new.into(), blank_label: None });
    let changes = find_changes(&question, &Vec::from_iter(cells), has_types);
    let shown = changes.iter().map(|change| match change {
        CellChange::Typed(label) => label.as_str(),
        CellChange::None => "=",
        CellChange::Rewritten => "~",
        CellChange::Unclear(_) => "?",
    });
    Vec::from_iter(shown).join(" ")
}

#[test]
fn a_date_that_keeps_its_value_shows_only_its_own_notation() {
    for kept in ["2024-05-05>05/05/2024", "2024-03-15>March 15, 2024", "2024-03-15>15.03.2024"] {
        let pairs = format!("{SWAPPED}|{kept}");
        assert_eq!(compare_dates(&pairs, "en-US", true), "~ ~ ? =", "{kept}");
        assert_eq!(compare_dates(&pairs, "en-US", false), "~ ~ ? =", "{kept}");
    }
}

#[test]
fn many_swapped_days_do_not_outvote_a_plain_date() {
    let pairs = format!("2024-01-02>02/01/2024|2024-09-10>10/09/2024|{SWAPPED}|2024-03-15>03/15/2024");
    assert_eq!(compare_dates(&pairs, "en-US", false), "2024-02-01 2024-10-09 2024-04-03 2024-06-05 2024-07-08 =");
    assert_eq!(compare_dates(&pairs, "", false), "? ? ? ? ? =");
    assert_eq!(compare_dates(SWAPPED, "", false), "~ ~ ?");
}

#[test]
fn a_program_need_not_have_the_locale_of_the_images() {
    let pairs = format!("{SWAPPED}|2024-03-15>15/03/2024");
    assert_eq!(compare_dates(&pairs, "en-US", false), "= = 2024-08-07 =");
}

#[test]
fn one_odd_date_among_intact_ones_does_not_overrule_the_locale() {
    let pairs = format!("{SWAPPED}|2024-03-15>15/03/2024|2024-09-09>2024-09-09");
    assert_eq!(compare_dates(&pairs, "en-US", false), "? ? ? = =");
}

#[test]
fn a_column_that_a_script_has_formatted_gives_no_correction() {
    assert_eq!(compare_dates("2024-02-01>01.02.2024|2024-03-01>01.03.2024", "en-US", true), "~ ~");
}

#[test]
fn a_date_with_another_separator_does_not_take_the_programs_order() {
    let pairs = "2024-03-15>3/15/2024|2024-03-16>3/16/2024|2024-01-20>07.08.2024";
    assert_eq!(compare_dates(pairs, "de-DE", false), "= = 2024-08-07");
    assert_eq!(compare_dates(&format!("{pairs}|2024-03-03>03.03.2024"), "de-DE", false), "= = 2024-08-07 =");
    assert_eq!(compare_dates(&format!("{pairs}|2024-03-04>04.03.2024"), "de-DE", false), "= = 2024-08-07 ~");
    // A text that is no label is refused later.
    assert_eq!(compare_dates(pairs, "", false), "= = 07.08.2024");
}

#[test]
fn a_correction_does_not_move_a_date_to_another_century() {
    let pairs = "1942-03-25>3/25/42|1938-04-26>4/26/38|1945-03-14>3/19/45|1946-03-14>3/4/48|1985-03-14>3/19/85";
    assert_eq!(compare_dates(pairs, "en-US", false), "= = ? ? 1985-03-19");
    assert_eq!(compare_dates("1942-03-25>3/25/42|null>4/26/38", "en-US", false), "= ?");
    assert_eq!(compare_dates("1924-03-14>3/19/2024", "en-US", false), "2024-03-19");
}

#[test]
fn a_cell_that_no_program_would_change_shows_nothing_by_being_intact() {
    let pairs = "1895-06-17>1895-06-17|1924-03-04>3/4/1924|1931-05-01>5/1/1931";
    assert_eq!(compare_dates(pairs, "en-GB", false), "= ~ ~");
    assert_eq!(compare_amounts("12.5>12.500|25>25.000|1.8590>1.859", "id-ID", false), "~ ~ =");
}

#[test]
fn a_small_number_has_the_notation_of_the_large_ones() {
    let pairs = "1234.5>1.234,500|2345.5>2.345,500|7.5>1,625";
    assert_eq!(compare_amounts(pairs, "en-US", false), "= = 1.6250");
}

#[test]
fn a_cast_to_32_bits_changes_every_long_number() {
    let schema = r#"{"properties": {"count": {"type": "integer"}}}"#;
    assert_eq!(compare_column(schema, "123456789>123456790|16777217>16777216|5>5", "", true), "~ ~ =");
    assert_eq!(compare_column(schema, "123456789>123456790|16777217>16777217", "", true), "123456790 =");
}

#[test]
fn the_noise_of_32_bits_is_no_correction_in_any_file() {
    let pairs = "19.99>19.9899997711|250000.01>250000.02|250000.01>250000.015625|19.99>19.98|2.5>2.50";
    for has_types in [true, false] {
        assert_eq!(compare_amounts(pairs, "", has_types), "~ ~ ~ 19.98 =");
    }
}

#[test]
fn a_percentage_among_fractions_is_refused() {
    let schema = r#"{"properties": {"rate": {"type": "number"}}}"#;
    assert_eq!(compare_column(schema, "0.07>19%|0.19>0.19", "", true), "? =");
    assert_eq!(compare_column(schema, "0.5>19%|7>7", "", true), "19 =");
}

#[test]
fn a_swapped_day_or_another_century_is_a_correction_in_a_saved_file() {
    let pairs = "2024-03-04>4/3/2024|2024-05-06>5/6/2024|2024-12-25>12/25/2024|2050-03-24>3/24/1950|2051-03-24>3/24/51";
    assert_eq!(compare_dates(pairs, "", false), "2024-04-03 = = 1950-03-24 =");
}

#[test]
fn corrections_of_one_kind_are_no_programs_work_if_other_cells_are_intact() {
    let days = "2024-03-04>03.04.2024|2024-05-06>05.06.2024|2024-01-20>2024-01-20";
    assert_eq!(compare_dates(days, "de-DE", false), "2024-04-03 2024-06-05 =");
    assert_eq!(compare_amounts("25>25.000|12.5>12.500|8>8.0", "de-DE", false), "25000 12500 =");
}

#[test]
fn a_typed_amount_is_told_from_what_a_program_makes_of_every_amount() {
    // A label with three decimals ends with a zero, so that it has only one meaning.
    for (pairs, expected) in [
        ("1.5090>1.625|1.5190>1.519|1.5290>1.529", "1.6250 = ="),
        // A text that is no label is refused later.
        ("1.5090>1.625|1.5190>1,625|1.5290>1.529", "1.6250 1,625 ="),
        ("1.5090>1,509|1.5190>1,519|1.5290>1,529", "~ ~ ~"),
        ("1.5090>1509|1.5190>1519|1.5290>1529", "~ ~ ~"),
        ("12345678.91>12345678.90|123456789.91>123456789.9|987654321.25>987654321.25", "12345678.9 123456789.9 ="),
        ("1625>1.625|1859>1.859|1.5>2.375|1234>1234.0", "1.6250 1.8590 2.3750 ="),
    ] {
        assert_eq!(compare_amounts(pairs, "", false), expected, "{pairs}");
    }
}
