//! Judging with `eval`'s judge model instead of a person.
//! Each answer is graded separately, so there is no position bias.

use super::pairs::Pair;
use super::sample::Sample;
use crate::answers::judge::{Judge, RESPONSES_PER_UNDECIDED, Undecided, build_prompt};
use crate::runs::runtime::run_interruptibly;
use crate::show::stages::{self, Stage};
use anyhow::{anyhow, ensure};
use quorum_chat::RETRIES;
use quorum_cluster::logging::notify;
use quorum_core::parallel::parallel;
use quorum_core::text::count;
use quorum_votes::comparison::Judgement;
use serde_json::{Value, json};

/// The judge's prompt for rows without a label, as published in docs/reference/answers.md.
fn build_unlabelled_prompt(question: &str, answer: &str) -> String {
    format!(
        "Question:\n{question}\n\nProposed answer:\n{answer}\n\nIs the proposed answer correct? Reply with one word: \
         Yes or No."
    )
}

/// `eval`'s prompt if the row has a label; otherwise the judge needs the images.
fn build_message(pair: &Pair, answer: &str) -> anyhow::Result<Value> {
    if let Some(label) = &pair.record.answer {
        return Ok(build_prompt(&pair.question(), label, answer).into());
    }
    let text = build_unlabelled_prompt(&pair.question(), answer);
    let urls = crate::forms::images::encode_image_urls(&pair.record)?;
    if urls.is_empty() {
        return Ok(text.into());
    }
    let images = urls.into_iter().map(|url| json!({"type": "image_url", "image_url": {"url": url}}));
    Ok(images.chain([json!({"type": "text", "text": text})]).collect())
}

fn judge_pair(judge: &Judge, pair: &Pair) -> anyhow::Result<Result<Judgement, Undecided>> {
    let judge_answer = |answer: &Option<String>| match answer {
        Some(answer) => judge.ask(&build_message(pair, answer)?, RETRIES),
        None => Ok(Ok(false)),
    };
    let [start, candidate] = &pair.answers;
    match (judge_answer(start)?, judge_answer(candidate)?) {
        (Ok(start_right), Ok(candidate_right)) => Ok(Ok(Judgement { start_right, candidate_right })),
        (Err(undecided), _) | (_, Err(undecided)) => Ok(Err(undecided)),
    }
}

/// Judges `pairs` concurrently, and returns those without a verdict. Verdicts are saved even if a request fails.
fn judge_batch<'a>(
    judge: &Judge,
    pairs: &'a [Pair],
    sample: &mut Sample,
) -> anyhow::Result<Vec<(&'a Pair, Undecided)>> {
    let outcomes = parallel(judge.calls, pairs.len(), |panic| anyhow!(panic), |at| Ok(judge_pair(judge, &pairs[at])))?;
    let mut decided = Vec::new();
    let mut undecided = Vec::new();
    let mut failures = Vec::new();
    for (pair, outcome) in pairs.iter().zip(outcomes) {
        match outcome {
            Ok(Ok(judgement)) => decided.push((pair, judgement)),
            Ok(Err(why)) => undecided.push((pair, why)),
            Err(error) => failures.push((pair.record.row, error)),
        }
    }

    sample.record(decided)?;
    if let Some((row, error)) = failures.into_iter().next() {
        return Err(error.context(format!("row {row} is not judged; the same command resumes")));
    }
    Ok(undecided)
}

/// Judges the remaining rows. A few rows without a verdict count as ties, with a warning.
pub(super) fn judge(judge: Judge, mut sample: Sample) -> anyhow::Result<Sample> {
    let open: Vec<Pair> = sample.open_pairs().cloned().collect();
    stages::begin(Stage::Judge, &format!("{} judges {}", judge.model, count(open.len() as u64, "row")));
    run_interruptibly(move || {
        let mut undecided = Vec::new();
        for pairs in open.chunks(judge.calls) {
            undecided.extend(judge_batch(&judge, pairs, &mut sample)?);
        }

        if let Some((pair, Undecided(why))) = undecided.first() {
            let size = sample.pairs().len();
            let outcome =
                format!("no clear reply on {} of {size} rows; row {}: {why}", undecided.len(), pair.record.row);
            ensure!(
                undecided.len() * RESPONSES_PER_UNDECIDED <= size,
                "{outcome}; take another --judge-model, one that accepts images"
            );
            notify(&format!("warning: {outcome}; these count as ties"));
        }
        for (pair, _) in undecided {
            sample.count_as_tie(pair);
        }
        Ok(sample)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_prompt_is_the_published_one() {
        assert!(
            include_str!("../../../../../docs/reference/answers.md")
                .contains(&super::build_unlabelled_prompt("{question}", "{answer}"))
        );
    }
}
