//! The review page's requests: the row that is due, the decisions, and each answer's images.

use super::desk::Desk;
use crate::forms::images::encode_image_urls;
use crate::forms::page::Session;
use anyhow::Context;
use quorum_core::text::one_line;
use quorum_data::schema::ABSENT;
use quorum_data::{Record, without_images};
use quorum_labels::known::{Guess, KnownLabel, Origin};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The answers on number keys: all of a list of at most `KEYS`, or else the `LIKELIEST`.
const KEYS: usize = 9;
const LIKELIEST: usize = 6;
/// Images on a page of the grid.
const TILES: usize = 24;
/// The most answers that the grid and the type-ahead offer beside the list.
const MOST_ANSWERS: usize = 2000;

/// The rows of one pool that have one answer.
type Group = (usize, Option<usize>);

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub(super) enum Action {
    /// Without an answer, none fits. `picked`: the row comes from the grid.
    Label {
        item: String,
        answer: Option<String>,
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
    /// The rest change nothing.
    Row {
        item: String,
    },
    /// Asks whether a new answer may be a slip.
    Check {
        item: String,
        answer: String,
    },
    Answers {
        item: String,
    },
    Grid {
        group: Option<Group>,
        page: usize,
    },
}

impl Session for Desk {
    type Action = Action;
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

    fn act(&mut self, action: Option<Action>) -> anyhow::Result<Value> {
        let record = |item: &str| self.require_record(item);
        // A stale action from a second tab or a repeated request is ignored.
        let if_due = |item: &str| self.due().filter(|(due, _)| due.content() == item);
        let decision = match action.filter(|_| !self.is_finished) {
            Some(Action::Label { item, answer, picked, confirmed }) => {
                let target = if picked { Some((record(&item)?, Origin::Picked)) } else { if_due(&item) };
                target.map(|(record, origin)| self.decision(record, answer, origin, confirmed)).transpose()?
            }
            Some(Action::Skip { item }) => if_due(&item)
                .map(|(record, origin)| KnownLabel { skipped: true, ..KnownLabel::new(record, None, origin) }),
            Some(Action::LabelMany { items, answer }) => self.label_many(&items, answer).map(|()| None)?,
            Some(Action::Undo) => self.undo().map(|()| None)?,
            Some(Action::Finish) => self.finish().map(|()| None)?,
            Some(Action::Check { item, answer }) => return Ok(self.check_answer(record(&item)?, &answer)),
            Some(Action::Row { item }) => return Ok(self.row(record(&item)?)),
            Some(Action::Answers { item }) => return Ok(self.answers(record(&item)?)),
            Some(Action::Grid { group, page }) => return Ok(self.grid(group, page)),
            None => None,
        };
        decision.map_or(Ok(()), |decision| self.record(vec![decision]))?;
        let estimate = self.review.estimate();
        Ok(json!({
            "decisions": self.decisions.len(),
            "progress": self.progress(),
            "estimate": estimate,
            "accuracy": estimate.map(|estimate| estimate.accuracy()),
            "latest": self.latest(),
            "checked": self.describe_checked(),
            "last": self.describe_last(),
            "advice": self.advise(estimate),
            "random": self.random,
            "row": self.due().filter(|_| !self.is_finished).map(|(record, _)| self.row(record)),
            "next_step": self.is_finished.then(|| self.on_disk.next_step()),
            "written": self.on_disk.written_file(),
        }))
    }
}

impl Desk {
    fn require_record(&self, item: &str) -> anyhow::Result<&Record> {
        self.record_of(item).context("this run has no such row; reload the page")
    }

    /// Saves all of these decisions or none.
    fn label_many(&mut self, items: &[String], answer: Option<String>) -> anyhow::Result<()> {
        anyhow::ensure!((1..=TILES).contains(&items.len()), "select 1 to {TILES} images");
        let decide = |item: &String| self.decision(self.require_record(item)?, answer.clone(), Origin::Picked, false);
        let decisions = items.iter().map(decide).collect::<anyhow::Result<_>>()?;
        self.record_together(decisions)
    }

    fn decision(
        &self,
        record: &Record,
        text: Option<String>,
        origin: Origin,
        confirmed: bool,
    ) -> anyhow::Result<KnownLabel> {
        let text = text.or_else(|| record.field.as_ref().map(|_| ABSENT.to_owned()));
        let answer = text.map(|text| self.read_answer(record, &text, confirmed)).transpose()?.flatten();
        Ok(KnownLabel { shown: self.answer(record), ..KnownLabel::new(record, answer, origin) })
    }

    fn row(&self, record: &Record) -> Value {
        let listed = self.inputs.choices(record).synonyms();
        let mut options = self.review.likeliest(record.row);
        let is_short = !listed.is_empty() && listed.len() <= KEYS;
        for names in listed.iter().filter(|_| is_short) {
            let grader = self.inputs.grader(Some(record));
            options
                .extend(options.iter().all(|(answer, _)| !grader.same(answer, &names[0])).then_some((&*names[0], 0.0)));
        }
        let option = |&(answer, confidence): &(&str, f32)| json!({"answer": answer, "text": self.spelled_out(record, answer), "confidence": confidence});
        let images = encode_image_urls(record);
        let guess = self.review.guess(record.row);
        json!({
            "item": record.content(),
            "name": record.id.clone().unwrap_or_else(|| format!("row {}", record.row)),
            "question": without_images(&record.question),
            "fields": self.fields_beside(record),
            // One image that has gone must not block the review.
            "error": images.as_ref().err().map(|error| one_line(error.as_ref())),
            "images": images.unwrap_or_default(),
            "options": Vec::from_iter(options.iter().take(if is_short { KEYS } else { LIKELIEST }).map(option)),
            "label": guess.filter(|guess| guess.by_person).map(|guess| self.spelled_out(record, guess.answer.unwrap_or("none of these"))),
            "answer": guess.and_then(|guess| guess.answer),
            "has_choices": !listed.is_empty(),
            // Rows with the same value share their type-ahead. A row with options of its own has none.
            "answers_of": (self.inputs.uses_list(record) || listed.is_empty()).then(|| guess.map(|guess| guess.pool)),
        })
    }

    /// With a schema: all cells of this cell's image, the most doubtful first.
    fn fields_beside(&self, record: &Record) -> Option<Vec<Value>> {
        let data = self.inputs.train();
        let cells = data.cells_of(data.schema()?.image_row(record.row));
        let mut guessed = Vec::from_iter(cells.iter().filter_map(|cell| Some((cell, self.review.guess(cell.row)?))));
        guessed.sort_by(|(_, a), (_, b)| a.by_person.cmp(&b.by_person).then(a.confidence.total_cmp(&b.confidence)));
        let describe = |(cell, guess): (&Record, Guess)| {
            json!({
                "item": cell.content(),
                "name": cell.field.as_ref().map(|question| question.name()),
                "question": cell.field.as_ref().filter(|one| one.tag.is_none()).map(|one| &one.field.question),
                "text": guess.answer.map(|answer| self.spelled_out(cell, answer)),
                "confidence": guess.confidence,
                "by_person": guess.by_person,
            })
        };
        Some(guessed.into_iter().map(describe).collect())
    }

    /// Each group's number of rows and one of them, the largest group first.
    fn groups(&self) -> Vec<(Group, (usize, Guess<'_>))> {
        let mut groups = BTreeMap::new();
        self.review
            .guesses()
            .for_each(|guess| groups.entry((guess.pool, guess.answer_id)).or_insert((0, guess)).0 += 1);
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_key(|((pool, _), (rows, _))| (*pool, std::cmp::Reverse(*rows)));
        groups
    }

    /// For the type-ahead: the row's choices with their synonyms, then the other answers that its pool has.
    fn answers(&self, record: &Record) -> Value {
        let mut all = self.inputs.choices(record).synonyms();
        let grader = self.inputs.grader(Some(record));
        if all.is_empty() || self.inputs.uses_list(record) {
            let pool = self.review.guess(record.row).map(|guess| guess.pool);
            let given = self
                .groups()
                .into_iter()
                .filter(|((of, _), _)| Some(*of) == pool)
                .filter_map(|(_, (_, guess))| guess.answer);
            all.extend(
                given
                    .take(MOST_ANSWERS)
                    .filter(|answer| grader.choice(answer).is_none())
                    .map(|answer| vec![answer.to_owned()]),
            );
        }
        json!(all)
    }

    /// A page of one group's rows, the least sure first.
    fn grid(&self, wanted: Option<Group>, page: usize) -> Value {
        let groups = self.groups();
        let group = wanted
            .filter(|wanted| groups.iter().any(|(group, _)| group == wanted))
            .or(groups.first().map(|(group, _)| *group));
        let mut rows =
            Vec::from_iter(self.review.guesses().filter(|guess| Some((guess.pool, guess.answer_id)) == group));
        rows.sort_by(|a, b| a.by_person.cmp(&b.by_person).then(a.confidence.total_cmp(&b.confidence)));
        let pages = rows.len().div_ceil(TILES);
        let several = groups.iter().any(|((pool, _), _)| *pool > 0);
        let page = page.min(pages.saturating_sub(1));
        let named = |(group, (rows, guess)): &(Group, (usize, Guess))| {
            let question =
                self.inputs.training_record(guess.row).filter(|_| several).map(|r| without_images(&r.question));
            json!({"group": group, "answer": guess.answer, "rows": rows, "question": question})
        };
        let tile = |guess: &Guess| {
            let item = self.inputs.training_record(guess.row).map(Record::content);
            json!({"item": item, "confidence": guess.confidence, "by_person": guess.by_person})
        };
        json!({
            "groups": Vec::from_iter(groups.iter().take(MOST_ANSWERS).map(named)),
            "group": group,
            "page": page,
            "pages": pages,
            "tiles": Vec::from_iter(rows.iter().skip(page * TILES).take(TILES).map(tile)),
        })
    }
}
