//! Validates a submitted group against its lease, recounts its vote and computes its rewards. Pure.

use crate::evaluate::Graded;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::objects;
use crate::reward::{Due, group_rewards, teacher_rewards};
use crate::sample_only::SampleOnly;
use crate::scores::Scores;
use crate::speller::Candidates;
use crate::teacher_answer::{Response, TeacherAnswer};
use crate::vocabulary::{Impossible, Vocabulary};
use quorum_core::Task;
use quorum_core::group::Group;
use quorum_core::reward::RewardSource;
use quorum_core::seed::Stream;
use quorum_core::task::TaskKind;
use quorum_core::types::{Completion, Finish, Span};
use quorum_core::vote::{self, VoteRecord};
use quorum_proto::v1;
use quorum_proto::wire::WireError;

/// Upper bound on the decoded bytes of one token. A longer text cannot have come from the response's tokens.
const BYTES_A_TOKEN: usize = 256;
/// How far above 0 rounding may push a log-prob.
const LOGPROB_SLACK: f32 = 1e-3;
/// No sampler draws a token with probability e^-1000, and lower log-probs would corrupt sums.
const LEAST_LOGPROB: f32 = -1e3;

/// (step, prompt index, row, version) of a group.
type Address = (u64, u32, u64, u64);

/// Why a group is invalid. Reported to its worker, the log and the user.
#[derive(Debug, thiserror::Error)]
pub enum Wrong {
    #[error(transparent)]
    Message(#[from] WireError),
    #[error(transparent)]
    Task(#[from] NoSuchTask),
    #[error("the vote of slot {slot} does not follow from its texts: recount {recount}, submitted {submitted}")]
    Vote { slot: u32, recount: String, submitted: String },
    #[error("(step, slot, row, version) {named:?} was submitted for a lease of {leased:?}")]
    Address { named: Address, leased: Address },
    #[error("(sample, view) {given:?} were submitted, the lease asks for {wanted:?}")]
    Samples { given: Vec<(u32, u32)>, wanted: Vec<(u32, u32)> },
    #[error("sample {sample} has {tokens} tokens, finish {finish:?}; the limit is {most}")]
    Length { sample: u32, tokens: usize, finish: Finish, most: usize },
    #[error("sample {sample} needs {tokens} log-probs from {least} to 0", least = LEAST_LOGPROB)]
    LogProbs { sample: u32, tokens: usize },
    #[error("the text of sample {sample} is longer than its tokens can be")]
    Text { sample: u32 },
    #[error("sample {sample} is judged with more than {most}")]
    Judged { sample: u32, most: f32 },
    #[error(
        "sample {sample} names other weights than version {version}: they must rise along its tokens, up to version \
         {newest}"
    )]
    Spans { sample: u32, version: u64, newest: u64 },
    #[error("the lease asks for the log-probs of {0} candidates; a worker of an older release cannot score them")]
    Scores(usize),
    #[error(transparent)]
    Token(#[from] Impossible),
}

/// A validated group, ready to be recorded.
#[derive(Debug, Clone)]
pub enum Checked {
    /// A training group with its rewards.
    Train(Group),
    Eval(Graded),
    /// A teacher answer, or the vote of a spelling, blind or anchor task, with the number of response tokens.
    Taught(TeacherAnswer, u64),
}

/// Validates `group` against its lease (INV-2), checks its vote, and returns the answers extracted from its texts.
///
/// # Errors
/// What is wrong with the group, naming the field.
pub fn read(inputs: &RunInputs, task: Task, version: u64, group: &Group) -> Result<Vec<Option<String>>, Wrong> {
    let record = inputs.record(task)?;
    shape(inputs, task, version, record.row, group)?;
    let rule = &inputs.config.vote;
    let answers = vote::answers(&group.completions, rule, task.purpose.truncated(&inputs.config));
    let recount = vote::vote(&answers, rule);
    if recount != group.vote {
        let describe = |vote: &VoteRecord| format!("{:?} {:?}", vote.outcome, vote.majority);
        return Err(Wrong::Vote { slot: task.slot, recount: describe(&recount), submitted: describe(&group.vote) });
    }
    Ok(answers)
}

/// Recomputes the group's vote from answers that the user's program extracted.
pub fn voted(
    inputs: &RunInputs,
    task: Task,
    group: Group,
    answers: Vec<Option<String>>,
) -> (Group, Vec<Option<String>>) {
    let answers = vote::counted(&group.completions, answers, task.purpose.truncated(&inputs.config));
    (Group { vote: vote::vote(&answers, &inputs.config.vote), ..group }, answers)
}

/// Recounts the vote over `answers` with the question's choices, then rewards or grades the group by task kind.
///
/// # Errors
/// There is no such task.
pub fn settle(inputs: &RunInputs, task: Task, group: Group, answers: Vec<Option<String>>) -> Result<Checked, Wrong> {
    let record = inputs.record(task)?;
    if let Some(schema) = inputs.schema().filter(|_| record.field.is_none()) {
        return Ok(objects::settle(inputs, schema, task, record, group, &answers));
    }
    let grader = inputs.grader(Some(record));
    let answers = match inputs.sample_only.is_some_and(SampleOnly::votes) {
        // A response that was cut off must not become a label.
        true => vote::counted(&group.completions, answers, vote::Truncated::Punish),
        false => answers,
    };
    let group = Group { vote: vote::vote_with(&answers, &inputs.config.vote, &grader), ..group };
    let label = record.answer.as_deref().map(|label| grader.resolve_label(label));
    let due = |vote, teacher_vote| Due {
        step: task.step,
        row: record.row,
        responses: &group.completions,
        vote,
        taught: teacher_vote,
        label: label.as_deref(),
    };
    match task.purpose {
        TaskKind::Train => {}
        TaskKind::Spell => {
            let response = group.completions.first().map(|c| Response::of(c, false));
            return Ok(Checked::Taught(TeacherAnswer { response, ..TeacherAnswer::of(group.vote) }, 0));
        }
        TaskKind::Teach | TaskKind::Blind | TaskKind::Anchor => {
            let tokens = group.completions.iter().map(|c| c.tokens.len() as u64).sum();
            if task.purpose != TaskKind::Teach || !inputs.config.imitates() {
                return Ok(Checked::Taught(TeacherAnswer::of(group.vote), tokens));
            }
            let rewards = teacher_rewards(&inputs.config, &due(&group.vote, None));
            let reward = inputs.config.rollout.reward;
            let teacher_answer =
                TeacherAnswer::with_response(group.vote, &group.completions, &rewards, reward == RewardSource::Random);
            return Ok(Checked::Taught(teacher_answer, tokens));
        }
        TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => {
            let label = record.answer.as_deref().unwrap_or_default();
            let graded = Graded::by(&grader, &group, answers, label);
            return Ok(Checked::Eval(keep_response(inputs, task, &group, graded)));
        }
    }
    let teacher_vote = inputs.teacher.of(task.step, record.row);
    let rewards = group_rewards(
        &inputs.config,
        &due(&group.vote, teacher_vote.as_ref().map(|teacher_answer| &teacher_answer.vote)),
    );
    Ok(Checked::Train(Group { rewards, ..group }))
}

/// Adds the greedy response where it is needed: all of it for a table of answers, and its end for a judge.
pub(crate) fn keep_response(inputs: &RunInputs, task: Task, group: &Group, graded: Graded) -> Graded {
    if task.purpose != TaskKind::EvalGreedy {
        return graded;
    }
    if inputs.sample_only.is_some_and(SampleOnly::keeps_responses) {
        return Graded { tail: group.completions.first().map(|c| c.text.clone()), ..graded };
    }
    if inputs.config.run.steps == 0 { graded.with_tail(group) } else { graded }
}

/// Turns the scores of a question's choices into a task result. An evaluation draws its responses from the scores.
///
/// # Errors
/// The scores do not match the lease.
pub fn scored(
    inputs: &RunInputs,
    task: Task,
    candidates: &Candidates,
    mut group: Group,
    logprobs: &[f32],
) -> Result<Checked, Wrong> {
    let config = &inputs.config;
    let record = inputs.record(task)?;
    same(task, group.version, record.row, &group)?;
    let scores = Scores::of(candidates, logprobs).ok_or(Wrong::Scores(candidates.prefixes.len()))?;
    if task.purpose == TaskKind::Teach {
        let vote = scores.vote(scores.draw(0.0, 0.0), &config.vote, &inputs.grader(Some(record)));
        return Ok(Checked::Taught(TeacherAnswer { scores: Some(scores), ..TeacherAnswer::of(vote) }, 0));
    }
    if inputs.sample_only.is_some_and(SampleOnly::votes) {
        let scores = (task.purpose == TaskKind::EvalGreedy).then(|| scores.without_negligible());
        return Ok(Checked::Eval(Graded { scores, tokens: 1, ..Graded::failed(0) }));
    }
    let mut stream = Stream::named("choices", &[config.run.seed, task.purpose.key().into(), task.step, record.row]);
    let mut answers = Vec::new();
    group.completions.clear();
    for (sample, _) in task.purpose.samples(config) {
        let name = scores.draw(task.purpose.sampling(config).temperature, stream.uniform(sample.into()));
        let Response { text, tokens, .. } = inputs.spelled_response(name)?;
        group.completions.push(Completion { text, tokens, ..Completion::blank(sample) });
        answers.push(Some(name.to_owned()));
    }
    let shown = task.purpose == TaskKind::EvalGreedy && inputs.sample_only.is_some_and(SampleOnly::keeps_responses);
    Ok(match settle(inputs, task, group, answers)? {
        Checked::Eval(graded) if shown => Checked::Eval(Graded { scores: Some(scores), ..graded }),
        other => other,
    })
}

/// Checks that the learner can train on a group that the ledger holds for the open step.
///
/// # Errors
/// What is wrong with the group, naming the field.
pub fn stored(inputs: &RunInputs, task: Task, message: v1::GroupMsg) -> Result<(), Wrong> {
    let given_up = message.completions.is_empty() && message.worker.is_empty();
    let group = Group::try_from(message)?;
    let row = inputs.record(task)?.row;
    let version = inputs.config.sampled_by(task.step);
    if given_up { same(task, version, row, &group) } else { shape(inputs, task, version, row, &group) }
}

fn same(task: Task, version: u64, row: u64, group: &Group) -> Result<(), Wrong> {
    let named = (group.step, group.slot, group.prompt, group.version);
    let leased = (task.step, task.slot, row, version);
    if named != leased {
        return Err(Wrong::Address { named, leased });
    }
    Ok(())
}

fn shape(inputs: &RunInputs, task: Task, version: u64, row: u64, group: &Group) -> Result<(), Wrong> {
    same(task, version, row, group)?;
    let expected = task.purpose.samples(&inputs.config);
    let given: Vec<(u32, u32)> = group.completions.iter().map(|c| (c.sample, c.view)).collect();
    if given != expected {
        return Err(Wrong::Samples { given, wanted: expected });
    }
    let most = task.purpose.sampling(&inputs.config).max_new_tokens as usize;
    let max_judged = inputs.config.rollout.reward.rule().judged.unwrap_or(0.0);
    if let Some(c) = group.completions.iter().find(|c| c.judged.is_some_and(|judged| judged > max_judged)) {
        return Err(Wrong::Judged { sample: c.sample, most: max_judged });
    }
    let newest = if inputs.config.is_partial(task.purpose) { task.step } else { version };
    if let Some(c) = group.completions.iter().find(|c| !spans_fit(c, version, newest)) {
        return Err(Wrong::Spans { sample: c.sample, version, newest });
    }
    group.completions.iter().try_for_each(|c| response(inputs.vocabulary(), most, c))
}

/// Whether every token was sampled by a version from `oldest` to `newest` (INV-3), and no span is empty.
fn spans_fit(c: &Completion, oldest: u64, newest: u64) -> bool {
    let within =
        |span: &Span| oldest < span.version && span.version <= newest && (span.start as usize) < c.tokens.len();
    c.spans.iter().all(within) && c.spans.is_sorted_by(|a, b| a.start < b.start && a.version < b.version)
}

fn response(vocabulary: Option<&Vocabulary>, most: usize, c: &Completion) -> Result<(), Wrong> {
    let n = c.tokens.len();
    if n == 0 || n > most || (c.finish == Finish::Length && n != most) {
        return Err(Wrong::Length { sample: c.sample, tokens: n, finish: c.finish, most });
    }
    let possible = LEAST_LOGPROB..=LOGPROB_SLACK;
    if c.logprobs.len() != n || !c.logprobs.iter().all(|l| possible.contains(l)) {
        return Err(Wrong::LogProbs { sample: c.sample, tokens: n });
    }
    if c.text.len() > n * BYTES_A_TOKEN {
        return Err(Wrong::Text { sample: c.sample });
    }
    vocabulary.map_or(Ok(()), |v| v.takes(c)).map_err(Wrong::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_rise_from_the_leased_version_to_the_trained_one() {
        let fit = |spans: &[(u32, u64)]| {
            let spans = spans.iter().map(|&(start, version)| Span { start, version }).collect();
            spans_fit(&Completion { tokens: vec![1; 4], spans, ..Completion::blank(0) }, 5, 7)
        };
        assert!(fit(&[]) && fit(&[(0, 6), (3, 7)]));
        let wrong: [&[_]; 5] = [&[(1, 5)], &[(1, 8)], &[(4, 6)], &[(1, 6), (1, 7)], &[(1, 6), (2, 6)]];
        assert_eq!(wrong.map(fit), [false; 5]);
    }

    #[test]
    fn only_what_the_model_can_sample_is_taken() {
        let vocabulary = Vocabulary { size: 100, forbidden: vec![7, 9], stop: vec![2, 3] };
        let check = |tokens: &[u32], logprob: f32, finish| {
            let logprobs = vec![logprob; tokens.len()];
            let text = String::new();
            let tokens = tokens.to_vec();
            response(Some(&vocabulary), 4, &Completion { tokens, logprobs, finish, text, ..Completion::blank(5) })
        };
        check(&[99, 2], -0.5, Finish::Stop).unwrap();
        check(&[1, 1, 1, 3], 0.0, Finish::Stop).unwrap();
        check(&[1, 1, 1, 8], -40.0, Finish::Length).unwrap();
        let wrong = [
            (check(&[100, 2], -0.5, Finish::Stop), "token 100"),
            (check(&[9, 2], -0.5, Finish::Stop), "token 9,"),
            (check(&[u32::MAX, 2], -0.5, Finish::Stop), "token 4294967295"),
            (check(&[1, 1], -0.5, Finish::Stop), "stop token is missing"),
            (check(&[2, 1, 2], -0.5, Finish::Stop), "stop token is number 1"),
            (check(&[1, 1, 1, 2], -0.5, Finish::Length), "stop token is number 4"),
            (check(&[1, 2], 0.5, Finish::Stop), "log-probs"),
            (check(&[1, 2], -1e30, Finish::Stop), "log-probs"),
            (check(&[1, 2], f32::NAN, Finish::Stop), "log-probs"),
            (check(&[], 0.0, Finish::Stop), "0 tokens"),
            (check(&[1, 1, 2], 0.0, Finish::Length), "the limit is 4"),
        ];
        for (result, expected) in wrong {
            let reason = result.unwrap_err().to_string();
            assert!(reason.contains("sample 5") && reason.contains(expected), "{expected}: {reason}");
        }
    }
}
