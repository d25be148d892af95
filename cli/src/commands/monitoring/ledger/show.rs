//! `quorum ledger … show`: prints one group as human-readable text.

use super::entry::GroupEntry;
use super::find::excerpt;
use super::recorded_run::RecordedRun;
use anyhow::{Context, ensure};
use quorum_core::RunConfig;
use quorum_core::text::count;
use quorum_core::types::Finish;
use quorum_core::vote::VoteRecord;
use quorum_scheduler::model_after;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::fmt::Write;

// Writing to a String cannot fail.
macro_rules! line {
    ($out:expr, $($text:tt)*) => {{ let _ = writeln!($out, $($text)*); }};
}

pub(super) fn format_group(run: &RecordedRun, step: u64, prompt_index: u32) -> anyhow::Result<String> {
    ensure!(step > 0, "step 0: steps are counted from 1");
    let row = run.browser.group(step - 1, prompt_index)?;
    let row = row.with_context(|| format!("there is no group in slot {prompt_index} of step {step} (yet)"))?;
    let entry = GroupEntry::read(row)?;
    let config = &run.inputs.config;

    let mut out = String::new();
    let is_by_voters = config.teacher.has_voters() && config.imitates();
    let author = if is_by_voters { "the voters".into() } else { model_after(entry.version) };
    let worker = if entry.worker.is_empty() { String::new() } else { format!(", sampled by {}", entry.worker) };
    line!(out, "step {step}, prompt {prompt_index}: row {} of the data, answered by {author}{worker}", entry.row);
    write_question(&mut out, run, entry.row);
    if entry.vote.pool() == 0 {
        line!(out, "\nthe prompt was skipped: it has no responses and was not trained on");
        return Ok(out);
    }

    if entry.vote.fields.is_empty() {
        write_vote(&mut out, run, &entry);
    } else {
        write_field_votes(&mut out, run, &entry);
    }
    if !config.imitates() {
        write_responses(&mut out, run, &entry);
    } else if !entry.rewards.is_empty() {
        for taught in entry.responses.iter().flatten() {
            write_lines(&mut out, "\ntrained on: ", &taught.text);
        }
    }
    Ok(out)
}

fn write_question(out: &mut String, run: &RecordedRun, row: u64) {
    let Some(record) = run.inputs.prompt_record(row) else {
        line!(out, "(the question is not there)");
        return;
    };
    write_lines(out, "system: ", record.system.as_deref().unwrap_or_default());
    write_lines(out, "", &record.question);
    write_lines(out, "responses continue: ", record.prefill.as_deref().unwrap_or_default());
    if !record.images.is_empty() {
        let names = run.image_names(record).map(|names| format!(": {names}")).unwrap_or_default();
        line!(out, "({}{names})", count(record.images.len() as u64, "image"));
    }
}

fn write_responses(out: &mut String, run: &RecordedRun, entry: &GroupEntry) {
    if entry.responses.is_none() {
        line!(
            out,
            "\nthe texts, lengths and log-probs of the responses were dropped (checkpoint.texts_mb keeps more); votes \
             and rewards are all there"
        );
    }
    for (sample, answer) in entry.vote.answers().into_iter().enumerate() {
        write_response(out, run, entry, sample, answer);
    }
}

/// Writes the vote on each field of a schema, and the voters' label where that decides the rewards.
fn write_field_votes(out: &mut String, run: &RecordedRun, entry: &GroupEntry) {
    let imitates = run.inputs.config.imitates();
    let teacher_answer = if imitates { None } else { run.inputs.teacher_answer(entry.step, entry.row) };
    for (name, vote) in &entry.vote.fields {
        let left_out = if imitates && !vote.outcome.has_winner() { ", left out of the loss" } else { "" };
        line!(out, "\n{}: agreement {:.0} %{left_out}", excerpt(name), 100.0 * vote.agreement);
        for cluster in &vote.clusters {
            line!(out, "{:>5}  {}", cluster.samples.len(), excerpt(&cluster.example));
        }
        if vote.missing > 0 {
            line!(out, "{:>5}  (no answer)", vote.missing);
        }
        if let Some(label) = teacher_answer.as_ref().and_then(|answer| answer.vote.fields.get(name)?.winner()) {
            line!(out, "the voters' label: {}", excerpt(&label.example));
        }
    }
}

/// Writes the answer clusters, and which vote or rule determined the rewards.
fn write_vote(out: &mut String, run: &RecordedRun, entry: &GroupEntry) {
    let config = &run.inputs.config;
    let vote = &entry.vote;
    let teacher_answer = run.inputs.teacher.get(entry.step, entry.row);
    let teacher_answer = teacher_answer.as_deref();
    // A teacher that scores the choices takes no vote.
    let is_scored = config.imitates() && teacher_answer.is_some_and(|answer| answer.scores.is_some());
    if !is_scored {
        line!(out, "\nvote: {}, agreement {:.0} %", vote.outcome.label(), 100.0 * vote.agreement);
        write_clusters(out, run, entry);
    }
    if vote.missing > 0 {
        line!(out, "{:>5}  (no answer)", vote.missing);
    }

    if let Some(teacher_answer) = teacher_answer
        && let Some(reason) = teacher_answer.reason()
    {
        write_pseudo_label(out, teacher_answer, &reason);
    } else if config.imitates() {
        if entry.rewards.is_empty() {
            line!(out, "it has no pseudo-label, and is not trained on");
        }
    } else if let Some(teacher_answer) = teacher_answer {
        write_teacher_vote(out, &teacher_answer.vote);
    } else {
        write_reward_rule(out, config, vote);
    }
}

/// Writes each answer with its number of votes, and marks the rewarded one and the right one.
fn write_clusters(out: &mut String, run: &RecordedRun, entry: &GroupEntry) {
    let label = run.inputs.training_label(entry.row);
    let rewarded = super::tally::find_rewarded_answer(&entry.vote, &entry.rewards);
    for cluster in &entry.vote.clusters {
        let mut marks = String::new();
        if rewarded == Some(cluster.key.as_str()) {
            marks += if run.inputs.config.imitates() { "  <- pseudo-label" } else { "  <- rewarded" };
        }
        if label.as_ref().is_some_and(|label| label.accepts_cluster(cluster)) {
            marks += "  (the label's)";
        }
        line!(out, "{:>5}  {}{marks}", cluster.samples.len(), excerpt(&cluster.example));
    }
}

fn write_teacher_vote(out: &mut String, vote: &VoteRecord) {
    let message = match vote.winner() {
        Some(winner) => format!("{} is rewarded", excerpt(&winner.example)),
        None => "no response is rewarded".to_owned(),
    };
    let outcome = vote.outcome.label();
    let agreement = 100.0 * vote.agreement;
    line!(out, "the teacher's vote: {outcome}, agreement {agreement:.0} % of {}: {message}", vote.pool());
}

/// Explains the rewards of a group without a teacher's vote, unless they follow from its own majority.
fn write_reward_rule(out: &mut String, config: &RunConfig, vote: &VoteRecord) {
    if config.rewards_by_own_vote() {
        if vote.majority.is_none() {
            line!(out, "no response is rewarded by this vote");
        }
    } else if !config.objective.kind.uses_rewards() {
        line!(out, "no reward decides what is learned with this objective.kind");
    } else if config.teacher.votes() {
        line!(out, "the teacher has no vote on this question: no response is rewarded");
    } else {
        line!(out, "rewarded by rollout.reward = \"{}\", whatever the majority", config.rollout.reward.rule().name);
    }
}

/// Writes the pseudo-label that the pool stage derived from the teacher's answers.
fn write_pseudo_label(out: &mut String, teacher_answer: &TeacherAnswer, reason: &str) {
    line!(out, "\npseudo-label: {}, {reason}", excerpt(teacher_answer.answer().unwrap_or("none")));
    let Some(label) = teacher_answer.pseudo_label() else { return };
    line!(out, "  teacher  share of pool  after prior  with neighbours");
    for candidate in &label.candidates {
        let [own, share, corrected, confidence] =
            [candidate.own, candidate.share, candidate.corrected, candidate.confidence].map(|p| 100.0 * p);
        line!(
            out,
            "{own:>7.1} %{share:>13.1} %{corrected:>11.1} %{confidence:>15.1} %  {}",
            excerpt(&candidate.answer)
        );
    }
    for (row, similarity) in &label.neighbours {
        line!(out, "  neighbour: row {row}, similarity {similarity:.2}");
    }
}

fn write_response(out: &mut String, run: &RecordedRun, entry: &GroupEntry, sample: usize, answer: Option<&str>) {
    let reward = entry.reward(sample);
    let answer = answer.map_or("no answer".to_owned(), |answer| format!("answer {}", excerpt(answer)));
    let _ = write!(out, "\nresponse {sample}: {answer}, reward {reward}");
    let Some(completion) = entry.response(sample) else {
        out.push('\n');
        return;
    };

    let end = if completion.finish == Finish::Length { "truncated" } else { "ended" };
    let logprob = completion.logprob();
    let tokens = count(completion.tokens.len() as u64, "token");
    let mut spans = String::new();
    for span in &completion.spans {
        let _ = write!(spans, ", version {} from token {}", span.version, span.start + 1);
    }
    let order = run.inputs.describe_order(entry.row, completion.view);
    let view = order.unwrap_or_else(|| format!("view {}", completion.view));
    line!(out, ", {end} after {tokens}, log-prob {logprob:.2}, {view}{spans}");
    write_lines(out, "  | ", &completion.text);
}

/// Writes `text` verbatim, prefixing each line with `margin`.
fn write_lines(out: &mut String, margin: &str, text: &str) {
    for part in text.lines() {
        line!(out, "{margin}{part}");
    }
}
