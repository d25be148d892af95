//! Turns the finished table into what the ledger stores and training reads: for each row, a vote whose majority is
//! the label, the evidence for it, and a response that gives it.

use super::responses::{Target, make_training_response};
use crate::inputs::NoSuchTask;
use crate::scores::{Scores, vote_alone};
use crate::table::{Pool, RevisedLabel, Row, Table, spell};
use crate::teacher_answer::{Ballot, Pooled, Response, TeacherAnswer};
use quorum_core::answer::Grader;
use quorum_core::fusion::voter::Voter;
use quorum_core::pool::{Candidate, PseudoLabel};
use quorum_core::spelling::mode;
use quorum_core::vote::{Cluster, Outcome, VoteRecord};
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
    let voters = Voter::all(table.config).unwrap_or_default();
    let student = voters.iter().position(|voter| voter.is_start);
    let mut all = Vec::new();
    for pool in &table.pools {
        let is_text = pool.open_field().is_some_and(|field| field.is_free_text());
        let student = student.filter(|_| is_text);
        let own_spellings = student.map(|voter| pool.list_usual_spellings(voter)).unwrap_or_default();
        let writer = Writer { table, pool, sampled: collect_sampled(pool), student, own_spellings };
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

/// Turns the rows of one pool into teacher answers.
struct Writer<'a> {
    table: &'a Table<'a>,
    pool: &'a Pool<'a>,
    sampled: HashMap<usize, Sampled<'a>>,
    /// The voter that is taught its own spellings, and its usual ones.
    student: Option<usize>,
    own_spellings: HashMap<usize, &'a str>,
}

impl Writer<'_> {
    fn write(&self, row: &Row) -> Result<TeacherAnswer, NoSuchTask> {
        let rule = &self.table.config.vote;
        let grader = self.table.inputs.grader(Some(row.record));
        let mut scores = self.name_scores(row);
        let mut vote = match &scores {
            Some(scores) => scores.vote(scores.likeliest(), rule, &grader),
            None => row.stored.vote.recounted(rule),
        };
        let target = self.elect_label(row, &mut vote, &grader);
        let response = make_training_response(self.table, row, &vote, &target)?;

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
            item_shares: row.item_shares.clone(),
            own_spelling: self.find_own_spelling(row),
            is_disputed: row.is_disputed(),
        })
    }

    /// A person's label is taught as they wrote it.
    fn find_own_spelling(&self, row: &Row) -> Option<String> {
        let student = self.student.filter(|_| !row.is_by_person())?;
        let answer = match &row.known {
            Some(known) => known.answer?,
            None => row.label_free.first()?.0,
        };
        let spelling = row.find_spelling(student, answer).or(self.own_spellings.get(&answer).copied())?;
        (spelling != self.name(row, answer)).then(|| spelling.to_owned())
    }

    /// Makes the row's label the majority of its vote, unless the row keeps the teacher's own answer.
    fn elect_label<'a>(&'a self, row: &'a Row, vote: &mut VoteRecord, grader: &Grader) -> Target<'a> {
        if let Some(known) = &row.known
            && (known.label.by_person || known.changed)
        {
            return self.elect_known_label(row, known, vote, grader);
        }
        let Some(label) = row.pseudo_label() else { return Target { known: None, usual: None } };

        let answer = label.candidates[0].answer;
        let sampled = self.sampled.get(&answer);
        let alone = vote_alone(self.name(row, answer), grader);
        let key = add_label_to_vote(row, vote, alone, sampled.map(|sampled| sampled.cluster));
        set_majority(vote, if label.kept { key } else { None });
        Target { known: None, usual: sampled.and_then(|sampled| sampled.usual) }
    }

    /// For a row that a person labelled, or whose label the known ones changed.
    fn elect_known_label<'a>(
        &'a self,
        row: &Row,
        known: &'a RevisedLabel,
        vote: &mut VoteRecord,
        grader: &Grader,
    ) -> Target<'a> {
        let usual = known.answer.and_then(|answer| self.sampled.get(&answer)?.usual);
        let Some(name) = &known.label.answer else {
            // No answer fits.
            if vote.majority.take().is_some() {
                vote.outcome = Outcome::NoMajority;
            }
            return Target { known: None, usual };
        };

        let is_selected = row.pseudo_label().map_or(vote.outcome.has_winner(), |label| label.kept);
        let is_kept = known.label.by_person || is_selected;
        let key = add_label_to_vote(row, vote, vote_alone(name, grader), None);
        set_majority(vote, if is_kept { key } else { None });
        if known.label.by_person {
            vote.agreement = 1.0;
        }
        Target { known: Some(name), usual }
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
        for (voter, (stored, numbered)) in row.stored.ballots.iter().zip(&row.ballots).enumerate() {
            let first = stored.answers.first().cloned();
            let values = &self.pool.values;
            let misfit = match &values.lists {
                Some(reader) => match row.lists.iter().find(|list| list.voter == voter) {
                    Some(list) if row.own.is_empty() && list.weight == 0.0 => Some("its weight is 0".to_owned()),
                    Some(_) if row.own.is_empty() => Some("too few voters have any of its items".to_owned()),
                    Some(list) => reader.explain_gap(list),
                    None => stored.answer().map(|_| "its list has the confidence 0".to_owned()),
                },
                None if numbered.answers.is_empty() => values.explain_misfit(voter, stored),
                None => None,
            };
            ballots.push(Ballot {
                answers: Vec::from_iter(first),
                error: stored.error.clone().or(misfit),
                ..Ballot::default()
            });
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

/// Makes sure that a row's vote has a cluster for its label, and returns that cluster's key. `alone` is the vote of
/// the label by itself, and `sampled` a cluster in which the teacher gave the label for any row.
fn add_label_to_vote(row: &Row, vote: &mut VoteRecord, alone: VoteRecord, sampled: Option<&Cluster>) -> Option<String> {
    let cluster = sampled.or(alone.clusters.first()).cloned();
    let key = cluster.as_ref().map(|cluster| cluster.key.clone());
    if vote.pool() == 0 {
        *vote = alone;
    } else if !row.is_voted() {
        vote.clusters = alone.clusters;
    } else if let Some(cluster) = cluster
        && vote.clusters.iter().all(|own| own.key != cluster.key)
    {
        vote.clusters.push(Cluster { samples: Vec::new(), ..cluster });
    }
    key
}

/// Sets or removes a vote's majority, and makes its outcome agree.
fn set_majority(vote: &mut VoteRecord, key: Option<String>) {
    let had_winner = vote.outcome.has_winner();
    vote.majority = key;
    if vote.majority.is_some() {
        let was_never_sampled = vote.winner().is_some_and(|winner| winner.samples.is_empty());
        if !had_winner || was_never_sampled {
            vote.outcome = Outcome::Used;
        }
    } else if had_winner {
        vote.outcome = Outcome::BelowThreshold;
    }
}
