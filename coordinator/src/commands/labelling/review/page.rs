//! The requests that the review page sends, and the state that it gets back.

use super::form::FormAnswer;
use super::grid::{AnswerGroupKey, TILES_PER_PAGE};
use super::state::ReviewState;
use crate::forms::page::Session;
use anyhow::ensure;
use quorum_data::Record;
use quorum_data::schema::ABSENT;
use quorum_labels::known::{KnownLabel, Origin};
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
                if let Some(seen) = request.decisions {
                    self.refuse_if_stale(&request.action, seen)?;
                }
                self.apply(request.action, request.as_form && self.inputs.train().schema().is_some())
            }
            _ => Ok(self.describe_state(false)),
        }
    }
}

impl ReviewState {
    /// Refuses an action that would replace a decision beyond the first `seen`. Rows of the queue have their own check.
    fn refuse_if_stale(&mut self, action: &ReviewAction, seen: usize) -> anyhow::Result<()> {
        // A form takes the file's edits over by itself.
        if matches!(action, ReviewAction::LabelMany { .. }) {
            self.reload_if_edited()?;
        }
        let mut unseen = self.decisions.iter().skip(seen).filter(|decision| !decision.skipped);
        let is_stale = match action {
            ReviewAction::Undo => seen != self.decisions.len(),
            ReviewAction::LabelMany { items, .. } => unseen.any(|decision| items.contains(&decision.item)),
            ReviewAction::Label { item, picked: true, .. } => unseen.any(|decision| decision.item == *item),
            ReviewAction::Confirm { answers, picked: true, .. } => {
                unseen.any(|decision| answers.contains_key(&decision.item))
            }
            _ => false,
        };
        ensure!(!is_stale, "the labels have changed in another tab or in their file; reload the page");
        Ok(())
    }

    /// Answers a query, or makes a change and returns the new state.
    fn apply(&mut self, action: ReviewAction, as_form: bool) -> anyhow::Result<Value> {
        match action {
            ReviewAction::Check { item, answer } => return Ok(self.check_answer(self.require_record(&item)?, &answer)),
            ReviewAction::Row { item } => return Ok(self.describe_row(self.require_record(&item)?)),
            ReviewAction::Answers { item } => return Ok(json!(self.list_completions(self.require_record(&item)?))),
            ReviewAction::Grid { group, page } => return Ok(self.describe_grid(group, page)),
            ReviewAction::Document { item } => return Ok(self.describe_document(self.require_record(&item)?)),
            ReviewAction::Page { item, index } => return Ok(Self::describe_page(self.require_record(&item)?, index)),
            ReviewAction::Locate { item, column, text } => {
                return Ok(self.locate(self.require_record(&item)?, column, &text));
            }
            ReviewAction::State => {}

            ReviewAction::Confirm { item, answers, picked } => {
                if let Some(refusal) = self.confirm_document(&item, &answers, picked)? {
                    return Ok(json!({"refused": refusal}));
                }
            }
            ReviewAction::Label { item, answer, picked, confirmed } => self.label(&item, answer, picked, confirmed)?,
            ReviewAction::LabelMany { items, answer } => self.label_many(&items, answer)?,
            ReviewAction::Skip { item } => self.skip(&item)?,
            ReviewAction::Undo => self.undo()?,
            ReviewAction::Finish => self.finish()?,
        }
        Ok(self.describe_state(as_form))
    }

    fn describe_state(&self, as_form: bool) -> Value {
        let estimate = self.review.estimate();
        let next_row = if self.is_finished || as_form { None } else { self.next_row() };
        let next_document = if self.is_finished || !as_form { None } else { self.next_document() };
        json!({
            "decisions": self.decisions.len(),
            "progress": self.describe_progress(),
            "estimate": estimate,
            "accuracy": estimate.map(|estimate| estimate.accuracy()),
            "latest": self.describe_latest(),
            "checked": self.describe_checked(),
            "last": self.describe_last(),
            "changed": self.describe_latest_changes(),
            "spot_checks": self.describe_spot_checks(),
            "advice": self.advise(estimate, if as_form { "document" } else { self.noun() }),
            "random": self.random_share,
            "row": next_row.map(|(record, _)| self.describe_row(record)),
            "is_form": as_form,
            "document": next_document.map(|(record, _)| self.describe_document(record)),
            "next_step": self.is_finished.then(|| self.on_disk.describe_next_step()),
            "written": self.on_disk.written_file(),
        })
    }

    /// The next row, if it is `item`. Otherwise the action is stale: it comes from a second tab or a repeated request.
    fn match_next_row(&self, item: &str) -> Option<(&Record, Origin)> {
        self.next_row().filter(|(record, _)| record.content() == item)
    }

    fn label(&mut self, item: &str, answer: Option<String>, picked: bool, confirmed: bool) -> anyhow::Result<()> {
        let decision = if picked {
            self.make_decision(self.require_record(item)?, answer, Origin::Picked, confirmed)?
        } else {
            let Some((record, origin)) = self.match_next_row(item) else { return Ok(()) };
            self.make_decision(record, answer, origin, confirmed)?
        };
        self.save_decisions(vec![decision])
    }

    /// Saves all of these decisions or none.
    fn label_many(&mut self, items: &[String], answer: Option<String>) -> anyhow::Result<()> {
        ensure!((1..=TILES_PER_PAGE).contains(&items.len()), "select 1 to {TILES_PER_PAGE} images");
        let mut decisions = Vec::new();
        for item in items {
            let record = self.require_record(item)?;
            decisions.push(self.make_decision(record, answer.clone(), Origin::Picked, false)?);
        }
        self.save_batch(decisions)
    }

    fn skip(&mut self, item: &str) -> anyhow::Result<()> {
        let Some((record, origin)) = self.match_next_row(item) else { return Ok(()) };
        let decision = KnownLabel { skipped: true, ..KnownLabel::new(record, None, origin) };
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
