//! Folders of images with one question, lists of accepted answers, and rows that are skipped.

use parquet::data_type::ByteArrayType;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use quorum_core::answer::Label;
use quorum_data::template::Template;
use quorum_data::{Columns, Dataset, OpenOptions};
use std::path::Path;
use tempfile::TempDir;

pub const PNG: &[u8] = include_bytes!("../../../tests/fixtures/data_images/rgb.png");

pub fn folder(files: &[(&str, &[u8])]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
    dir
}

pub fn open_with_question(path: &Path, question: &str) -> Dataset {
    Dataset::open(path, &OpenOptions { template: Template::literal(question), ..OpenOptions::default() }).unwrap()
}

pub fn answers(data: &Dataset) -> Vec<Option<String>> {
    data.records().iter().map(|r| r.answer.clone()).collect()
}

fn melons() -> Option<String> {
    Label::join(&["melon".into(), "honeydew".into()])
}

#[test]
fn a_folder_is_its_images_whatever_else_is_in_it() {
    let dir = folder(&[
        ("A.PNG", PNG),
        ("may/b.png", PNG),
        ("may/b.png.json", b"{\n\"title\": \"b.png\",\n\"views\": 3\n}"),
        ("._A.PNG", b"resource fork"),
        (".thumbnails/c.png", PNG),
        ("Thumbs.db", b""),
        ("prices.csv", b"fruit,price\nplum,3\n"),
        ("d.AVIF", b""),
        ("1/2/3/4/5/e.png", PNG),
    ]);
    let question = "Is {question} in {{this}} {set?";
    let data = open_with_question(dir.path(), question);
    let ids: Vec<_> = data.records().iter().map(|r| r.id.as_deref().unwrap()).collect();
    assert_eq!((ids, data.skipped_count()), (vec!["A.PNG", "may/b.png"], 0));
    assert_eq!(data.records()[1].question, format!("<image>{question}"));
    let notes = data.account().join("\n");
    assert!(["2 data files", "d.AVIF", "4/5"].iter().all(|part| notes.contains(part)), "{notes}");
}

#[test]
fn a_folder_may_be_given_by_a_relative_path() {
    let dir = tempfile::tempdir_in(".").unwrap();
    std::fs::write(dir.path().join("a.png"), PNG).unwrap();
    let data = open_with_question(Path::new(dir.path().file_name().unwrap()), "What?");
    assert_eq!(data.records()[0].images[0].path.as_deref(), Some("a.png"));
}

#[test]
fn a_folder_without_a_question_names_the_flag() {
    let error = Dataset::open(folder(&[("a.png", PNG)]).path(), &OpenOptions::default()).unwrap_err().to_string();
    assert!(error.contains("--question"), "{error}");
}

#[test]
fn a_labelled_file_gets_the_question_and_a_note_if_it_has_its_own() {
    for (table, notes) in [("image,answer\na.png,plum", 0), ("image,question,answer\na.png,Why?,plum", 1)] {
        let data = open_with_question(
            folder(&[("a.png", PNG), ("b.png", PNG), ("labels.csv", table.as_bytes())]).path(),
            "What?",
        );
        assert_eq!((data.records()[0].question.as_str(), answers(&data)), ("<image>What?", vec![Some("plum".into())]));
        assert_eq!(data.notes().iter().filter(|note| note.contains("column `question`")).count(), notes);
    }
}

#[test]
fn json_labels_may_be_lists() {
    let rows = br#"{"question": "a", "answer": ["melon", null, " ", "honeydew"]}
        {"question": "b", "answer": ["plum"]}"#;
    let dir = folder(&[("rows.jsonl", rows), ("labels.jsonl", br#"{"row": 1, "answer": ["melon", "honeydew"]}"#)]);
    let path = dir.path().join("rows.jsonl");
    let mut data = Dataset::open(&path, &OpenOptions::default()).unwrap();
    assert_eq!(answers(&data), [melons(), Some("plum".into())]);
    data.attach_labels(&dir.path().join("labels.jsonl")).unwrap();
    assert_eq!(answers(&data), [melons(), melons()]);
}

#[test]
fn parquet_labels_may_be_lists() {
    let schema =
        "message m { optional group answer (LIST) { repeated group list { optional binary element (UTF8); } } }";
    let file = tempfile::NamedTempFile::with_suffix(".parquet").unwrap();
    let schema = parse_message_type(schema).unwrap().into();
    let mut writer = SerializedFileWriter::new(file.as_file(), schema, std::sync::Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    let values = ["melon", "honeydew", "plum"].map(Into::into);
    column.typed::<ByteArrayType>().write_batch(&values, Some(&[3, 3, 3, 0]), Some(&[0, 1, 0, 0])).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    writer.close().unwrap();
    let columns = Columns { image: "none".into(), ..Columns::default() };
    let data =
        Dataset::open(file.path(), &OpenOptions { template: "What?".into(), ..OpenOptions::from(&columns) }).unwrap();
    assert_eq!(answers(&data), [melons(), Some("plum".into()), None]);
}

#[test]
fn skipped_rows_keep_their_names() {
    let table = b"id,image\nlong,a.png\nmissing,b.png\nbroken,c.png\n";
    let mut data =
        open_with_question(folder(&[("a.png", PNG), ("c.png", b"no image"), ("rows.csv", table)]).path(), "What?");
    data.skip_where(|_| Some("too long".into()));
    let rows: Vec<_> = data.skipped().iter().map(|s| (s.row, s.id.as_deref().unwrap(), &*s.images[0])).collect();
    assert_eq!(rows, [(0, "long", "a.png"), (1, "missing", "b.png"), (2, "broken", "c.png")]);
    assert!(data.skipped().iter().all(|s| s.question.as_ref().unwrap().ends_with("What?") && !s.reason.is_empty()));
}
