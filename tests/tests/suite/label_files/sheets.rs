//! `quorum review --csv`.

use super::{Folder, LABEL, assert_says};
use std::fs;

const JOURNAL: &str = "out.jsonl.run/review/labels.jsonl";
const PSEUDO_LABEL: usize = 3;
const ANSWER: usize = 5;

impl Folder {
    /// Labelled with these answers, and with the new sheet `a.csv`.
    fn with_sheet(answers: &[&str]) -> Self {
        let folder = Self::new(answers);
        folder.label("--voter model.csv").unwrap();
        folder.review("a.csv").unwrap();
        folder
    }

    fn review(&self, sheet: &str) -> Result<String, String> {
        self.run(&format!("review out.jsonl --csv {sheet}"))
    }

    fn edit(&self, sheet: &str, change: impl Fn(&mut Vec<String>)) {
        let edit = |line: &str| {
            let mut cells = Vec::from_iter(line.split(',').map(String::from));
            change(&mut cells);
            cells.join(",") + "\n"
        };
        self.write(sheet, &String::from_iter(self.read(sheet).lines().map(edit)));
    }

    /// Fills a column with one text for each photograph.
    fn fill(&self, sheet: &str, column: usize, texts: &[&str]) {
        self.edit(sheet, |cells| {
            if let Ok(number) = cells.last().unwrap().trim_end_matches(".png").parse::<usize>() {
                cells[column] = texts[number].into();
            }
        });
    }

    fn answer(&self, sheet: &str, texts: &[&str]) -> Result<String, String> {
        self.fill(sheet, ANSWER, texts);
        self.review(sheet)
    }

    /// The last decision on each photograph that has one.
    fn decisions(&self) -> String {
        let lines = self.lines(JOURNAL);
        let last = std::collections::BTreeMap::from_iter(
            lines.iter().map(|line| (line["id"].as_str(), line["answer"].as_str().unwrap())),
        );
        Vec::from_iter(last.into_values()).join(" ")
    }
}

#[test]
fn ok_confirms_what_was_written_whatever_a_spreadsheet_made_of_it() {
    let folder = Folder::with_sheet(&["4-6", "007", "7"]);
    folder.fill("a.csv", PSEUDO_LABEL, &["6-Apr", "7", "7"]);
    let expected = folder.column("label");
    assert!(!folder.answer("a.csv", &["ok"; 3]).unwrap().contains("warning"));
    assert_eq!(folder.decisions(), expected);
}

#[test]
fn another_word_confirms_where_ok_is_an_answer() {
    let folder = Folder::with_sheet(&["ok", "dented", "dented"]);
    assert_says(&folder.review("b.csv").unwrap(), "write confirm,");
    assert_says(&folder.answer("b.csv", &["confirm", "confirm", "ok"]).unwrap(), "replaced the pseudo-label of 1 row");
    assert_eq!(folder.decisions(), "ok dented ok");

    folder.write("list.txt", "OK\ndented");
    folder.label("--voter model.csv --choices list.txt").unwrap();
    folder.review("c.csv").unwrap();
    assert_says(&folder.answer("c.csv", &["ok"; 3]).unwrap_err(), "Write `confirm`");
}

#[test]
fn a_remark_or_a_typo_saves_nothing() {
    let folder = Folder::with_sheet(&["lime"; 2]);
    for word in ["yes", "✓", "1", "okk", "lmie"] {
        assert_says(&folder.answer("a.csv", &["ok", word]).unwrap_err(), "did you mean");
        assert!(!folder.at(JOURNAL).exists());
    }
    folder.answer("a.csv", &["quince", "new: yes"]).unwrap();
    assert_eq!(folder.decisions(), "quince yes");
}

#[test]
fn no_sheet_undoes_a_later_decision_or_an_undo() {
    let folder = Folder::with_sheet(&["lime"; 2]);
    folder.review("b.csv").unwrap();
    folder.answer("b.csv", &["fig", ""]).unwrap();
    assert_says(
        &folder.answer("a.csv", &["ok", "0025"]).unwrap(),
        "another decision disagrees with the answer of 1 row",
    );
    assert_eq!(folder.decisions(), "fig 0025");

    let before = folder.read("a.csv");
    assert_says(&folder.answer("a.csv", &["plum", "25"]).unwrap(), "kept the earlier answer of 1 row");
    folder.write("copy.csv", &before);
    for sheet in ["b.csv", "copy.csv"] {
        assert_says(&folder.review(sheet).unwrap(), "read 0 new labels");
    }
    assert_eq!(folder.decisions(), "plum 0025");

    // As if every decision had been undone.
    folder.write(JOURNAL, "");
    assert_says(&folder.review("a.csv").unwrap(), "read 0 new labels");
}

#[test]
fn typing_over_the_pseudo_label_is_not_ignored() {
    let folder = Folder::with_sheet(&["lime", "pear"]);
    folder.fill("a.csv", PSEUDO_LABEL, &["pear", "quince"]);
    assert_says(&folder.answer("a.csv", &["ok", ""]).unwrap_err(), "unclear what is confirmed");
    assert_says(&folder.answer("a.csv", &["", ""]).unwrap(), "`pseudo_label` has changed in 1 row");
    assert_eq!(folder.decisions(), "pear");
}

#[test]
fn a_sheet_that_the_run_has_no_record_of_still_reads() {
    let folder = Folder::with_sheet(&["007", "4-6"]);
    fs::remove_file(folder.at("out.jsonl.run/review/sheets.jsonl")).unwrap();
    folder.fill("a.csv", PSEUDO_LABEL, &["7", "6-Apr"]);
    folder.fill("a.csv", ANSWER, &["ok"; 2]);
    folder.edit("a.csv", |cells| cells.truncate(7));
    assert_says(&folder.review("a.csv").unwrap_err(), "changed to `6-Apr`");
    folder.write("a.csv", &folder.read("a.csv").replace("6-Apr", "4-6"));
    folder.review("a.csv").unwrap();
    assert_eq!(folder.decisions(), "007 4-6");
}

#[test]
fn a_removed_photograph_costs_its_line_alone() {
    let folder = Folder::with_sheet(&["lime", "pear"]);
    for file in ["photos/0.png", "out.jsonl"] {
        fs::remove_file(folder.at(file)).unwrap();
    }
    folder.run(&format!("{LABEL} --voter model.csv --to out.jsonl")).unwrap();
    assert_says(&folder.answer("a.csv", &["fig", "ok"]).unwrap(), "left out 1 row");
    assert_eq!(folder.decisions(), "pear");
}

#[test]
fn a_plural_is_the_listed_answer_until_it_is_asked_for() {
    let folder = Folder::new(&["apple"; 2]);
    folder.label("--voter model.csv --choices fruit.txt").unwrap();
    folder.review("a.csv").unwrap();
    assert_says(&folder.answer("a.csv", &["pears", "ok"]).unwrap(), "`pears` as `pear`");
    assert_eq!(folder.decisions(), "pear apple");
    folder.answer("a.csv", &["new: pears", "ok"]).unwrap();
    assert_eq!(folder.decisions(), "pears apple");
}

fn label_field(field: &str, answers: &[&str]) -> Folder {
    let folder = Folder::new(answers);
    folder.write("schema.json", &format!(r#"{{"properties": {{"v": {field}}}}}"#));
    let lines = answers.iter().enumerate().map(|(number, answer)| format!("{number}.png,{answer}\n"));
    folder.write("model.csv", &format!("image,v\n{}", String::from_iter(lines)));
    folder.run("label photos --schema schema.json --voter model.csv --to out.jsonl").unwrap();
    folder
}

fn answer_field(folder: &Folder, text: &str) -> String {
    folder.review("a.csv").unwrap();
    folder.edit("a.csv", |cells| {
        // A field's question has several lines, so the columns are counted from the end.
        if let [.., answer, _, _, file_name] = cells.as_mut_slice()
            && file_name.as_str() == "0.png"
        {
            *answer = text.into();
        }
    });
    folder.review("a.csv").unwrap()
}

#[test]
fn an_apostrophe_stays_unless_it_guards_a_number_or_a_formula() {
    let folder = label_field(r#"{"type": "string", "description": "Which?"}"#, &["Den Bosch"]);
    for (typed, label) in [
        ("'s-Hertogenbosch", "'s-Hertogenbosch"),
        ("'007", "007"),
        ("'007A", "007A"),
        ("'67 Mustang", "'67 Mustang"),
        ("'90s", "'90s"),
        ("'=A1", "=A1"),
    ] {
        answer_field(&folder, typed);
        assert_eq!(folder.decisions(), label);
    }
}

#[test]
fn a_date_that_is_not_saved_is_reported() {
    let folder = label_field(r#"{"type": "string", "format": "date", "description": "When?"}"#, &["03/04/2024"]);
    assert_says(&answer_field(&folder, "ok"), "can be read in two ways");
    assert!(!folder.at(JOURNAL).exists());
    answer_field(&folder, "2024-03-04");
    assert!(!answer_field(&folder, "4 March 2024").contains("warning"));
    answer_field(&folder, "new: 3 April 2024");
    assert_eq!(folder.decisions(), "2024-04-03");
}

#[test]
fn a_form_overrules_an_edit_of_the_file_only_where_it_was_changed() {
    for (typed, label) in [("apple", "pear"), ("quince", "quince")] {
        let folder = label_field(r#"{"type": "string"}"#, &["apple"]);
        let page = folder.open_page("out.jsonl");
        let item = page.items().values().next().unwrap().as_str().unwrap();
        folder.write("out.jsonl", &folder.read("out.jsonl").replace("apple", "pear"));
        page.post(serde_json::json!({"action": "confirm", "item": item, "answers": {item: {"typed": typed}}}));
        page.finish();
        assert_eq!(folder.column("v"), label);
    }
}
