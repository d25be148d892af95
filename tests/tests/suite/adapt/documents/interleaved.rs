//! Whatever a person does in the sheet, the browser and the terminal, each amount that they type ends in the output, is
//! shown as a conflict, was undone, or was replaced by them while they saw it.

use super::Project;
use super::invoice::{Form, LABEL, LAMP, PAPER, Sheet, TOTAL, VOTERS, label, run_to_line};
use crate::review_page::Page;
use quorum_core::seed::Stream;
use serde_json::json;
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
        (cell, amount)
    }

    fn edit_sheet(&mut self) {
        let (cell, amount) = self.type_amount(&format!("{:?} {:?}", self.sheet.documents, self.sheet.items));
        self.sheet.edit(&self.project, cell, &amount);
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
        assert!(before.starts_with(&after) && before.lines().count() <= after.lines().count() + 2, "{before}\n{after}");
        self.standing.retain(|typed| !before.contains(&typed.amount) || after.contains(&typed.amount));
        self.reload(page);
    }

    fn step(&mut self) {
        let kind = self.draw(14);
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
        let mut desk =
            Desk { sheet: Sheet::open(&project), project, random, draws: 0, browser: None, standing: Vec::new() };
        for _ in 0..STEPS {
            desk.step();
            desk.check(&run_to_line(&desk.project, "export out.csv").0.to_string());
        }
        desk.take_browser().page.finish();
        desk.check(&(desk.project.read("out.csv") + &desk.project.read("out.items.csv")));
    }
}
