//! Whatever a person does in the sheet, the browser and the terminal, each amount that they type ends in the output, is
//! shown as a conflict, was undone, or was replaced by them while they saw it. No cell holds a value that nobody gave
//! it.

use super::Project;
use super::invoice::{Form, LABEL, LAMP, PAPER, Sheet, TOTAL, VOTERS, label, run_to_line};
use crate::review_page::Page;
use quorum_core::seed::Stream;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;

const CELLS: [&str; 5] = [TOTAL, PAPER, LAMP, "Office chair", "Pen"];
const STEPS: usize = 30;

#[derive(Debug)]
struct Typed {
    cell: &'static str,
    /// No other edit has this amount.
    amount: String,
}

struct Browser {
    page: Page,
    form: Form,
}

struct Desk {
    project: Project,
    random: Stream,
    draws: u64,
    sheet: Sheet,
    browser: Option<Browser>,
    /// The edits that must not be lost.
    standing: Vec<Typed>,
    /// What the voters or the person have given each cell, as `describe_cell` writes it.
    given: BTreeSet<String>,
    /// The sheet as it was first written.
    first_sheet: Sheet,
}

fn describe_cell(item: &str, column: &str, value: &str) -> String {
    format!("{item}, {column}: {}", value.parse::<f64>().unwrap())
}

fn list_cells(line: &Value) -> BTreeSet<String> {
    let mut cells = BTreeSet::from([describe_cell(TOTAL, "amount", &line[TOTAL].to_string())]);
    for item in line["items"].as_array().unwrap() {
        let name = item["name"].as_str().unwrap();
        cells.extend(["quantity", "amount"].map(|column| describe_cell(name, column, &item[column].to_string())));
    }
    cells
}

impl Desk {
    fn draw(&mut self, below: usize) -> usize {
        self.draws += 1;
        self.random.below(below as u64, self.draws) as usize
    }

    /// The new amount replaces those of its cell that are `shown`.
    fn type_amount(&mut self, shown: &str) -> (&'static str, String) {
        let cell = CELLS[self.draw(CELLS.len())];
        let amount = format!("{}.25", 7000 + self.draws);
        println!("  {cell}: {amount}");
        self.standing.retain(|typed| typed.cell != cell || !shown.contains(&typed.amount));
        self.standing.push(Typed { cell, amount: amount.clone() });
        self.given.extend([describe_cell(cell, "amount", &amount), describe_cell(cell, "quantity", "1")]);
        (cell, amount)
    }

    fn edit_sheet(&mut self) {
        let (cell, amount) = self.type_amount(&format!("{:?} {:?}", self.sheet.documents, self.sheet.items));
        self.sheet.edit(&self.project, cell, &amount);
    }

    /// Types the voters' amounts over the total and one item.
    fn type_back(&mut self) {
        let item = self.first_sheet.items[self.draws as usize % self.first_sheet.items.len()].clone();
        let shown = format!("{:?} {:?}", self.sheet.documents, self.sheet.items);
        let is_typed_over =
            |typed: &Typed| [TOTAL, &item["name"]].contains(&typed.cell) && shown.contains(&typed.amount);
        self.standing.retain(|typed| !is_typed_over(typed));
        self.given.insert(describe_cell(&item["name"], "quantity", "1"));
        self.sheet.documents[0].insert(TOTAL.into(), self.first_sheet.documents[0][TOTAL].clone());
        self.sheet.edit(&self.project, &item["name"], &item["amount"]);
    }

    /// Deletes a row of the sheet, and may add another item with the same amount.
    fn delete_row(&mut self, adds_similar: bool) {
        let index = self.draw(self.sheet.items.len());
        let amount = self.sheet.items[index]["amount"].clone();
        if adds_similar || self.sheet.items.len() == 1 {
            let name = format!("Spare {}", self.draws);
            self.given.extend([describe_cell(&name, "amount", &amount), describe_cell(&name, "quantity", "77")]);
            self.sheet.add(&name, "77", &amount);
        }
        self.sheet.items.remove(index);
        self.standing.retain(|typed| typed.amount != amount);
        self.sheet.save(&self.project);
    }

    fn take_browser(&mut self) -> Browser {
        self.browser.take().unwrap_or_else(|| {
            let page = Page::open(&self.project, "out.csv");
            Browser { form: Form::load(&page), page }
        })
    }

    fn reload(&mut self, page: Page) {
        self.browser = Some(Browser { form: Form::load(&page), page });
    }

    fn edit_form(&mut self) {
        let Browser { page, form } = self.take_browser();
        // Confirming a form chooses the values that are in its cells over their rivals.
        let conflicts = form.0["conflicts"].to_string();
        let is_chosen = |amount: &str| {
            let rows = form.0["fields"][4]["list"]["rows"].as_array().unwrap().iter();
            let mut cells = rows.filter(|row| row["is_kept"] == true).map(|row| &row["cells"][2]);
            cells.any(|cell| cell["label"] == amount) || form.0["fields"][5]["cell"]["label"] == amount
        };
        self.standing.retain(|typed| !conflicts.contains(&typed.amount) || is_chosen(&typed.amount));

        let (cell, amount) = self.type_amount(&form.0.to_string());
        let state = form.confirm(&page, &[(cell, &amount)]);
        assert!(state["refused"].is_null(), "{state}");
        self.reload(page);
    }

    fn undo(&mut self) {
        let page = self.take_browser().page;
        let read_journal =
            || fs::read_to_string(self.project.at("out.csv.run/review/labels.jsonl")).unwrap_or_default();
        page.state();
        let before = read_journal();
        page.post(json!({"action": "undo"}));
        let after = read_journal();
        let is_kept = |line: &str| before.contains(line);
        assert!(after.lines().all(is_kept) && before.lines().count() <= after.lines().count() + 2, "{before}\n{after}");
        self.standing.retain(|typed| !before.contains(&typed.amount) || after.contains(&typed.amount));
        self.reload(page);
    }

    fn step(&mut self) {
        let kind = self.draw(17);
        println!("step {kind}");
        match kind {
            0..=2 => self.edit_sheet(),
            3..=5 => self.edit_form(),
            6 | 7 => self.sheet = Sheet::open(&self.project),
            8 => {
                let page = self.take_browser().page;
                self.reload(page);
            }
            9 => self.undo(),
            10 => self.take_browser().page.interrupt(),
            11 => self.take_browser().page.finish(),
            12 => self.browser = None,
            13 => self.type_back(),
            14 | 15 => self.delete_row(kind == 15),
            _ => {
                self.browser = None;
                self.project.output_of(&format!("{LABEL} {VOTERS} --to out.csv --continue"));
            }
        }
    }

    fn check(&self, output: &str) {
        for typed in &self.standing {
            assert!(output.contains(&typed.amount), "{typed:?} is lost: {output}");
        }
    }
}

/// `QUORUM_SEQUENCES` sets the number of seeds.
#[test]
fn no_edit_is_lost() {
    for seed in 0..std::env::var("QUORUM_SEQUENCES").map_or(4, |seeds| seeds.parse().unwrap()) {
        println!("seed {seed}");
        let project = label("out.csv");
        let random = Stream::named("interleaved", &[seed]);
        let mut desk = Desk {
            sheet: Sheet::open(&project),
            first_sheet: Sheet::open(&project),
            given: list_cells(&run_to_line(&project, "export out.csv").0),
            project,
            random,
            draws: 0,
            browser: None,
            standing: Vec::new(),
        };
        for _ in 0..STEPS {
            desk.step();
            let (line, _) = run_to_line(&desk.project, "export out.csv");
            desk.check(&line.to_string());
            assert!(list_cells(&line).is_subset(&desk.given), "{line}");
        }
        desk.take_browser().page.finish();
        desk.check(&(desk.project.read("out.csv") + &desk.project.read("out.items.csv")));
    }
}
