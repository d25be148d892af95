//! Turns the teacher's answers to all questions into pseudo-labels with [`quorum_core::pool`]. Pure.

use super::ballot::{Ballot, question};
use super::fusion::{Fusion, fused};
use super::inputs::{NoSuchTask, RunInputs};
use super::known::{self, Summary};
use super::teacher_answer::{Pooled, Response, TeacherAnswer};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorum_cluster::member::cores;
use quorum_core::RunConfig;
use quorum_core::pool::{Candidate, Features, PseudoLabel, Row, pseudo_labels};
use quorum_core::spelling::mode;
use quorum_core::vote::{Cluster, Outcome, VoteRecord};
use quorum_data::Record;
use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

/// Number of scores kept with each teacher answer, for display.
const SHOWN: usize = 4;

/// Encodes features for the ledger. `None` if they are unusable.
pub fn encoded(features: &[f32]) -> Option<String> {
    Features::new(features).map(|features| BASE64_STANDARD.encode(features.to_bytes()))
}

pub(super) fn decoded(features: &Option<String>) -> Option<Features> {
    Features::from_bytes(&BASE64_STANDARD.decode(features.as_ref()?).ok()?)
}

pub(super) fn training_record(inputs: &RunInputs, row: u64) -> Result<&Record, NoSuchTask> {
    let missing = || NoSuchTask::new(format!("the training data has no row {row}; give its path with --data"));
    inputs.training_record(row).ok_or_else(missing)
}

pub(super) fn number<K: Hash + Eq>(numbers: &mut HashMap<K, usize>, key: K) -> usize {
    let next = numbers.len();
    *numbers.entry(key).or_insert(next)
}

/// One distinct answer to a question, across all rows with that question.
#[derive(Default)]
pub(super) struct Answer<'a> {
    pub name: &'a str,
    /// The first cluster that gave this answer.
    pub cluster: Option<&'a Cluster>,
    /// The sampled responses that give it.
    pub responses: Vec<&'a Response>,
}

/// A note if the stage will take long for this many rows. It needs 1.5 CPU-milliseconds a row on a slow core.
pub fn slow_note(rows: usize) -> Option<String> {
    let seconds = 1.5e-3 * rows as f64 / cores() as f64;
    (seconds > 5.0).then(|| {
        format!("comparing the images of {rows} rows, which takes up to {} …", quorum_core::text::duration(seconds))
    })
}

/// Pseudo-labels one teacher generation under `config`. `answered` must be in row order, which is preserved.
///
/// # Errors
/// A row is not in the data, or a choice cannot be tokenised.
pub fn pooled(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
) -> Result<Vec<(u64, TeacherAnswer)>, NoSuchTask> {
    pooled_and_fused(inputs, config, answered).map(|pooled| pooled.lessons)
}

/// The pool stage's output for one generation.
pub struct Labelled {
    pub lessons: Vec<(u64, TeacherAnswer)>,
    /// In a run with voters.
    pub fusion: Option<Fusion>,
    /// In a run with known labels.
    pub known: Option<Summary>,
}

/// Like [`pooled`], but also returns the voter weights.
///
/// # Errors
/// As for [`pooled`].
pub fn pooled_and_fused(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
) -> Result<Labelled, NoSuchTask> {
    let threads = cores();
    let (lessons, fusion) = match config.teacher.has_voters() {
        false => (of_pool(inputs, config, answered, threads)?, None),
        true => {
            let (teacher_answers, fusion) = fused(inputs, config, answered, threads)?;
            (of_pool(inputs, config, &teacher_answers, threads)?, Some(fusion))
        }
    };
    let labelled = Labelled { lessons, fusion, known: None };
    if inputs.known_labels.is_empty() { Ok(labelled) } else { known::applied(inputs, config, answered, labelled) }
}

fn of_pool(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
    threads: usize,
) -> Result<Vec<(u64, TeacherAnswer)>, NoSuchTask> {
    let (mut questions, mut numbers, mut answers) = (HashMap::new(), HashMap::new(), Vec::<Answer>::new());
    let (mut rows, mut own) = (Vec::new(), Vec::new());
    for (row, teacher_answer) in answered {
        let teacher_answer: &TeacherAnswer = teacher_answer.borrow();
        let record = training_record(inputs, *row)?;
        let question = number(&mut questions, question(record));
        let mut probabilities = Vec::new();
        for (key, name, cluster, p) in answer_probabilities(teacher_answer) {
            let at = number(&mut numbers, (question, key));
            if at == answers.len() {
                answers.push(Answer { name, cluster, ..Answer::default() });
            }
            answers[at].responses.extend(cluster.and_then(|cluster| response_of(teacher_answer, cluster)));
            probabilities.push((at, p));
        }
        let vote = match &teacher_answer.scores {
            Some(scores) => scores.vote(scores.draw(0.0, 0.0), &config.vote, &inputs.grader(Some(record))),
            None => teacher_answer.vote.recounted(&config.vote),
        };
        // The pool can break a tie, but does not overrule the filters of `[vote]`.
        let eligible =
            vote.outcome.has_winner() || vote.outcome == Outcome::Tie && vote.agreement >= config.vote.band_low;
        let features = decoded(&teacher_answer.features);
        rows.push(Row { question, answers: probabilities, voted: teacher_answer.scores.is_none(), eligible, features });
        own.push((*row, record, teacher_answer, vote));
    }
    let labels = match config.pool.is_on() {
        true => pseudo_labels(&rows, &config.pool, threads).into_iter().map(Some).collect(),
        false => vec![None; rows.len()],
    };
    answers.iter_mut().for_each(Answer::keep_usual_response);
    let derive = |((row, record, teacher_answer, vote), label): (
        (u64, &Record, &TeacherAnswer, VoteRecord),
        Option<Result<PseudoLabel, _>>,
    )| {
        let chosen = label.as_ref().and_then(|l| l.as_ref().ok()).map(|l| (&answers[l.candidates[0].answer], l.kept));
        let mut derived = with_pseudo_label(inputs, config, (record, teacher_answer), vote, chosen)?;
        let named = |label| Pooled::Label(named(label, &answers, |at| answered[at as usize].0));
        derived.pool = Some(label.map_or(Pooled::Off, |label| label.map_or_else(Pooled::Skipped, named)));
        Ok((row, derived))
    };
    own.into_iter().zip(labels).map(derive).collect()
}

/// Key, name, cluster and probability of each answer, the likeliest first.
fn answer_probabilities(teacher_answer: &TeacherAnswer) -> Vec<(&str, &str, Option<&Cluster>, f32)> {
    let share = |cluster: &Cluster| cluster.samples.len() as f32 / teacher_answer.vote.pool() as f32;
    match &teacher_answer.scores {
        Some(scores) => scores.answers.iter().map(|(name, p)| (name.as_str(), name.as_str(), None, *p)).collect(),
        None => teacher_answer
            .vote
            .clusters
            .iter()
            .map(|c| (c.key.as_str(), c.example.as_str(), Some(c), share(c)))
            .collect(),
    }
}

/// The teacher's response, if it is not truncated and belongs to `cluster`.
fn response_of<'a>(teacher_answer: &'a TeacherAnswer, cluster: &Cluster) -> Option<&'a Response> {
    teacher_answer.response.as_ref().filter(|response| !response.cut && cluster.samples.contains(&response.sample))
}

impl Answer<'_> {
    fn keep_usual_response(&mut self) {
        let usual = mode(self.responses.iter().map(|response| &response.tokens)).map(|(tokens, _)| tokens);
        self.responses =
            Vec::from_iter(self.responses.iter().copied().find(|response| Some(&response.tokens) == usual));
    }
}

/// Rewrites a teacher answer to vote for the pool's `chosen` answer, if any. It is trained on only if the pool selected it.
pub(super) fn with_pseudo_label(
    inputs: &RunInputs,
    config: &RunConfig,
    (record, teacher_answer): (&Record, &TeacherAnswer),
    mut vote: VoteRecord,
    chosen: Option<(&Answer, bool)>,
) -> Result<TeacherAnswer, NoSuchTask> {
    if let Some((answer, selected)) = chosen {
        let key = match (&teacher_answer.scores, answer.cluster) {
            (Some(scores), _) => {
                vote.clusters = scores.vote(answer.name, &config.vote, &inputs.grader(Some(record))).clusters;
                vote.clusters.first().map(|cluster| cluster.key.clone())
            }
            (None, cluster) => {
                let absent = cluster.filter(|new| vote.clusters.iter().all(|own| own.key != new.key));
                vote.clusters.extend(absent.map(|new| Cluster { samples: Vec::new(), ..new.clone() }));
                cluster.map(|cluster| cluster.key.clone())
            }
        };
        vote.majority = key.filter(|_| selected);
        vote.outcome = match (vote.majority.is_some(), vote.outcome.has_winner()) {
            (true, false) => Outcome::Used,
            (true, true) if vote.winner().is_some_and(|winner| winner.samples.is_empty()) => Outcome::Used,
            (false, true) => Outcome::BelowThreshold,
            _ => vote.outcome,
        };
    }
    let rewarded = |response: &Response| Response { paid: true, ..response.clone() };
    let unrewarded = || teacher_answer.response.clone().map(|response| Response { paid: false, ..response });
    let response = match (&teacher_answer.scores, vote.winner()) {
        _ if !config.imitates() => None,
        (Some(_), _) => match vote.clusters.first().filter(|_| inputs.processor().is_some()) {
            Some(one) if !teacher_answer.ballots.is_empty() => {
                let response = voters_response(inputs, (record, &teacher_answer.ballots), &one.example)?;
                Some(Response { paid: response.paid && vote.outcome.has_winner(), ..response })
            }
            Some(one) => Some(Response { paid: vote.outcome.has_winner(), ..inputs.spelled_response(&one.example)? }),
            None => None,
        },
        (None, None) => unrewarded(),
        (None, Some(winner)) => {
            // A bare answer can be reused for any image, but reasoning applies only to its own.
            let usual = chosen.filter(|_| config.vote.extract.whole).and_then(|(answer, _)| answer.responses.first());
            let sample = winner.samples.first().copied().unwrap_or(vote.pool());
            usual
                .map(|usual| Response { sample, ..rewarded(usual) })
                .or(response_of(teacher_answer, winner).map(rewarded))
                .or_else(unrewarded)
        }
    };
    let mut scores = teacher_answer.scores.clone();
    scores.iter_mut().for_each(|scores| scores.answers.truncate(SHOWN));
    let ballots = teacher_answer.ballots.iter().map(|ballot| Ballot { response: None, ..ballot.clone() }).collect();
    Ok(TeacherAnswer { response, scores, ballots, ..TeacherAnswer::of(vote) })
}

/// The training response for a fused label: the label as the model spells it or, with reasoning, the first voter's
/// response that gives the label. It is not trained on if it is too long, or if no voter's reasoning gives the label.
fn voters_response(
    inputs: &RunInputs,
    (record, ballots): (&Record, &[Ballot]),
    label: &str,
) -> Result<Response, NoSuchTask> {
    let (config, grader) = (&inputs.config, inputs.grader(Some(record)));
    let gives = |text: &&String| config.vote.answer(text).is_some_and(|answer| grader.same(&answer, label));
    let reasoned = ballots.iter().filter_map(|ballot| ballot.response.as_ref()).find(gives).and_then(|text| {
        Some(Response { sample: 0, tokens: inputs.tokens_of(text)?, text: text.clone(), paid: true, cut: false })
    });
    let response = reasoned.map_or_else(|| inputs.spelled_response(label), Ok)?;
    let rewarded = (config.vote.extract.whole || gives(&&response.text))
        && response.tokens.len() <= config.rollout.max_new_tokens as usize;
    Ok(Response { paid: rewarded, ..response })
}

/// Replaces answer ids with names, and neighbour indices with data rows.
fn named(label: PseudoLabel, answers: &[Answer], row: impl Fn(u64) -> u64) -> PseudoLabel<String> {
    let PseudoLabel { candidates, neighbours, alone, uncorrected, rank, of, kept: selected } = label;
    let name = |Candidate { answer, own, share, corrected, confidence }: Candidate<usize>| Candidate {
        answer: answers[answer].name.to_owned(),
        own,
        share,
        corrected,
        confidence,
    };
    let neighbours = neighbours.into_iter().map(|(at, cosine)| (row(at), cosine)).collect();
    PseudoLabel {
        candidates: candidates.into_iter().map(name).collect(),
        neighbours,
        alone,
        uncorrected,
        rank,
        of,
        kept: selected,
    }
}
