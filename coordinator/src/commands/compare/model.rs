//! Judging with `eval`'s judge model instead of a person.
//! Each answer is graded separately, so there is no position bias.

use super::pairs::Pair;
use super::sample::Sample;
use crate::answers::judge::{Judge, RESPONSES_PER_UNDECIDED, Undecided, build_prompt};
use crate::runs::runtime::run_interruptibly;
use anyhow::{Context, anyhow, ensure};
use quorum_chat::RETRIES;
use quorum_cluster::logging::notify;
use quorum_core::parallel::parallel;
use quorum_core::text::count;
use quorum_labels::comparison::Judgement;
use serde_json::{Value, json};

/// The judge's prompt for rows without a label, as published in docs/compare.md.
fn unlabelled(question: &str, answer: &str) -> String {
    format!(
        "Question:\n{question}\n\nProposed answer:\n{answer}\n\nIs the proposed answer correct? Reply with one word: \
         Yes or No."
    )
}

/// `eval`'s prompt if the row has a label; otherwise the judge needs the images.
fn content(pair: &Pair, answer: &str) -> anyhow::Result<Value> {
    if let Some(label) = &pair.record.answer {
        return Ok(build_prompt(&pair.question(), label, answer).into());
    }
    let text = unlabelled(&pair.question(), answer);
    let urls = crate::forms::images::encode_image_urls(&pair.record)?;
    if urls.is_empty() {
        return Ok(text.into());
    }
    let images = urls.into_iter().map(|url| json!({"type": "image_url", "image_url": {"url": url}}));
    Ok(images.chain([json!({"type": "text", "text": text})]).collect())
}

fn ask(judge: &Judge, pair: &Pair) -> anyhow::Result<Result<Judgement, Undecided>> {
    let right = |answer: &Option<String>| match answer {
        Some(answer) => judge.ask(&content(pair, answer)?, RETRIES),
        None => Ok(Ok(false)),
    };
    let start = right(&pair.answers[0])?;
    let candidate = right(&pair.answers[1])?;
    Ok(start.and_then(|start_right| Ok(Judgement { start_right, candidate_right: candidate? })))
}

/// Judges the remaining rows. A few rows without a verdict count as ties, with a warning.
pub(super) fn judge(judge: Judge, mut sample: Sample) -> anyhow::Result<Sample> {
    let open: Vec<Pair> = sample.open_pairs().cloned().collect();
    notify(&format!("{} judges {}", judge.model, count(open.len() as u64, "row")));
    run_interruptibly(move || {
        let mut undecided = Vec::new();
        for pairs in open.chunks(judge.calls) {
            let outcome = parallel(judge.calls, pairs.len(), |panic| anyhow!(panic), |at| Ok(ask(&judge, &pairs[at])))?;
            let decided = pairs
                .iter()
                .zip(&outcome)
                .filter_map(|(pair, outcome)| Some((pair, *outcome.as_ref().ok()?.as_ref().ok()?)));
            sample.record(decided)?;
            for (pair, outcome) in pairs.iter().zip(outcome) {
                let outcome = outcome
                    .with_context(|| format!("row {} is not judged; the same command resumes", pair.record.row))?;
                undecided.extend(outcome.err().map(|Undecided(why)| (pair, why)));
            }
        }
        if let Some((pair, why)) = undecided.first() {
            let size = sample.pairs().len();
            let outcome =
                format!("no clear reply on {} of {size} rows; row {}: {why}", undecided.len(), pair.record.row);
            ensure!(
                undecided.len() * RESPONSES_PER_UNDECIDED <= size,
                "{outcome}; take another --judge-model, one that accepts images"
            );
            notify(&format!("warning: {outcome}; these count as ties"));
        }
        undecided.iter().for_each(|(pair, _)| sample.pass_over(pair));
        Ok(sample)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_prompt_is_the_published_one() {
        assert!(include_str!("../../../../docs/compare.md").contains(&super::unlabelled("{question}", "{answer}")));
    }
}
