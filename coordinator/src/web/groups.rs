//! Groups as the dashboard shows them: question, responses, vote and rewards.

use super::search::Needle;
use super::source::{ApiError, Source};
use super::teacher::teacher_json;
use prost::Message;
use quorum_core::task::TaskKind;
use quorum_core::vote::{Cluster, Outcome, VoteRecord};
use quorum_proto::v1;
use quorum_store::ledger::GroupRow;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Steps listed without a filter; also the batch size of a search.
const STEPS: u64 = 16;
/// Limits of a search: groups scanned, and time.
const SEARCHED: usize = 100_000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Default and maximum number of groups in a response.
const LIMIT: usize = 100;
const MAX_GROUPS: usize = 500;
/// Maximum characters of a question in a list.
const EXCERPT: usize = 160;

/// Order of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Newest step first, then by prompt index.
    #[default]
    Newest,
    /// Least agreement first.
    Agreement,
    /// Largest change in the votes since the question's previous visit first; questions visited only once are omitted.
    Change,
}

/// Selects the groups to list.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Filter {
    /// This step alone, counted from 1.
    pub step: Option<u64>,
    pub outcome: Option<Outcome>,
    /// Only groups with a response that has no answer.
    pub missing: bool,
    /// Only groups whose majority is not their row's label.
    pub wrong: bool,
    /// Only groups with at most this agreement.
    pub max_agreement: Option<f64>,
    /// Only groups whose question or answers contain this text, or whose record has this id or row.
    pub text: Option<String>,
    pub order: Order,
    pub offset: usize,
    pub limit: Option<usize>,
    /// Leaves out the older steps even if it selects groups, for a caller that only wants examples.
    #[serde(skip)]
    pub is_recent_only: bool,
}

impl Filter {
    fn searches_whole_run(&self) -> bool {
        let by_vote = self.outcome.is_some() || self.missing || self.wrong || self.max_agreement.is_some();
        (by_vote || self.text.is_some()) && !self.is_recent_only
    }

    /// Validates the parameters.
    ///
    /// # Errors
    /// Names the invalid parameter and its allowed values.
    pub fn check(&self) -> Result<(), ApiError> {
        let bad = |text: String| Err(ApiError::Bad(text));
        if self.step == Some(0) {
            return bad("step = 0: steps are counted from 1".into());
        }
        if let Some(text) = self.text.as_deref().filter(|t| t.len() > Needle::LONGEST) {
            return bad(format!("text: {} bytes, at most {} can be looked for", text.len(), Needle::LONGEST));
        }
        match (self.max_agreement, self.limit) {
            (Some(most), _) if !(0.0..=1.0).contains(&most) => {
                bad(format!("max_agreement = {most}: a share from 0 to 1 is wanted, e.g. 0.5"))
            }
            (_, Some(limit)) if !(1..=MAX_GROUPS).contains(&limit) => {
                bad(format!("limit = {limit}: from 1 to {MAX_GROUPS} groups can be asked for"))
            }
            _ => Ok(()),
        }
    }
}

/// Lists the groups that pass the filter. `from` and `to` are the steps searched; `whole` is true if no earlier step
/// was left out.
///
/// # Errors
/// The ledger cannot be read.
pub fn list(source: &Source, filter: &Filter) -> Result<Value, ApiError> {
    let committed = source.columns()?.next();
    // Include the open step, if there is one.
    let open = (committed + 1).min(source.inputs.config.run.steps.max(committed));
    // Steps as the ledger counts them, from 0: the first that may be read, and the one after the last.
    let (least, until) = match filter.step {
        Some(step) => (step.saturating_sub(1), step),
        None if filter.searches_whole_run() => (0, open),
        None => (open.saturating_sub(STEPS), open),
    };
    let needle = filter.text.as_deref().map(Needle::new);
    let limit = filter.limit.unwrap_or(LIMIT).min(MAX_GROUPS);
    let began = Instant::now();
    let mut from = until;
    let mut searched = 0;
    let mut matching = 0;
    let mut found = Vec::new();
    while from > least && (searched == 0 || (searched < SEARCHED && began.elapsed() < SEARCH_TIMEOUT)) {
        let next = from.saturating_sub(STEPS).max(least);
        let rows = voted(source, next, from)?;
        searched += rows.len();
        let kept = found.len();
        pick(source, filter, needle.as_ref(), &rows, &mut found)?;
        matching += found.len() - kept;
        // The sort is stable, so ties stay newest first.
        found.sort_by(|a, b| a.0.total_cmp(&b.0));
        found.truncate(filter.offset.saturating_add(limit));
        from = next;
    }
    let groups: Vec<Value> = found.into_iter().skip(filter.offset).map(|(_, group)| group).collect();
    Ok(json!({
        "from": from + 1, "to": until, "whole": from == least, "searched": searched, "matching": matching, "groups": groups
    }))
}

/// Appends the `rows` that pass the filter to `found`, each with its sort key.
fn pick(
    source: &Source,
    filter: &Filter,
    needle: Option<&Needle>,
    rows: &[(GroupRow, VoteRecord)],
    found: &mut Vec<(f64, Value)>,
) -> Result<(), ApiError> {
    let earlier = if filter.order == Order::Change { changes(source, rows)? } else { BTreeMap::new() };
    for (row, vote) in rows {
        let change = earlier.get(&(row.step, row.slot)).copied();
        let record = source.inputs.prompt_record(row.prompt);
        let is_wrong = || {
            let label = source.inputs.training_label(row.prompt);
            label.zip(vote.winner()).is_some_and(|(label, winner)| !label.accepts_cluster(winner))
        };
        let passes = filter.outcome.is_none_or(|o| o == vote.outcome)
            && (!filter.missing || vote.missing > 0)
            && (!filter.wrong || is_wrong())
            && filter.max_agreement.is_none_or(|most| f64::from(vote.agreement) <= most)
            && needle.is_none_or(|needle| needle.is_in(row.prompt, vote, record))
            && (filter.order != Order::Change || change.is_some());
        if !passes {
            continue;
        }
        let key = match filter.order {
            Order::Newest => 0.0,
            Order::Agreement => f64::from(vote.agreement),
            Order::Change => -change.unwrap_or(0.0),
        };
        found.push((key, summary(source, row, vote, record.map(|r| excerpt(&r.question)).as_deref(), change)));
    }
    Ok(())
}

/// One group in full: the question, its images, and every response with its answer, log-prob, length and reward.
/// Steps are counted from 1.
///
/// # Errors
/// There is no such group.
pub fn detail(source: &Source, step: u64, prompt_index: u32) -> Result<Value, ApiError> {
    let at = step.checked_sub(1).ok_or_else(|| ApiError::Bad("step 0: steps are counted from 1".into()))?;
    let row = source
        .ledger
        .group(at, prompt_index)?
        .ok_or_else(|| ApiError::NotFound(format!("there is no group in slot {prompt_index} of step {step} (yet)")))?;
    let vote: VoteRecord =
        serde_json::from_str(&row.vote).map_err(|e| ApiError::Bad(format!("its vote cannot be read: {e}")))?;
    let rewards: Vec<f64> = serde_json::from_str(&row.rewards).unwrap_or_default();
    let body = row.body.as_deref().and_then(|b| v1::GroupMsg::decode(b).ok());
    let answers = vote.answers();
    let responses: Vec<Value> = (0..vote.pool())
        .map(|i| {
            let at = i as usize;
            // A self-training group holds only one of the responses that voted.
            let completion = body.as_ref().and_then(|b| b.completions.iter().find(|c| c.sample == i));
            // The log-probs of a self-training response were not stored.
            let sampled = completion.filter(|_| !source.inputs.config.imitates());
            let logprob: Option<f64> = sampled.map(|c| c.logprobs.iter().map(|p| f64::from(*p)).sum());
            json!({
                "sample": i,
                "answer": answers.get(at),
                "reward": rewards.get(at),
                "text": completion.map(|c| c.text.as_str()),
                "tokens": completion.map(|c| c.tokens.len()),
                "logprob": logprob,
                "view": completion.map(|c| c.view),
                "order": completion.and_then(|c| source.inputs.describe_order(row.prompt, c.view)),
                "finish": completion.map(|c| if c.finish() == v1::Finish::Length { "length" } else { "stop" }),
            })
        })
        .collect();
    let record = source.inputs.prompt_record(row.prompt);
    let images: Vec<String> = record.map(|r| r.images.iter().map(|i| i.hash()).collect()).unwrap_or_default();
    let mut group = summary(source, &row, &vote, record.map(|r| r.question.as_str()), None);
    if let Some(object) = group.as_object_mut() {
        object.insert("images".into(), images.into());
        let names = record.map(|r| quorum_store::record::images::names(r, source.inputs.file_of(TaskKind::Train)));
        object.insert("image_names".into(), names.unwrap_or_default().into());
        object.insert("system".into(), record.and_then(|r| r.system.clone()).into());
        object.insert("id".into(), record.and_then(|r| r.id.clone()).into());
        object.insert("label".into(), record.and_then(|r| r.answer.clone()).into());
        object.insert("note".into(), record.is_none().then(|| absent(source, row.prompt)).into());
        object.insert("responses".into(), responses.into());
        if let Some(schema) = source.inputs.schema() {
            let names = schema.questions.iter().map(|question| question.name());
            let fields = names.filter_map(|name| Some(field_vote(vote.fields.get(&name)?, &name)));
            object.insert("fields".into(), fields.collect());
        }
        object.insert("visits".into(), history(source, row.prompt)?);
        let teacher_answer = source.inputs.teacher_answer(row.step, row.prompt);
        object.insert(
            "teacher".into(),
            teacher_answer.map(|answer| teacher_json(source, row.step, row.prompt, &answer)).into(),
        );
    }
    Ok(group)
}

/// The vote on one field, in the form of a group's.
fn field_vote(vote: &VoteRecord, name: &str) -> Value {
    let clusters =
        vote.clusters.iter().map(|c| json!({ "answer": c.example, "votes": c.samples.len(), "right": null }));
    json!({
        "name": name,
        "clusters": Vec::from_iter(clusters),
        "majority": vote.winner().map(|c| c.example.as_str()),
        "agreement": vote.agreement,
        "answered": vote.answered,
        "missing": vote.missing,
    })
}

/// The groups of one question, one per version that answered it, oldest first.
///
/// # Errors
/// The ledger cannot be read.
pub fn history(source: &Source, prompt: u64) -> Result<Value, ApiError> {
    let visits = source.visits()?.find_groups(prompt);
    let mut groups = Vec::with_capacity(visits.len());
    let mut last = None;
    for (step, prompt_index) in visits {
        let Some(row) = source.ledger.group(step, prompt_index)? else { continue };
        // One teacher answer is trained on in many steps; list it once.
        if last.replace(row.version) == Some(row.version) {
            continue;
        }
        let Ok(vote) = serde_json::from_str::<VoteRecord>(&row.vote) else { continue };
        groups.push(summary(source, &row, &vote, None, None));
    }
    Ok(groups.into())
}

/// Why a question and its images cannot be shown.
fn absent(source: &Source, row: u64) -> String {
    let from = source.inputs.file_of(TaskKind::Train).display();
    let skipped = source.inputs.skipped_rows().find(|(set, s)| *set == "train" && s.row == row);
    match (skipped, &source.note) {
        (Some((_, skipped)), _) => format!("question and image not shown: {skipped}"),
        (None, Some(_)) => format!("question and image not found at {from}"),
        (None, None) => format!("question and image not found: {from} no longer has row {row}"),
    }
}

fn excerpt(text: &str) -> String {
    let mut short: String = text.chars().take(EXCERPT).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}

/// A group without its texts. `right` is whether an answer matches the data's label, if it has one; it never affects
/// rewards.
fn summary(source: &Source, row: &GroupRow, vote: &VoteRecord, question: Option<&str>, change: Option<f64>) -> Value {
    let rewards: Vec<f64> = serde_json::from_str(&row.rewards).unwrap_or_default();
    let truth = source.inputs.training_label(row.prompt);
    let right = |c: &Cluster| truth.as_ref().map(|t| t.accepts_cluster(c));
    let cluster = |c: &Cluster| json!({ "answer": c.example, "votes": c.samples.len(), "right": right(c) });
    let clusters: Vec<Value> = vote.clusters.iter().map(cluster).collect();
    json!({
        "step": row.step + 1,
        "slot": row.slot,
        "row": row.prompt,
        "version": row.version,
        "worker": row.worker,
        "question": question,
        "name": source.inputs.prompt_record(row.prompt).and_then(|r| r.id.as_ref().or(r.images.first()?.path.as_ref())),
        "outcome": vote.outcome.label(),
        "agreement": vote.agreement,
        "margin": vote.margin,
        "entropy_nats": vote.entropy_nats,
        "answered": vote.answered,
        "missing": vote.missing,
        "majority": vote.winner().map(|c| c.example.as_str()),
        "right": vote.winner().and_then(right),
        "clusters": clusters,
        "rewards": rewards,
        "change": change,
        "kept": row.kept,
    })
}

/// Groups of the steps `from..until` with their votes. Groups with an unreadable vote are omitted.
fn voted(source: &Source, from: u64, until: u64) -> Result<Vec<(GroupRow, VoteRecord)>, ApiError> {
    let read = |row: GroupRow| serde_json::from_str(&row.vote).ok().map(|vote| (row, vote));
    Ok(source.ledger.groups(from, until)?.into_iter().filter_map(read).collect())
}

/// How much each group's votes changed since the question's previous visit.
fn changes(source: &Source, rows: &[(GroupRow, VoteRecord)]) -> Result<BTreeMap<(u64, u32), f64>, ApiError> {
    let before: Vec<_> = {
        let visits = source.visits()?;
        rows.iter().filter_map(|(row, vote)| Some((row, vote, visits.before(row.prompt, row.step)?))).collect()
    };
    let steps: BTreeSet<u64> = before.iter().map(|(_, _, (step, _))| *step).collect();
    let mut votes: BTreeMap<(u64, u32), VoteRecord> = BTreeMap::new();
    for step in steps {
        votes.extend(voted(source, step, step + 1)?.into_iter().map(|(row, vote)| ((row.step, row.slot), vote)));
    }
    let distance = |(row, now, earlier): (&GroupRow, &VoteRecord, (u64, u32))| {
        Some(((row.step, row.slot), moved(votes.get(&earlier)?, now)))
    };
    Ok(before.into_iter().filter_map(distance).collect())
}

/// Total variation distance between two votes, 0–1; missing answers are an answer of their own.
fn moved(a: &VoteRecord, b: &VoteRecord) -> f64 {
    let mut shares: BTreeMap<Option<&str>, [f64; 2]> = BTreeMap::new();
    for (side, vote) in [a, b].into_iter().enumerate() {
        let pool = f64::from(vote.pool().max(1));
        for c in &vote.clusters {
            shares.entry(Some(&c.key)).or_default()[side] += c.samples.len() as f64 / pool;
        }
        shares.entry(None).or_default()[side] += f64::from(vote.missing) / pool;
    }
    shares.values().map(|[x, y]| (x - y).abs()).sum::<f64>() / 2.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    fn votes(answers: &[&str]) -> VoteRecord {
        let answers: Vec<Option<String>> = answers.iter().map(|a| (!a.is_empty()).then(|| (*a).to_owned())).collect();
        vote(&answers, &VoteRule::default())
    }

    #[test]
    fn a_change_is_the_share_of_votes_that_moved() {
        let a = votes(&["1", "1", "2", "2"]);
        assert_eq!(moved(&a, &a), 0.0);
        assert_eq!(moved(&a, &votes(&["1", "1", "1", "2"])), 0.25);
        assert_eq!(moved(&a, &votes(&["3", "3", "3", "3"])), 1.0);
        assert_eq!(moved(&a, &votes(&["1", "1", "", ""])), 0.5);
    }
}
