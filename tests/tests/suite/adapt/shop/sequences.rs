//! Any sequence of decisions, undos, sheets, edits and reruns ends with each row's last decision.

use super::{COLOURS, LABEL, Project, number};
use crate::review_page::Page;
use quorum_core::seed::Stream;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const PHOTOS: usize = 8;
const STEPS: usize = 30;

struct Decision {
    photo: usize,
    /// Empty if no answer fits.
    answer: String,
    is_on_page: bool,
}

/// A folder, and what its labels should be.
struct World {
    project: Project,
    random: Stream,
    draws: u64,
    output: String,
    /// The photographs that the output's run has.
    labelled: BTreeSet<usize>,
    /// The decisions of earlier outputs, and those of this one, which can be undone.
    settled: Vec<Decision>,
    journal: Vec<Decision>,
    sheets: Vec<String>,
}

impl World {
    fn draw(&mut self, below: usize) -> usize {
        self.draws += 1;
        self.random.below(below as u64, self.draws) as usize
    }

    fn draw_from(&mut self, mut names: Vec<String>) -> Option<String> {
        (!names.is_empty()).then(|| names.swap_remove(self.draw(names.len())))
    }

    fn new_answer(&self) -> String {
        format!("kind{}", self.draws)
    }

    fn under_review(&self) -> Vec<String> {
        self.project.photos().into_iter().filter(|name| self.labelled.contains(&number(name))).collect()
    }

    fn last_decisions(&self) -> BTreeMap<usize, &String> {
        self.settled.iter().chain(&self.journal).map(|decision| (decision.photo, &decision.answer)).collect()
    }

    fn check(&self) {
        let last = self.last_decisions().into_iter().filter(|(photo, _)| self.labelled.contains(photo));
        assert_eq!(
            self.project.decided(&self.output),
            Vec::from_iter(last.map(|(photo, answer)| format!("{photo}={answer}")))
        );
    }

    fn decide(&mut self, page: &Page) {
        let name = self.draw_from(self.under_review()).unwrap();
        let answer = (self.draw(5) > 0).then(|| self.new_answer());
        page.pick(&name, answer.clone());
        self.journal.push(Decision { photo: number(&name), answer: answer.unwrap_or_default(), is_on_page: true });
    }

    fn undo(&mut self, page: &Page) {
        page.post(json!({"action": "undo"}));
        let shown = Vec::from_iter(self.under_review().iter().map(|name| number(name)));
        let mut typed = BTreeSet::new();
        let may_go = |decision: &Decision| {
            typed.extend((!decision.is_on_page).then_some(decision.photo));
            shown.contains(&decision.photo) && !typed.contains(&decision.photo)
        };
        if let Some(last) = self.journal.iter().rposition(may_go) {
            self.journal.remove(last);
        }
    }

    fn edit(&mut self) {
        let at = self.draw(self.labelled.len());
        let decision =
            Decision { photo: *self.labelled.iter().nth(at).unwrap(), answer: self.new_answer(), is_on_page: false };
        self.project.edit(&self.output, decision.photo, &decision.answer);
        self.journal.push(decision);
    }

    /// A review that is finished or killed.
    fn review(&mut self) {
        let page = Page::open(&self.project, &self.output);
        for _ in 0..self.draw(4) {
            match self.draw(5) {
                0 | 1 => self.undo(&page),
                2 => {
                    self.edit();
                    self.decide(&page);
                }
                _ => self.decide(&page),
            }
        }
        if self.draw(2) == 0 {
            page.finish();
            self.check();
        }
    }

    fn fill_sheet(&mut self) {
        if self.under_review().iter().all(|name| self.last_decisions().contains_key(&number(name))) {
            return;
        }
        let sheet = format!("sheet{}.csv", self.draws);
        self.project.output_of(&format!("review {} --csv {sheet} --rows 1", self.output));
        let answer = self.new_answer();
        self.project.resave(&sheet, |line| {
            line.insert("answer".into(), answer.clone());
            self.journal.push(Decision {
                photo: number(&line["file_name"]),
                answer: answer.clone(),
                is_on_page: false,
            });
        });
        self.read_sheet(&sheet);
        self.sheets.push(sheet);
    }

    fn read_sheet(&self, sheet: &str) {
        self.project.output_of(&format!("review {} --csv {sheet}", self.output));
        self.check();
    }

    fn change_folder(&mut self) {
        let photo = self.draw(PHOTOS + 2);
        match self.project.photos().into_iter().find(|name| number(name) == photo) {
            None => self.project.photograph("photos", photo),
            Some(name) if self.draw(2) == 0 && self.under_review().len() > 1 => {
                self.project.rename(&format!("photos/{name}"), "bin")
            }
            Some(name) => self.project.rename(&format!("photos/{name}"), &format!("photos/z{name}")),
        }
    }

    fn rerun(&mut self, to_new_output: bool) {
        self.project.vote(&COLOURS);
        if to_new_output {
            self.edit();
            let old = std::mem::replace(&mut self.output, format!("out{}.csv", self.draws));
            self.project.output_of(&format!("{LABEL} --known-labels {old} --to {}", self.output));
            std::fs::remove_dir_all(self.project.at(&format!("{old}.run"))).unwrap();
            self.settled.append(&mut self.journal);
            self.sheets.clear();
        } else {
            self.project.relabel(LABEL, &self.output);
        }
        self.labelled = self.project.photos().iter().map(|name| number(name)).collect();
        self.check();
    }

    fn step(&mut self) {
        match self.draw(13) {
            0..=2 => self.review(),
            3 => {
                self.edit();
                self.review();
            }
            4 => self.fill_sheet(),
            5 => {
                if let Some(sheet) = self.draw_from(self.sheets.clone()) {
                    self.read_sheet(&sheet);
                }
            }
            6..=9 => self.change_folder(),
            kind => self.rerun(kind == 10),
        }
    }
}

/// `QUORUM_SEQUENCES` sets the number of seeds.
#[test]
fn each_row_ends_with_its_last_decision() {
    for seed in 0..std::env::var("QUORUM_SEQUENCES").map_or(3, |seeds| seeds.parse().unwrap()) {
        println!("seed {seed}");
        let mut world = World {
            project: Project::shop(PHOTOS),
            random: Stream::named("sequence", &[seed]),
            draws: 0,
            output: "out.csv".into(),
            labelled: (0..PHOTOS).collect(),
            settled: Vec::new(),
            journal: Vec::new(),
            sheets: Vec::new(),
        };
        world.project.output_of(&format!("{LABEL} --to out.csv"));
        (0..STEPS).for_each(|_| world.step());
        std::fs::remove_dir_all(world.project.at("photos")).unwrap();
        (0..PHOTOS + 2).for_each(|photo| world.project.photograph("photos", photo));
        world.rerun(false);
    }
}
