//! The requests that the review page sends, and the state that it gets back.

use super::conflicts::Intent;
use super::form::{Form, FormAnswer};
use super::grid::{AnswerGroupKey, TILES_PER_PAGE};
use super::state::ReviewState;
use crate::forms::page::Session;
use anyhow::ensure;
use quorum_data::Record;
use quorum_data::schema::ABSENT;
use quorum_votes::known::{KnownLabel, Origin};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;

#[derive(Deserialize)]
pub(super) struct ReviewRequest {
    #[serde(flatten)]
    action: ReviewAction,
    /// With a schema, the state then has the next `document` in place of the next `row`.
    #[serde(default)]
    as_form: bool,
    /// The number of decisions in the state that the page shows.
    decisions: Option<usize>,
    /// The `seen` of the row, the document or the grid that the action is about.
    seen: Option<u64>,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum ReviewAction {
    /// Gives one row an answer.
    Label {
        item: String,
        /// `None` says that no answer fits.
        answer: Option<String>,
        /// The person picked the row from the grid.
        #[serde(default)]
        picked: bool,
        /// The person was asked about a new answer, and means it.
        #[serde(default)]
        confirmed: bool,
    },
    /// Gives several rows of the grid the same answer.
    LabelMany {
        items: Vec<String>,
        answer: Option<String>,
    },
    Skip {
        item: String,
    },
    /// Gives a document's fields their answers, by their items, and skips the others.
    Confirm {
        item: String,
        answers: HashMap<String, FormAnswer>,
        /// For each list: the id of each row, which is blank for a new row and null for one from another list.
        #[serde(default)]
        row_ids: HashMap<String, Vec<Option<String>>>,
        #[serde(default)]
        picked: bool,
    },
    Undo,
    Finish,
    /// Asks for a row to show. This action and those below change nothing.
    Row {
        item: String,
    },
    State,
    /// Asks for the form of the document that has this cell.
    Document {
        item: String,
    },
    /// Asks for one of a row's images.
    Page {
        item: String,
        index: usize,
    },
    /// Asks where a value is printed.
    Locate {
        item: String,
        column: usize,
        text: String,
    },
    /// Asks whether a new answer may be a typo.
    Check {
        item: String,
        answer: String,
    },
    /// Asks for the answers that the type-ahead offers on a row.
    Answers {
        item: String,
    },
    /// Asks for the rows whose names hold a text.
    Find {
        text: String,
    },
    /// Asks for a page of the rows that have one answer.
    Grid {
        group: Option<AnswerGroupKey>,
        page: usize,
    },
}

impl Session for ReviewState {
    type Action = ReviewRequest;
    const COMMAND: &str = "review";
    const DECISION: &str = "decision";
    const API: &str = "/api/review";
    const FILES: &[(&str, &str)] = &[
        ("/", include_str!("../../../../web/review/index.html")),
        ("/review.js", include_str!("../../../../web/review/review.js")),
        ("/form.js", include_str!("../../../../web/review/form.js")),
        ("/cell.js", include_str!("../../../../web/review/cell.js")),
        ("/list.js", include_str!("../../../../web/review/list.js")),
        ("/pages.js", include_str!("../../../../web/review/pages.js")),
        ("/form.css", include_str!("../../../../web/review/form.css")),
        ("/grid.js", include_str!("../../../../web/review/grid.js")),
        ("/zoom.js", include_str!("../../../../web/review/zoom.js")),
        ("/review.css", include_str!("../../../../web/review/review.css")),
    ];

    fn name_saved_unit(&self) -> &'static str {
        if self.inputs.train().schema().is_some() { "document that you confirm" } else { Self::DECISION }
    }

    fn is_over(&self) -> bool {
        self.is_finished
    }

    fn act(&mut self, request: Option<ReviewRequest>) -> anyhow::Result<Value> {
        match request {
            Some(request) if !self.is_finished => {
                let seen = request.seen.unwrap_or_else(|| self.find_time_of(request.decisions));
                if matches!(request.action, ReviewAction::Undo) {
                    let is_current = request.decisions.is_none_or(|count| count == self.decisions.len());
                    let refusal = "the labels have changed in another tab or in their file; reload the page";
                    ensure!(is_current && seen >= self.find_newest_time(), refusal);
                    // The step that the page names is undone, and not an edit that has been saved since.
                    self.undo()?;
                }
                self.reload_if_edited()?;
                self.apply(request.action, seen, request.as_form && self.inputs.train().schema().is_some())
            }
            _ => {
                self.reload_if_edited()?;
                Ok(self.describe_state(false))
            }
        }
    }
}

impl ReviewState {
    /// For a request without `seen`: the time of the last of so many decisions, or else of the newest label.
    fn find_time_of(&self, decisions: Option<usize>) -> u64 {
        let first_unseen = decisions.and_then(|count| self.decisions.get(count)?.decided);
        first_unseen.map_or_else(|| self.find_newest_time(), |time| time.saturating_sub(1))
    }

    /// Answers a query, or makes a change and returns the new state.
    fn apply(&mut self, action: ReviewAction, seen: u64, as_form: bool) -> anyhow::Result<Value> {
        match action {
            ReviewAction::Check { item, answer } => return Ok(self.check_answer(self.require_record(&item)?, &answer)),
            ReviewAction::Row { item } => return Ok(self.describe_row(self.require_record(&item)?)),
            ReviewAction::Answers { item } => return Ok(json!(self.list_completions(self.require_record(&item)?))),
            ReviewAction::Grid { group, page } => return Ok(self.describe_grid(group, page)),
            ReviewAction::Find { text } => return Ok(self.find_by_name(&text)),
            ReviewAction::Document { item } => return Ok(self.describe_document(self.require_record(&item)?)),
            ReviewAction::Page { item, index } => return Ok(Self::describe_page(self.require_record(&item)?, index)),
            ReviewAction::Locate { item, column, text } => {
                return Ok(self.locate(self.require_record(&item)?, column, &text));
            }
            ReviewAction::State | ReviewAction::Undo => {}

            ReviewAction::Confirm { item, answers, row_ids, picked } => {
                if let Some(refusal) = self.confirm_document(&item, &Form { answers, row_ids }, picked, seen)? {
                    return Ok(json!({"refused": refusal}));
                }
            }
            ReviewAction::Label { item, answer, picked, confirmed } => {
                let decision = self.rewind(seen, |shown| shown.read_label(&item, answer, picked, confirmed))?;
                self.save_decisions(self.merge_with_unseen(Vec::from_iter(decision), seen, Intent::Row))?;
            }
            ReviewAction::LabelMany { items, answer } => self.label_many(&items, answer, seen)?,
            ReviewAction::Skip { item } => self.skip(&item)?,
            ReviewAction::Finish => self.finish()?,
        }
        Ok(self.describe_state(as_form))
    }

    fn describe_state(&self, as_form: bool) -> Value {
        let estimate = self.review.estimate();
        let due = self.find_due(as_form).filter(|_| !self.is_finished).map(|(record, _)| record);
        json!({
            "decisions": self.decisions.len(),
            "seen": self.find_newest_time(),
            "conflicts": self.review.list_conflicts().count(),
            "progress": self.describe_progress(),
            "estimate": estimate,
            "accuracy": estimate.map(|estimate| estimate.accuracy()),
            "latest": self.describe_latest(),
            "checked": self.describe_checked(),
            "last": self.describe_last(),
            "changed": self.describe_latest_changes(),
            "skipped": self.list_skipped(),
            "spot_checks": self.describe_spot_checks(),
            "advice": self.advise(estimate, if as_form { "document" } else { self.noun() }),
            "random": self.random_share,
            "row": due.filter(|_| !as_form).map(|record| self.describe_row(record)),
            "is_form": as_form,
            "document": due.filter(|_| as_form).map(|record| self.describe_document(record)),
            "next_step": self.is_finished.then(|| self.on_disk.describe_next_step()),
            "warnings": self.on_disk.warnings,
            "written": self.on_disk.written_file(),
        })
    }

    /// How the row with this `item` was chosen, if it is the one that is due.
    fn find_due_origin(&self, item: &str) -> Option<Origin> {
        self.find_due(false).filter(|(record, _)| record.content() == item).map(|(_, origin)| origin)
    }

    /// `None` if the request is only repeated. An answer to a row that is no longer due still counts.
    fn read_label(
        &self,
        item: &str,
        answer: Option<String>,
        picked: bool,
        confirmed: bool,
    ) -> anyhow::Result<Option<KnownLabel>> {
        let record = self.require_record(item)?;
        let origin = self.find_due_origin(item).filter(|_| !picked);
        let decision = self.make_decision(record, answer, origin.unwrap_or(Origin::Picked), confirmed)?;
        let is_decided = self.review.guess(record.row).is_some_and(|guess| guess.by_person);
        let is_repeated = !picked && origin.is_none() && is_decided && decision.answer == decision.shown;
        Ok((!is_repeated).then_some(decision))
    }

    /// Saves all of these decisions or none.
    fn label_many(&mut self, items: &[String], answer: Option<String>, seen: u64) -> anyhow::Result<()> {
        ensure!((1..=TILES_PER_PAGE).contains(&items.len()), "select 1 to {TILES_PER_PAGE} images");
        let decisions = self.rewind(seen, |shown| {
            let decide =
                |item: &String| shown.make_decision(shown.require_record(item)?, answer.clone(), Origin::Picked, false);
            items.iter().map(decide).collect::<anyhow::Result<_>>()
        })?;
        self.save_batch(self.merge_with_unseen(decisions, seen, Intent::Grid))
    }

    fn skip(&mut self, item: &str) -> anyhow::Result<()> {
        let Some(origin) = self.find_due_origin(item) else { return Ok(()) };
        let decision = KnownLabel { skipped: true, ..KnownLabel::new(self.require_record(item)?, None, origin) };
        if self.review.find_conflict(decision.row).is_some() {
            self.postponed.insert(decision.row);
            return Ok(());
        }
        self.save_decisions(vec![decision])
    }

    fn make_decision(
        &self,
        record: &Record,
        text: Option<String>,
        origin: Origin,
        confirmed: bool,
    ) -> anyhow::Result<KnownLabel> {
        let answer = match text {
            Some(text) => self.read_answer(record, &text, confirmed)?,
            // A field that no answer fits is absent from the image.
            None if record.field.is_some() => self.read_answer(record, ABSENT, confirmed)?,
            None => None,
        };
        Ok(KnownLabel { shown: self.current_answer(record), ..KnownLabel::new(record, answer, origin) })
    }
}
