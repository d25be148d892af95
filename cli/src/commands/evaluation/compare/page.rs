//! The judging page, which shows one row at a time. No response reveals which model is on which side.

use super::pairs::{Choice, Pair};
use super::sample::Sample;
use crate::forms::images::encode_image_urls;
use crate::forms::page::{Page, Session};
use quorum_core::text::count;
use serde::Deserialize;
use serde_json::{Value, json};

/// Records a finished sample and returns its outcome.
pub(super) type Conclude = Box<dyn Fn(&Sample) -> anyhow::Result<Value> + Send + Sync>;

/// What the page posts.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum JudgingAction {
    Judge {
        item: String,
        choice: Choice,
    },
    Undo,
    /// Requests the result. Nothing can be undone afterwards.
    Finish,
}

struct Judging {
    sample: Sample,
    /// The sample's result, once that has been shown.
    result: Option<Value>,
    conclude: Conclude,
}

/// Returns the sample with the judgements that were made on the page.
pub(super) fn judge(page: Page, sample: Sample, conclude: Conclude) -> anyhow::Result<Sample> {
    let task = format!("judge {}", count(sample.open_pairs().count() as u64, "row"));
    page.serve(Judging { sample, result: None, conclude }, &task, |judging| judging.sample.clone())
}

impl Session for Judging {
    type Action = JudgingAction;
    const COMMAND: &str = "compare";
    const DECISION: &str = "judgement";
    const API: &str = "/api/sample";
    const FILES: &[(&str, &str)] = &[
        ("/", include_str!("../../../../web/compare/index.html")),
        ("/compare.js", include_str!("../../../../web/compare/compare.js")),
        ("/compare.css", include_str!("../../../../web/compare/compare.css")),
    ];

    fn is_over(&self) -> bool {
        self.result.is_some()
    }

    fn act(&mut self, action: Option<JudgingAction>) -> anyhow::Result<Value> {
        if let Some(action) = action
            && !self.is_over()
        {
            self.apply(action)?;
        }
        let next_pair = self.sample.open_pairs().next();
        let row = next_pair.map(describe_pair).transpose()?;
        Ok(json!({
            "judged": self.sample.judgements().count(),
            "size": self.sample.pairs().len(),
            "row": row,
            "outcome": self.result,
        }))
    }
}

impl Judging {
    fn apply(&mut self, action: JudgingAction) -> anyhow::Result<()> {
        let shown = self.sample.open_pairs().next().cloned();
        match (action, shown) {
            (JudgingAction::Judge { item, choice }, Some(pair)) if pair.item == item => {
                self.sample.record([(&pair, pair.judgement(choice))])?;
            }
            (JudgingAction::Undo, _) => self.sample.undo()?,
            (JudgingAction::Finish, None) => self.result = Some((self.conclude)(&self.sample)?),
            // Ignore stale actions from a second tab or a repeated request.
            _ => {}
        }
        Ok(())
    }
}

/// What the page shows of a pair.
fn describe_pair(pair: &Pair) -> anyhow::Result<Value> {
    let [left, right] = pair.shown_answers();
    let images = encode_image_urls(&pair.record)?;
    let first_image_path = pair.record.images.first().and_then(|image| image.path.as_ref());
    Ok(json!({
        "item": pair.item,
        "name": pair.record.id.as_ref().or(first_image_path),
        "question": pair.question(),
        "images": images,
        "left": left,
        "right": right,
    }))
}
