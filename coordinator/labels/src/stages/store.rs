//! Turns the finished table into what the ledger stores and training reads: for each row, a vote whose majority is
//! the label, the evidence for it, and a response that gives it.

use super::responses::{Target, training_response};
use crate::inputs::NoSuchTask;
use crate::scores::Scores;
use crate::table::{Pool, Row, Table, spell};
use crate::teacher_answer::{Ballot, Pooled, Response, TeacherAnswer};
use quorum_core::answer::Grader;
use quorum_core::pool::{Candidate, PseudoLabel};
use quorum_core::spelling::mode;
use quorum_core::vote::{Cluster, Outcome, VoteRecord, VoteRule, vote_with};
use std::collections::HashMap;

/// Number of scores kept with each teacher answer, for display.
const SHOWN: usize = 4;

/// How the sampled responses of a pool give one answer.
struct Sampled<'a> {
    /// The first cluster that gave it.
    cluster: &'a Cluster,
    /// Its most frequent whole response.
    usual: Option<&'a Response>,
}

/// One teacher answer for each row, in row order.
///
/// # Errors
/// A label cannot be tokenised.
pub(crate) fn to_teacher_answers(table: &Table) -> Result<Vec<(u64, TeacherAnswer)>, NoSuchTask> {
    let mut all = Vec::new();
    for pool in &table.pools {
        let writer = Writer { table, pool, sampled: collect_sampled(pool) };
        for row in &pool.rows {
            all.push((row.record.row, writer.write(row)?));
        }
    }
    all.sort_by_key(|(row, _)| *row);
    Ok(all)
}

fn collect_sampled<'a>(pool: &Pool<'a>) -> HashMap<usize, Sampled<'a>> {
    let mut sampled = HashMap::new();
    let mut responses = HashMap::<usize, Vec<&Response>>::new();
    for row in pool.rows.iter().filter(|row| row.is_voted()) {
        for (&(answer, _), cluster) in row.own.iter().zip(&row.stored.vote.clusters) {
            sampled.entry(answer).or_insert(Sampled { cluster, usual: None });
            responses.entry(answer).or_default().extend(row.stored.whole_response_in(cluster));
        }
    }
    for (answer, sampled) in &mut sampled {
        let responses = &responses[answer];
        let usual = mode(responses.iter().map(|response| &response.tokens)).map(|(tokens, _)| tokens);
        sampled.usual = responses.iter().copied().find(|response| Some(&response.tokens) == usual);
    }
    sampled
}

struct Writer<'a> {
    table: &'a Table<'a>,
    pool: &'a Pool<'a>,
    sampled: HashMap<usize, Sampled<'a>>,
}

impl Writer<'_> {
    fn write(&self, row: &Row) -> Result<TeacherAnswer, NoSuchTask> {
        let rule = &self.table.config.vote;
        let grader = self.table.inputs.grader(Some(row.record));
        let mut scores = self.name_scores(row);
        let mut vote = match &scores {
            Some(scores) => scores.vote(scores.draw(0.0, 0.0), rule, &grader),
            None => row.stored.vote.recounted(rule),
        };
        let target = self.elect_label(row, &mut vote, &grader);
        let response = training_response(self.table, row, &vote, &target)?;
        if let Some(scores) = &mut scores {
            scores.answers.truncate(SHOWN);
        }
        let pooled = match &row.pooled {
            None => Pooled::Off,
            Some(Err(why)) => Pooled::Skipped(*why),
            Some(Ok(label)) => Pooled::Label(self.name_evidence(row, label)),
        };
        Ok(TeacherAnswer {
            vote,
            response,
            scores,
            features: None,
            ballots: self.shorten_ballots(row),
            pool: Some(pooled),
            known: row.known.as_ref().map(|known| known.label.clone()),
        })
    }

    /// Makes the row's label the majority of its vote, unless the row keeps the teacher's own answer.
    fn elect_label<'a>(&'a self, row: &'a Row, vote: &mut VoteRecord, grader: &Grader) -> Target<'a> {
        let known = row.known.as_ref().filter(|known| known.label.by_person || known.changed);
        let by_person = known.is_some_and(|known| known.label.by_person);
        let is_kept = by_person || row.pseudo_label().map_or(vote.outcome.has_winner(), |label| label.kept);
        let pooled = row.pseudo_label().map(|label| label.candidates[0].answer);
        let sampled = known.map_or(pooled, |known| known.answer).and_then(|answer| self.sampled.get(&answer));
        let target = Target {
            known: known.and_then(|known| known.label.answer.as_deref()),
            usual: sampled.and_then(|sampled| sampled.usual),
        };
        if known.is_some() && target.known.is_none() {
            // No answer fits.
            if vote.majority.take().is_some() {
                vote.outcome = Outcome::NoMajority;
            }
            return target;
        }
        let Some(name) = target.known.or(pooled.map(|answer| self.name(row, answer))) else { return target };

        let alone = vote_with(&[Some(name.to_owned())], &VoteRule { min_votes: 1, ..VoteRule::default() }, grader);
        let first_sampled = sampled.filter(|_| known.is_none()).map(|sampled| sampled.cluster);
        let cluster = first_sampled.or(alone.clusters.first()).cloned();
        let key = cluster.as_ref().map(|cluster| cluster.key.clone());
        if vote.pool() == 0 {
            *vote = alone;
        } else if !row.is_voted() {
            vote.clusters = alone.clusters;
        } else if let Some(absent) = cluster.filter(|new| vote.clusters.iter().all(|own| own.key != new.key)) {
            vote.clusters.push(Cluster { samples: Vec::new(), ..absent });
        }
        set_majority(vote, key.filter(|_| is_kept));
        if by_person {
            vote.agreement = 1.0;
        }
        target
    }

    fn name<'a>(&'a self, row: &'a Row, answer: usize) -> &'a str {
        spell(answer, &row.spellings, &self.pool.answers)
    }

    fn name_scores(&self, row: &Row) -> Option<Scores> {
        if row.ballots.is_empty() {
            return row.stored.scores.clone();
        }
        let answers = Vec::from_iter(row.own.iter().map(|&(answer, p)| (self.name(row, answer).to_owned(), p)));
        (!answers.is_empty()).then_some(Scores { answers, coverage: 1.0 })
    }

    /// Each voter's likeliest answer, or why it has none.
    fn shorten_ballots(&self, row: &Row) -> Vec<Ballot> {
        let mut ballots = Vec::new();
        for (stored, numbered) in row.stored.ballots.iter().zip(&row.ballots) {
            let first = match self.table.config.pool.keeps_spellings() {
                true => stored.answers.first().cloned(),
                false => numbered.answers.first().map(|&(answer, p)| (self.name(row, answer).to_owned(), p)),
            };
            ballots.push(Ballot { answers: Vec::from_iter(first), error: stored.error.clone(), ..Ballot::default() });
        }
        ballots
    }

    /// Replaces the answers' numbers with names, and the neighbours' places with rows of the data.
    fn name_evidence(&self, row: &Row, label: &PseudoLabel) -> PseudoLabel<String> {
        let name_candidate = |candidate: &Candidate<usize>| Candidate {
            answer: self.name(row, candidate.answer).to_owned(),
            own: candidate.own,
            share: candidate.share,
            corrected: candidate.corrected,
            confidence: candidate.confidence,
        };
        let name_neighbour = |&(at, cosine): &(u64, f32)| (self.pool.rows[at as usize].record.row, cosine);
        PseudoLabel {
            candidates: label.candidates.iter().map(name_candidate).collect(),
            neighbours: label.neighbours.iter().map(name_neighbour).collect(),
            alone: label.alone,
            uncorrected: label.uncorrected,
            rank: label.rank,
            of: label.of,
            kept: label.kept,
        }
    }
}

fn set_majority(vote: &mut VoteRecord, key: Option<String>) {
    vote.majority = key;
    vote.outcome = match (vote.majority.is_some(), vote.outcome.has_winner()) {
        (true, false) => Outcome::Used,
        (true, true) if vote.winner().is_some_and(|winner| winner.samples.is_empty()) => Outcome::Used,
        (false, true) => Outcome::BelowThreshold,
        _ => vote.outcome,
    };
}
