//! Rewrites a generation's pseudo-labels, and the responses that are trained on, to follow the known labels.

use super::Summary;
use super::review::{Guess, Review};
use crate::fusion::Fusion;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::pool::{Answer, Labelled, training_record, with_pseudo_label};
use crate::scores::Scores;
use crate::teacher_answer::{Ballot, FinalLabel, Pooled, Response, TeacherAnswer};
use quorum_core::RunConfig;
use quorum_core::fusion::differ;
use quorum_core::pool::selected;
use quorum_core::vote::{Outcome, VoteRule, vote_with};
use std::borrow::Borrow;
use std::collections::{BTreeMap, HashMap};

/// This many known labels on rows where the voters differ settle whom to trust.
const SETTLING: usize = 10;

/// `labelled` is the pool stage's result for `answered`.
pub(crate) fn applied(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
    labelled: Labelled,
) -> Result<Labelled, NoSuchTask> {
    let Labelled { lessons: mut pooled, mut fusion, .. } = labelled;
    let mut review = Review::new(inputs, config, answered, &pooled, fusion.as_ref())?;
    let unused = review.decide(&inputs.known_labels);
    let guesses = Vec::from_iter(pooled.iter().filter_map(|(row, _)| review.guess(*row)));
    let (rows, spreads, estimate) = (guesses.len(), review.spreads(), review.estimate());
    let mut summary = Summary { rows, unused, spreads, estimate, ..Summary::default() };
    let usual = usual_responses(&pooled);
    select(&mut pooled, &guesses, config.pool.keep);
    for (((_, label), (_, raw)), guess) in pooled.iter_mut().zip(answered).zip(&guesses) {
        *label = relabelled(inputs, config, (label, raw.borrow()), guess, &usual)?;
        summary.by_person.extend(guess.by_person.then_some(guess.row));
        summary.corrected += usize::from(guess.by_person && guess.changed);
        summary.dropped += usize::from(guess.by_person && guess.answer.is_none());
        summary.changed += usize::from(!guess.by_person && guess.changed);
        summary.unused += usize::from(guess.by_person && guess.answer.is_some() && !label.is_trained_on());
    }
    fusion.iter_mut().for_each(|fusion| reweigh(fusion, &review, &pooled, &guesses));
    Ok(Labelled { lessons: pooled, fusion, known: Some(summary) })
}

/// A sampled response for each answer's key.
fn usual_responses(pooled: &[(u64, TeacherAnswer)]) -> HashMap<String, Response> {
    let voted =
        pooled.iter().rev().map(|(_, label)| label).filter(|label| label.scores.is_none() && label.is_trained_on());
    voted.filter_map(|label| label.vote.majority.clone().zip(label.response.clone())).collect()
}

/// Ranks each answer's rows again by their new confidence. A person's rows are kept in any case, so they take no other row's place.
fn select(pooled: &mut [(u64, TeacherAnswer)], guesses: &[Guess], keep: f32) {
    let mut by_answer = BTreeMap::<_, Vec<_>>::new();
    for ((_, teacher_answer), guess) in pooled.iter_mut().zip(guesses).filter(|(_, guess)| !guess.by_person) {
        if let Some(Pooled::Label(label)) = &mut teacher_answer.pool
            && label.rank > 0
        {
            by_answer.entry((guess.pool, guess.answer_id)).or_default().push((guess.confidence, label));
        }
    }
    for mut labels in by_answer.into_values() {
        labels.sort_by(|a, b| b.0.total_cmp(&a.0));
        let of = labels.len() as u32;
        for (rank, (_, label)) in (1..).zip(labels) {
            (label.rank, label.of, label.kept) = (rank, of, rank <= selected(keep, of));
        }
    }
}

/// The row's teacher answer, voting for the guess. The evidence for the label-free pseudo-label stays as it is.
fn relabelled(
    inputs: &RunInputs,
    config: &RunConfig,
    (pooled, raw): (&TeacherAnswer, &TeacherAnswer),
    guess: &Guess,
    usual: &HashMap<String, Response>,
) -> Result<TeacherAnswer, NoSuchTask> {
    let name = if guess.changed || guess.by_person { guess.answer } else { pooled.answer() };
    let known =
        Some(FinalLabel { answer: name.map(str::to_owned), confidence: guess.confidence, by_person: guess.by_person });
    let kept = guess.by_person || pooled.pseudo_label().map_or(pooled.vote.outcome.has_winner(), |label| label.kept);
    let mut result = TeacherAnswer { known, ..pooled.clone() };
    if !guess.by_person && !guess.changed && kept == pooled.vote.outcome.has_winner() {
        return Ok(result);
    }
    let Some(name) = name else {
        result.vote.outcome =
            if result.vote.majority.take().is_some() { Outcome::NoMajority } else { result.vote.outcome };
        result.response.iter_mut().for_each(|response| response.paid = false);
        return Ok(result);
    };
    let record = training_record(inputs, guess.row)?;
    let one = vote_with(
        &[Some(name.to_owned())],
        &VoteRule { min_votes: 1, ..VoteRule::default() },
        &inputs.grader(Some(record)),
    );
    let cluster = one.clusters.first();
    let spelled =
        (config.imitates() && inputs.processor().is_some()).then(|| inputs.spelled_response(name)).transpose()?;
    let responses = Vec::from_iter(cluster.and_then(|cluster| usual.get(&cluster.key)).or(spelled.as_ref()));
    // A row without a vote of its own is treated as scored.
    let is_empty = pooled.vote.pool() == 0 || pooled.vote.clusters.is_empty() && !raw.ballots.is_empty();
    let scores =
        pooled.scores.clone().or(is_empty.then(|| Scores { answers: vec![(name.into(), 1.0)], coverage: 1.0 }));
    let source =
        TeacherAnswer { scores, response: raw.response.clone(), ballots: raw.ballots.clone(), ..pooled.clone() };
    let vote = if is_empty { one.clone() } else { pooled.vote.clone() };
    let chosen = Some((&Answer { name, cluster, responses }, kept));
    let TeacherAnswer { vote, response, .. } = with_pseudo_label(inputs, config, (record, &source), vote, chosen)?;
    let fits = |response: &Response| response.tokens.len() <= config.rollout.max_new_tokens as usize;
    (result.vote, result.response) = (vote, response.map(|r| Response { paid: r.paid && fits(&r), ..r }));
    if guess.by_person {
        result.vote.agreement = 1.0;
    }
    Ok(result)
}

fn reweigh(fusion: &mut Fusion, review: &Review, pooled: &[(u64, TeacherAnswer)], guesses: &[Guess]) {
    let by_person = || pooled.iter().zip(guesses).filter(|(_, guess)| guess.by_person);
    fusion.known_labels = by_person().count();
    for (pool, weighed) in fusion.questions.iter_mut().enumerate() {
        weighed.known_weights = review.weights(pool, &weighed.weighing.weights);
        let settles = |((_, label), guess): &(&(u64, TeacherAnswer), &Guess)| {
            guess.pool == pool && differ(label.ballots.iter().filter_map(Ballot::answer))
        };
        if weighed.known_weights.is_some() && by_person().filter(settles).count() >= SETTLING {
            weighed.weighing.doubt = None;
        }
    }
}
