//! The judging page, which shows one row at a time. No response reveals which model is on which side.

use super::pairs::Choice;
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
        ("/", include_str!("../../../web/compare/index.html")),
        ("/compare.js", include_str!("../../../web/compare/compare.js")),
        ("/compare.css", include_str!("../../../web/compare/compare.css")),
    ];

    fn is_over(&self) -> bool {
        self.result.is_some()
    }

    fn act(&mut self, action: Option<JudgingAction>) -> anyhow::Result<Value> {
        let Self { sample, result, conclude } = self;
        let shown = sample.open_pairs().next().cloned();
        match (action.filter(|_| result.is_none()), shown) {
            (Some(JudgingAction::Judge { item, choice }), Some(pair)) if pair.item == item => {
                sample.record([(&pair, pair.judgement(choice))])?;
            }
            (Some(JudgingAction::Undo), _) => sample.undo()?,
            (Some(JudgingAction::Finish), None) => *result = Some(conclude(sample)?),
            // Ignore stale actions from a second tab or a repeated request.
            _ => {}
        }
        let row = sample.open_pairs().next().map(|pair| {
            let [left, right] = pair.shown();
            let images = encode_image_urls(&pair.record)?;
            anyhow::Ok(json!({
                "item": pair.item,
                "name": pair.record.id.as_ref().or_else(|| pair.record.images.first()?.path.as_ref()),
                "question": pair.question(),
                "images": images,
                "left": left,
                "right": right,
            }))
        });
        Ok(
            json!({"judged": sample.judgements().count(), "size": sample.pairs().len(), "row": row.transpose()?, "outcome": result}),
        )
    }
}
