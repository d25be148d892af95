//! The manual's invoice, with its form and its spreadsheet as a person uses them.

use super::Project;
use crate::review_page::Page;
use quorum_tests::repository;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;

pub const LABEL: &str = "label invoices --schema invoice.json";
pub const VOTERS: &str = "--voter a.jsonl --voter b.jsonl --voter c.jsonl";
/// The amounts of the items are named by their items, and the total by this.
pub const TOTAL: &str = "total";
pub const PAPER: &str = "Copy paper A4, 500 sheets";
pub const LAMP: &str = "Desk lamp";

pub fn project() -> Project {
    let project = Project::new();
    fs::create_dir(project.at("invoices")).unwrap();
    for name in ["invoices/0142.pdf", "invoice.json", "a.jsonl", "b.jsonl", "c.jsonl"] {
        fs::copy(repository().join("docs/invoice").join(name), project.at(name)).unwrap();
    }
    project
}

pub fn label(to: &str) -> Project {
    let project = project();
    project.output_of(&format!("{LABEL} {VOTERS} --to {to}"));
    project
}

/// The line that a command writes, and what it says.
pub fn run_to_line(project: &Project, command: &str) -> (Value, String) {
    _ = fs::remove_file(project.at("line.jsonl"));
    _ = fs::remove_dir_all(project.at("line.jsonl.run"));
    let said = project.output_of(&format!("{command} --to line.jsonl"));
    (project.lines("line.jsonl").remove(0), said)
}

pub fn list_amounts(line: &Value) -> Vec<f64> {
    line["items"].as_array().unwrap().iter().map(|item| item["amount"].as_f64().unwrap()).collect()
}

pub fn open_form(project: &Project, file: &str) -> (Page, Value) {
    let page = Page::start(&mut project.command(&format!("review {file}")));
    let form = page.post(json!({"action": "state", "as_form": true}))["document"].take();
    (page, form)
}

/// The invoice's form, as a tab shows it.
pub struct Form(pub Value);

impl Form {
    pub fn load(page: &Page) -> Self {
        let item = page.items().values().next().unwrap();
        Self(page.post(json!({"action": "document", "item": item, "as_form": true})))
    }

    /// Types these amounts, adding any item that the list lacks, and confirms the document. Returns the new state.
    pub fn confirm(&self, page: &Page, amounts: &[(&str, &str)]) -> Value {
        let fields = &self.0["fields"];
        let keep = |cell: &Value| json!({"label": cell["label"]});
        let mut total = keep(&fields[5]["cell"]);
        let mut rows: Vec<Vec<Value>> = Vec::new();
        let mut ids = Vec::new();
        for row in fields[4]["list"]["rows"].as_array().unwrap().iter().filter(|row| row["is_kept"] == true) {
            ids.push(row["id"].clone());
            rows.push(row["cells"].as_array().unwrap().iter().map(keep).collect());
        }
        for &(name, amount) in amounts {
            match rows.iter_mut().find(|row| row[0]["label"] == name) {
                _ if name == TOTAL => total = json!({"typed": amount}),
                Some(row) => row[2] = json!({"typed": amount}),
                None => rows.push([name, "1", amount].map(|text| json!({"typed": text})).into()),
            }
        }
        ids.resize(rows.len(), "".into());
        let list = fields[4]["item"].as_str().unwrap();
        let answers = json!({list: rows, fields[5]["item"].as_str().unwrap(): total});
        page.post(json!({
            "action": "confirm", "item": self.0["item"], "seen": self.0["seen"], "answers": answers, "picked": true,
            "as_form": true, "row_ids": {list: ids},
        }))
    }
}

type Line = BTreeMap<String, String>;

/// `out.csv` and its items in a spreadsheet, which does not notice when the files change.
pub struct Sheet {
    pub documents: Vec<Line>,
    pub items: Vec<Line>,
}

impl Sheet {
    pub fn open(project: &Project) -> Self {
        let read = |file| csv::Reader::from_path(project.at(file)).unwrap().deserialize().map(Result::unwrap).collect();
        Self { documents: read("out.csv"), items: read("out.items.csv") }
    }

    /// Types an amount, adding its item if the list lacks it, and saves.
    pub fn edit(&mut self, project: &Project, name: &str, amount: &str) {
        match self.items.iter_mut().find(|item| item["name"] == name) {
            _ if name == TOTAL => drop(self.documents[0].insert(TOTAL.into(), amount.into())),
            Some(item) => drop(item.insert("amount".into(), amount.into())),
            None => self.add(name, "1", amount),
        }
        self.save(project);
    }

    pub fn add(&mut self, name: &str, quantity: &str, amount: &str) {
        let mut item: Line = self.items[0].keys().map(|key| (key.clone(), String::new())).collect();
        let cells = [("image", "0142.pdf"), ("name", name), ("quantity", quantity), ("amount", amount)];
        item.extend(cells.map(|(key, text)| (key.to_owned(), text.to_owned())));
        self.items.push(item);
    }

    pub fn save(&self, project: &Project) {
        for (file, lines) in [("out.csv", &self.documents), ("out.items.csv", &self.items)] {
            let mut writer = csv::Writer::from_path(project.at(file)).unwrap();
            writer.write_record(lines[0].keys()).unwrap();
            lines.iter().for_each(|line| writer.write_record(line.values()).unwrap());
        }
    }

    pub fn list_amounts(&self) -> Vec<f64> {
        self.items.iter().map(|item| item["amount"].parse().unwrap()).collect()
    }
}
