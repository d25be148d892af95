//! The requests that the review page sends, and the state that it gets back.

use super::grid::{AnswerGroupKey, TILES_PER_PAGE};
use super::state::ReviewState;
use crate::forms::page::Session;
use anyhow::{Context, ensure};
use quorum_data::Record;
use quorum_data::schema::ABSENT;
use quorum_labels::known::{KnownLabel, Origin};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub(super) enum ReviewAction {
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
    Undo,
    Finish,
    /// Asks for a row to show. This action and those below change nothing.
    Row {
        item: String,
    },
    /// Asks whether a new answer may be a slip.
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
    type Action = ReviewAction;
    const COMMAND: &str = "review";
    const DECISION: &str = "decision";
    const API: &str = "/api/review";
    const FILES: &[(&str, &str)] = &[
        ("/", include_str!("../../../web/review/index.html")),
        ("/review.js", include_str!("../../../web/review/review.js")),
        ("/grid.js", include_str!("../../../web/review/grid.js")),
        ("/zoom.js", include_str!("../../../web/review/zoom.js")),
        ("/review.css", include_str!("../../../web/review/review.css")),
    ];

    fn is_over(&self) -> bool {
        self.is_finished
    }

    fn act(&mut self, action: Option<ReviewAction>) -> anyhow::Result<Value> {
        match action {
            Some(action) if !self.is_finished => self.apply(action),
            _ => Ok(self.describe_state()),
        }
    }
}

impl ReviewState {
    /// Answers a query, or makes a change and returns the new state.
    fn apply(&mut self, action: ReviewAction) -> anyhow::Result<Value> {
        match action {
            ReviewAction::Check { item, answer } => return Ok(self.check_answer(self.require_record(&item)?, &answer)),
            ReviewAction::Row { item } => return Ok(self.describe_row(self.require_record(&item)?)),
            ReviewAction::Answers { item } => return Ok(json!(self.list_completions(self.require_record(&item)?))),
            ReviewAction::Grid { group, page } => return Ok(self.describe_grid(group, page)),

            ReviewAction::Label { item, answer, picked, confirmed } => self.label(&item, answer, picked, confirmed)?,
            ReviewAction::LabelMany { items, answer } => self.label_many(&items, answer)?,
            ReviewAction::Skip { item } => self.skip(&item)?,
            ReviewAction::Undo => self.undo()?,
            ReviewAction::Finish => self.finish()?,
        }
        Ok(self.describe_state())
    }

    fn describe_state(&self) -> Value {
        let estimate = self.review.estimate();
        let next_row = if self.is_finished { None } else { self.next_row() };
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
            "advice": self.advise(estimate),
            "random": self.random_share,
            "row": next_row.map(|(record, _)| self.describe_row(record)),
            "next_step": self.is_finished.then(|| self.on_disk.describe_next_step()),
            "written": self.on_disk.written_file(),
        })
    }

    fn require_record(&self, item: &str) -> anyhow::Result<&Record> {
        self.find_record(item).context("this run has no such row; reload the page")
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
