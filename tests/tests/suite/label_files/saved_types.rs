//! The sheets, formats and types that other programs give a table do not change its labels.

use super::{Folder, assert_says};
use quorum_data::dataset::workbook_as_csv;
use quorum_data::schema::ColumnType;
use quorum_data::table::{Cells, Table};
use rust_xlsxwriter::{Format, Workbook};
use serde_json::{Value, json};

const LABEL: &str = "label --data photos --schema schema.json";

fn prepare(photos: usize) -> Folder {
    let folder = Folder::new(&vec!["apple"; photos]);
    folder.write("schema.json", r#"{"properties": {"code": {"type": "string"}}}"#);
    folder
}

fn vote(folder: &Folder, voter: &str) -> Value {
    folder.run(&format!("{LABEL} --voter {voter} --to voted.jsonl")).unwrap();
    folder.lines("voted.jsonl").iter().map(|line| line["code"].clone()).collect()
}

/// Types into the written sheet, which is behind a summary and a backup, and exports the labels.
fn correct(folder: &Folder, typed: &str) -> Result<String, String> {
    folder.write("votes.csv", "image,code\n0.png,old\n");
    folder.run(&format!("{LABEL} --voter votes.csv --to out.xlsx")).unwrap();
    let text = workbook_as_csv(&folder.at("out.xlsx")).unwrap();
    let mut workbook = Workbook::new();
    workbook.add_worksheet().write_row(0, 0, ["image", "count"]).unwrap();
    for (name, code) in [("documents (2)", "old"), ("documents", typed)] {
        let sheet = workbook.add_worksheet().set_name(name).unwrap();
        let reader = csv::ReaderBuilder::new().has_headers(false).flexible(true).from_reader(text.as_bytes());
        for (row, record) in (0..).zip(reader.into_records()) {
            sheet.write_row(row, 0, &record.unwrap()).unwrap();
        }
        sheet.write_string(1, 3, code).unwrap();
    }
    workbook.save(folder.at("out.xlsx")).unwrap();
    folder.run("export out.xlsx --to out.jsonl")
}

#[test]
fn sheets_in_front_hide_no_correction() {
    let folder = prepare(1);
    assert_says(&correct(&folder, "mine").unwrap(), "not from `documents (2)`");
    assert_eq!(folder.column("code"), "mine");
}

#[test]
fn a_formula_in_a_text_cell_is_a_label_only_on_request() {
    assert_says(&correct(&prepare(1), "=E2").unwrap_err(), "is a formula");
    let folder = prepare(1);
    correct(&folder, "new: =E2").unwrap();
    assert_eq!(folder.column("code"), "=E2");
}

#[test]
fn a_text_is_read_as_its_format_shows_it() {
    let cells = [
        (12.0, r"\A\####"),
        (12.0, r#""INV-"General"#),
        (1.1, "0.00"),
        (1.125, "0.00"),
        (5_550_144.0, "###-####"),
        (1234.0, "#,##0"),
        (-4621.0, "yyyy-mm-dd"),
    ];
    let folder = prepare(cells.len());
    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet().write_row(0, 0, ["image", "code"]).unwrap();
    for (row, (number, code)) in (1..).zip(cells) {
        sheet.write_string(row, 0, format!("{}.png", row - 1)).unwrap();
        sheet.write_number_with_format(row, 1, number, &Format::new().set_num_format(code)).unwrap();
    }
    workbook.save(folder.at("votes.xlsx")).unwrap();
    assert_eq!(vote(&folder, "votes.xlsx"), json!(["A#12", "INV-12", "1.10", "1.125", "555-0144", "1234", null]));
}

#[test]
fn the_zero_that_a_library_stores_for_a_formula_is_no_value() {
    let folder = prepare(2);
    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet().write_row(0, 0, ["image", "code"]).unwrap();
    sheet.write_column(1, 0, ["0.png", "1.png"]).unwrap();
    sheet.write_formula(1, 1, "=1+1").unwrap();
    sheet.write_number(2, 1, 0).unwrap();
    workbook.save(folder.at("votes.xlsx")).unwrap();
    assert_eq!(vote(&folder, "votes.xlsx"), json!([null, "0"]));
}

#[test]
fn a_formula_is_no_label_without_a_schema_either() {
    let folder = Folder::new(&["apple"]);
    folder.write("votes.csv", "image,label\n0.png,apple\n");
    folder.run("label --data photos --question What? --voter votes.csv --to out.csv").unwrap();
    let written = std::fs::read_to_string(folder.at("out.csv")).unwrap();
    folder.write("out.csv", &written.replacen(",apple,", ",=E2,", 1));
    assert_says(&folder.run("export out.csv --to out.jsonl").unwrap_err(), "is a formula");
}

#[test]
fn an_identifier_in_a_float_votes_only_with_all_its_digits() {
    let images = ["0.png", "1.png", "2.png"].map(Value::from);
    let codes = [12.0, 104.0, 9.1e15].map(Value::from);
    let folder = prepare(3);
    let columns = [
        ("image", Cells::from_json(ColumnType::Text, images.iter())),
        ("code", Cells::from_json(ColumnType::Real, codes.iter())),
    ];
    let mut writer = Table::create(&folder.at("votes.parquet"), &columns).unwrap();
    writer.write(&columns).unwrap();
    writer.close().unwrap();
    assert_eq!(vote(&folder, "votes.parquet"), json!(["12", "104", null]));

    let folder = prepare(3);
    let lines = images.iter().zip(codes).map(|(image, code)| format!("{}\n", json!({"image": image, "code": code})));
    folder.write("votes.jsonl", &String::from_iter(lines));
    assert_eq!(vote(&folder, "votes.jsonl"), json!(["12", "104", null]));
}

#[test]
fn a_guessed_encoding_is_reported() {
    let folder = prepare(1);
    std::fs::write(folder.at("votes.csv"), b"image,code,note\n0.png,old,\xe9\n").unwrap();
    assert_says(&folder.run(&format!("{LABEL} --voter votes.csv --to out.csv")).unwrap(), "is not UTF-8");
    let written = folder.read("out.csv");
    let (before, after) = written.split_once("old").unwrap();
    let export = |typed: &[u8]| {
        std::fs::write(folder.at("out.csv"), [before.as_bytes(), typed, after.as_bytes()].concat()).unwrap();
        folder.run("export out.csv --to out.jsonl")
    };
    assert_says(&export(b"\xc8\xe2\xe0\xed \xcf\xe5\xf2\xf0\xee\xe2").unwrap(), "is not UTF-8");
    assert_says(&folder.read("out.jsonl"), "Иван Петров");
}

#[test]
fn the_columns_that_label_studio_adds_are_no_fields() {
    let folder = prepare(1);
    folder.write("schema.json", r#"{"properties": {"lead_time": {"type": "string"}}}"#);
    folder.write("flat.csv", "image,annotation_id,annotator,id,created_at,updated_at,lead_time\n0.png,1,1,1,,,3.5\n");
    assert_says(&folder.run(&format!("{LABEL} --voter flat.csv --to out.csv")).unwrap_err(), "as JSON instead");
}
