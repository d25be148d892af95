//! `quorum ledger … show`: prints one group as human-readable text.

use super::books::Books;
use super::entry::GroupEntry;
use super::find::excerpt;
use anyhow::{Context, ensure};
use quorum_core::text::count;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::VoteRecord;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_scheduler::model_after;
use std::fmt::Write;

// Writing to a String cannot fail.
macro_rules! line {
    ($out:expr, $($text:tt)*) => {{ let _ = writeln!($out, $($text)*); }};
}

pub(super) fn group(books: &Books, step: u64, prompt_index: u32) -> anyhow::Result<String> {
    ensure!(step > 0, "step 0: steps are counted from 1");
    let row = books.browser.group(step - 1, prompt_index)?;
    let entry = GroupEntry::read(
        row.with_context(|| format!("there is no group in slot {prompt_index} of step {step} (yet)"))?,
    )?;
    let mut out = format!(
        "step {step}, prompt {prompt_index}: row {} of the data, answered by {}{}\n",
        entry.row,
        if books.inputs.config.teacher.has_voters() && books.inputs.config.imitates() {
            "the voters".into()
        } else {
            model_after(entry.version)
        },
        if entry.worker.is_empty() { String::new() } else { format!(", sampled by {}", entry.worker) }
    );
    match books.inputs.prompt_record(entry.row) {
        Some(record) => {
            lines(&mut out, "system: ", record.system.as_deref().unwrap_or_default());
            lines(&mut out, "", &record.question);
            if !record.images.is_empty() {
                let names = books.images(record).map(|names| format!(": {names}")).unwrap_or_default();
                line!(out, "({}{names})", count(record.images.len() as u64, "image"));
            }
        }
        None => line!(out, "(the question is not there)"),
    }
    if entry.vote.pool() == 0 {
        line!(out, "\nthe prompt was skipped: it has no responses and was not trained on");
        return Ok(out);
    }
    match entry.vote.fields.is_empty() {
        true => votes(&mut out, books, &entry),
        false => field_votes(&mut out, books, &entry),
    }
    if books.inputs.config.imitates() {
        for taught in entry.responses.iter().flatten().filter(|_| !entry.rewards.is_empty()) {
            lines(&mut out, "\ntrained on: ", &taught.text);
        }
        return Ok(out);
    }
    if entry.responses.is_none() {
        line!(
            out,
            "\nthe texts, lengths and log-probs of the responses were dropped (checkpoint.texts_mb keeps more); votes \
             and rewards are all there"
        );
    }
    for (i, answer) in entry.vote.answers().into_iter().enumerate() {
        let completion = entry.response(i);
        let logprob = completion.map(Completion::logprob);
        response(&mut out, (i, answer), entry.reward(i), completion, logprob);
    }
    Ok(out)
}

/// Writes the vote on each field of a schema, and the voters' label where that decides the rewards.
fn field_votes(out: &mut String, books: &Books, entry: &GroupEntry) {
    let imitates = books.inputs.config.imitates();
    let teacher_answer = books.inputs.teacher_answer(entry.step, entry.row).filter(|_| !imitates);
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
fn votes(out: &mut String, books: &Books, entry: &GroupEntry) {
    let config = &books.inputs.config;
    let truth = books.inputs.training_label(entry.row);
    let teacher_answer = books.inputs.teacher.get(entry.step, entry.row);
    let teacher_vote = teacher_answer.as_ref().map(|teacher_answer| &teacher_answer.vote);
    let deciding_vote: Option<&VoteRecord> =
        if config.rewards_by_own_vote() { Some(&entry.vote) } else { teacher_vote };
    let answer = super::tally::rewarded_answer(&entry.vote, &entry.rewards);
    let vote = &entry.vote;
    // Scores take no vote.
    let is_scored = config.imitates() && teacher_answer.as_ref().is_some_and(|answer| answer.scores.is_some());
    if !is_scored {
        line!(out, "\nvote: {}, agreement {:.0} %", vote.outcome.label(), 100.0 * vote.agreement);
    }
    let chosen = if config.imitates() { "  <- pseudo-label" } else { "  <- rewarded" };
    for cluster in vote.clusters.iter().filter(|_| !is_scored) {
        let rewarded = answer == Some(cluster.key.as_str());
        let right = truth.as_ref().is_some_and(|t| t.accepts_cluster(cluster));
        let marks = [(rewarded, chosen), (right, "  (the label's)")].map(|(on, mark)| if on { mark } else { "" });
        line!(out, "{:>5}  {}{}", cluster.samples.len(), excerpt(&cluster.example), marks.concat());
    }
    if vote.missing > 0 {
        line!(out, "{:>5}  (no answer)", vote.missing);
    }
    if let Some((teacher_answer, reason)) =
        teacher_answer.as_ref().and_then(|teacher_answer| Some((teacher_answer, teacher_answer.reason()?)))
    {
        return pseudo_label(out, teacher_answer, &reason);
    }
    match (teacher_vote, deciding_vote) {
        _ if config.imitates() && entry.rewards.is_empty() => {
            line!(out, "it has no pseudo-label, and is not trained on")
        }
        _ if config.imitates() => {}
        (_, None) if !config.objective.kind.uses_rewards() => {
            line!(out, "no reward decides what is learned with this objective.kind");
        }
        (_, None) if !config.teacher.votes() => {
            line!(out, "rewarded by rollout.reward = \"{}\", whatever the majority", config.rollout.reward.rule().name);
        }
        (Some(teacher), _) => {
            let message = teacher
                .winner()
                .map_or("no response is rewarded".to_owned(), |c| format!("{} is rewarded", excerpt(&c.example)));
            let outcome = teacher.outcome.label();
            let agreement = 100.0 * teacher.agreement;
            line!(out, "the teacher's vote: {outcome}, agreement {agreement:.0} % of {}: {message}", teacher.pool());
        }
        (None, None) => line!(out, "the teacher has no vote on this question: no response is rewarded"),
        (None, Some(own)) if own.majority.is_none() => line!(out, "no response is rewarded by this vote"),
        _ => {}
    }
}

/// Writes the pseudo-label that the pool stage derived from the teacher's answers.
fn pseudo_label(out: &mut String, teacher_answer: &TeacherAnswer, reason: &str) {
    line!(out, "\npseudo-label: {}, {reason}", excerpt(teacher_answer.answer().unwrap_or("none")));
    let Some(label) = teacher_answer.pseudo_label() else { return };
    line!(out, "  teacher  share of pool  after prior  with neighbours");
    for c in &label.candidates {
        let [own, share, corrected, confidence] = [c.own, c.share, c.corrected, c.confidence].map(|p| 100.0 * p);
        line!(out, "{own:>7.1} %{share:>13.1} %{corrected:>11.1} %{confidence:>15.1} %  {}", excerpt(&c.answer));
    }
    for (row, similarity) in &label.neighbours {
        line!(out, "  neighbour: row {row}, similarity {similarity:.2}");
    }
}

fn response(
    out: &mut String,
    (i, answer): (usize, Option<&str>),
    reward: f32,
    completion: Option<&Completion>,
    logprob: Option<f64>,
) {
    let answer = answer.map_or("no answer".to_owned(), |answer| format!("answer {}", excerpt(answer)));
    let _ = write!(out, "\nresponse {i}: {answer}, reward {reward}");
    let Some(completion) = completion else {
        out.push('\n');
        return;
    };
    let end = if completion.finish == Finish::Length { "truncated" } else { "ended" };
    let logprob = logprob.map_or_else(String::new, |nats| format!(", log-prob {nats:.2}"));
    let tokens = count(completion.tokens.len() as u64, "token");
    let spans = completion.spans.iter().map(|span| format!(", version {} from token {}", span.version, span.start + 1));
    line!(out, ", {end} after {tokens}{logprob}, view {}{}", completion.view, spans.collect::<String>());
    lines(out, "  | ", &completion.text);
}

/// Writes `text` verbatim, prefixing each line with `margin`.
fn lines(out: &mut String, margin: &str, text: &str) {
    for part in text.lines() {
        line!(out, "{margin}{part}");
    }
}
