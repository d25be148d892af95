//! `quorum ledger … find`: lists matching groups, one per line.

use super::recorded_run::RecordedRun;
use anyhow::ensure;
use clap::Args;
use quorum_cluster::foreign::printable;
use quorum_coordinator::web::search::Needle;
use quorum_core::text::count;
use quorum_core::text::{Column, write_table};
use quorum_core::vote::{Outcome, VoteRecord};
use serde::Serialize;
use std::fmt::Write;

/// Maximum length of an excerpt, in characters.
const EXCERPT_LENGTH: usize = 80;
const MORE: &str = "there are more: raise --limit, or choose a step with --step";

#[derive(Debug, Clone, Args)]
pub struct FindOptions {
    /// Filter by text in the question or answers, by record id, by image name, or by `row N`.
    #[arg(long, value_name = "TEXT")]
    pub question: Option<String>,
    /// Filter by outcome: used, zero_variance, no_majority, below_threshold, above_band or tie.
    #[arg(long, value_name = "OUTCOME", value_parser = parse_outcome)]
    pub outcome: Option<Outcome>,
    /// Filter by step.
    #[arg(long, value_name = "N")]
    pub step: Option<u64>,
    /// Maximum number of groups.
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub limit: usize,
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

pub(super) fn parse_outcome(text: &str) -> Result<Outcome, String> {
    let labels = || Outcome::ALL.map(Outcome::label).join(", ");
    Outcome::ALL.into_iter().find(|outcome| outcome.label() == text).ok_or_else(|| format!("there are {}", labels()))
}

#[derive(Serialize)]
struct FoundGroup<'a> {
    /// Counted from 1.
    step: u64,
    slot: u32,
    row: u64,
    outcome: &'static str,
    agreement: f32,
    /// The most frequent answer.
    answer: Option<String>,
    /// None if the training data is unavailable.
    question: Option<&'a str>,
}

pub(super) fn list(run: &RecordedRun, options: &FindOptions) -> anyhow::Result<String> {
    let (found, has_more) = search(run, options)?;
    if options.json {
        if has_more {
            quorum_cluster::logging::notify(MORE);
        }
        return Ok(serde_json::to_string_pretty(&found)? + "\n");
    }
    if found.is_empty() && !has_more {
        return Ok(format!("no such group in {}\n", count(run.steps.end, "step")));
    }

    let header = ["step", "prompt", "row", " outcome", "agreement", " answer, image, question"];
    let mut rows = vec![header.map(str::to_owned)];
    for FoundGroup { step, slot, row, outcome, agreement, answer, question } in found {
        let answer = excerpt(answer.as_deref().unwrap_or("(none)"));
        let image = run.inputs.prompt_record(row).and_then(|record| run.image_names(record));
        let image = image.map_or_else(String::new, |name| excerpt(&name) + "  ");
        let question = excerpt(question.unwrap_or("(question unavailable)"));
        let agreement = format!("{:.0} %", 100.0 * agreement);
        let texts = format!(" {answer}  {image}{question}");
        rows.push([step.to_string(), slot.to_string(), row.to_string(), format!(" {outcome}"), agreement, texts]);
    }
    let mut out = String::new();
    let numbers = [6, 6, 7].map(Column::Right);
    write_table(&mut out, &[numbers, [Column::Left(16), Column::Right(9), Column::Left(0)]].concat(), 1, &rows);
    if has_more {
        writeln!(out, "{MORE}")?;
    }
    Ok(out)
}

/// The matching groups up to the limit, and whether there are more.
fn search<'a>(run: &'a RecordedRun, options: &FindOptions) -> anyhow::Result<(Vec<FoundGroup<'a>>, bool)> {
    ensure!(options.step != Some(0), "--step 0: steps are counted from 1");
    let needle = options.question.as_deref().map(Needle::new);
    let steps = options.step.map_or(run.steps.clone(), |step| step - 1..step);

    let mut found = Vec::new();
    for step in steps.rev() {
        for row in run.browser.groups(step, step + 1)? {
            let vote: VoteRecord = serde_json::from_str(&row.vote)?;
            let record = run.inputs.prompt_record(row.prompt);
            let matches_text = needle.as_ref().is_none_or(|needle| needle.is_in(row.prompt, &vote, record));
            let matches_outcome = options.outcome.is_none_or(|outcome| outcome == vote.outcome);
            if !matches_text || !matches_outcome {
                continue;
            }
            if found.len() == options.limit {
                return Ok((found, true));
            }
            found.push(FoundGroup {
                step: step + 1,
                slot: row.slot,
                row: row.prompt,
                outcome: vote.outcome.label(),
                agreement: vote.agreement,
                answer: vote.clusters.first().map(|cluster| cluster.example.clone()),
                question: record.map(|record| record.question.as_str()),
            });
        }
    }
    Ok((found, false))
}

/// Collapses `text` to one line and truncates it.
pub(super) fn excerpt(text: &str) -> String {
    printable(&text.split_whitespace().collect::<Vec<_>>().join(" "), EXCERPT_LENGTH)
}
