//! Checks a group of responses that a worker has submitted. [`validate`] compares the group with its lease, and
//! [`reward_or_grade`] then counts the vote and computes the rewards. These functions do no I/O.
//!
//! The coordinator does not trust a worker's vote, so `validate` extracts the answers from the texts again. If the user
//! has a program that extracts answers, [`vote_again`] then replaces them. The vote of `reward_or_grade` is the one
//! that is stored.

mod scores;

pub use scores::read_scores;

pub use crate::checked::Checked;
use crate::checked::keep_response;
use crate::evaluate::Graded;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::objects;
use crate::reward::{Due, group_rewards, teacher_rewards};
use crate::sample_only::SampleOnly;
use crate::teacher_answer::{Response, TeacherAnswer};
use crate::vocabulary::{Impossible, Vocabulary};
use quorum_core::Task;
use quorum_core::group::Group;
use quorum_core::reward::RewardSource;
use quorum_core::task::TaskKind;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::{self, VoteRecord};
use quorum_proto::v1;
use quorum_proto::wire::WireError;

/// Upper bound on the decoded bytes of one token. A longer text cannot have come from the response's tokens.
const MAX_BYTES_PER_TOKEN: usize = 256;
/// How far above 0 rounding may push a log-prob.
const LOGPROB_SLACK: f32 = 1e-3;
/// No sampler draws a token with probability e^-1000, and lower log-probs would corrupt sums.
const MIN_LOGPROB: f32 = -1e3;

/// The step, prompt index, row and version of a group, as [`Wrong::Address`] reports them.
type Address = (u64, u32, u64, u64);

/// Why a group is invalid. The reason goes to the group's worker, the log and the user.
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
    #[error("sample {sample} needs {tokens} log-probs from {least} to 0", least = MIN_LOGPROB)]
    LogProbs { sample: u32, tokens: usize },
    #[error("the text of sample {sample} is longer than its tokens can be")]
    Text { sample: u32 },
    #[error("the model's score of sample {sample} is above the maximum of {most}")]
    Judged { sample: u32, most: f32 },
    #[error(
        "the versions of the weights in sample {sample} must rise along its tokens, from version {version} to at most \
         version {newest}"
    )]
    Spans { sample: u32, version: u64, newest: u64 },
    #[error("the lease asks for the log-probs of {0} candidates")]
    Scores(usize),
    #[error(transparent)]
    Token(#[from] Impossible),
}

/// Checks that `group` has the responses that its lease asked for (INV-2), and that its vote follows from their texts.
/// Returns the answer that was extracted from each response.
///
/// # Errors
/// What is wrong with the group, naming the field.
pub fn validate(inputs: &RunInputs, task: Task, version: u64, group: &Group) -> Result<Vec<Option<String>>, Wrong> {
    let record = inputs.record(task)?;
    check_shape(inputs, task, version, record.row, group)?;
    let rule = &inputs.config.vote;
    let answers = vote::answers_after(
        record.prefill.as_deref(),
        &group.completions,
        rule,
        task.purpose.truncated(&inputs.config),
    );
    let recount = vote::vote(&answers, rule);
    if recount != group.vote {
        let describe = |vote: &VoteRecord| format!("{:?} {:?}", vote.outcome, vote.majority);
        return Err(Wrong::Vote { slot: task.slot, recount: describe(&recount), submitted: describe(&group.vote) });
    }
    Ok(answers)
}

/// Replaces the group's vote with one over the answers that the user's program has extracted.
pub fn vote_again(
    inputs: &RunInputs,
    task: Task,
    group: Group,
    answers: Vec<Option<String>>,
) -> (Group, Vec<Option<String>>) {
    let answers = vote::counted(&group.completions, answers, task.purpose.truncated(&inputs.config));
    (Group { vote: vote::vote(&answers, &inputs.config.vote), ..group }, answers)
}

/// Counts the final vote over `answers`. Unlike the worker, it knows the question's options, so it counts a letter and
/// that option's text as one answer.
///
/// A training group then gets its rewards, and an evaluation's group is graded against the label. Of any other group,
/// only the vote and at most one response are kept.
///
/// # Errors
/// There is no such task.
pub fn reward_or_grade(
    inputs: &RunInputs,
    task: Task,
    mut group: Group,
    mut answers: Vec<Option<String>>,
) -> Result<Checked, Wrong> {
    let record = inputs.record(task)?;
    // With a schema, each response is a JSON object whose fields are voted on one by one.
    // A row that asks for a single field is an ordinary question.
    if let Some(schema) = inputs.schema()
        && record.field.is_none()
    {
        return Ok(objects::reward_or_grade(inputs, schema, task, record, group, &answers));
    }

    // If the options were rotated, this translates each answer back to the letters of the original question.
    inputs.restore_answers(task.purpose, record, &group.completions, &mut answers);
    if inputs.sample_only.is_some_and(SampleOnly::votes) {
        // This run collects a voter's labels. A truncated response must not become one, so it counts as unanswered.
        answers = vote::counted(&group.completions, answers, vote::Truncated::Punish);
    }
    let grader = inputs.grader(Some(record));
    group.vote = vote::vote_with(&answers, &inputs.config.vote, &grader);

    let label = record.answer.as_deref().map(|label| grader.resolve_label(label));
    let reward_inputs = Due {
        step: task.step,
        row: record.row,
        responses: &group.completions,
        vote: &group.vote,
        taught: None,
        label: label.as_deref(),
        source: record.data_source.as_deref(),
    };
    let tokens = group.count_tokens();
    match task.purpose {
        TaskKind::Train => {
            let teacher_answer = inputs.teacher.get(task.step, record.row);
            let taught = teacher_answer.as_ref().map(|answer| &answer.vote);
            let rewards = group_rewards(&inputs.config, &Due { taught, ..reward_inputs });
            Ok(Checked::Train(Group { rewards, ..group }))
        }
        // The response shows how the model writes an answer, for example with a capital and a full stop.
        TaskKind::Spell => {
            let is_rewarded = false;
            let response = group.completions.first().map(|first| Response::from_completion(first, is_rewarded));
            Ok(Checked::Taught(TeacherAnswer { response, ..TeacherAnswer::from_vote(group.vote) }, 0))
        }
        // In self-training, the teacher's best response is kept as the example to learn. The control with random
        // rewards keeps any rewarded response.
        TaskKind::Teach if inputs.config.imitates() => {
            let rewards = teacher_rewards(&inputs.config, &reward_inputs);
            let is_random = inputs.config.rollout.reward == RewardSource::Random;
            let responses = inputs.restore_responses(record, group.completions);
            let answer = TeacherAnswer::with_response(group.vote, &responses, &rewards, is_random);
            Ok(Checked::Taught(answer, tokens))
        }
        // Only the vote is needed of a teacher in GRPO, of a question that was asked without its images, and of the
        // anchor questions that show drift.
        TaskKind::Teach | TaskKind::Blind | TaskKind::AnchorVote | TaskKind::AnchorGreedy => {
            Ok(Checked::Taught(TeacherAnswer::from_vote(group.vote), tokens))
        }
        // An evaluation asks each question greedily, at its usual temperature, and at a low one.
        TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => {
            let label = record.answer.as_deref().unwrap_or_default();
            let mut graded = Graded::by(&grader, &group, answers, label);
            if task.purpose == TaskKind::EvalGreedy {
                graded.options = inputs.choices(record).count_options();
            }
            inputs.break_tie(task.purpose, record, &group, &mut graded);
            Ok(Checked::Eval(keep_response(inputs, task, &group, graded)))
        }
    }
}

/// Checks a group of the current step that was read back from the ledger, before the learner trains on it.
///
/// # Errors
/// What is wrong with the group, naming the field.
pub fn validate_stored(inputs: &RunInputs, task: Task, message: v1::GroupMsg) -> Result<(), Wrong> {
    // An empty group stands for a prompt that no worker could answer.
    let given_up = message.completions.is_empty() && message.worker.is_empty();
    let group = Group::try_from(message)?;
    let row = inputs.record(task)?.row;
    let version = inputs.config.sampled_by(task.step);
    if given_up { check_address(task, version, row, &group) } else { check_shape(inputs, task, version, row, &group) }
}

/// Checks that the group names the step, slot, row and version of its lease.
fn check_address(task: Task, version: u64, row: u64, group: &Group) -> Result<(), Wrong> {
    let named = (group.step, group.slot, group.prompt, group.version);
    let leased = (task.step, task.slot, row, version);
    if named != leased {
        return Err(Wrong::Address { named, leased });
    }
    Ok(())
}

/// Checks that the group has the responses that its lease asks for, and that the model can have sampled them.
fn check_shape(inputs: &RunInputs, task: Task, version: u64, row: u64, group: &Group) -> Result<(), Wrong> {
    check_address(task, version, row, group)?;
    let expected = inputs.list_samples(task)?;
    let given: Vec<(u32, u32)> = group.completions.iter().map(|c| (c.sample, c.view)).collect();
    if given != expected {
        return Err(Wrong::Samples { given, wanted: expected });
    }

    // For some rewards, the model scores its own responses.
    let max_score = inputs.config.rollout.reward.rule().judged.unwrap_or(0.0);
    for response in &group.completions {
        if response.judged.is_some_and(|judged| judged > max_score) {
            return Err(Wrong::Judged { sample: response.sample, most: max_score });
        }
    }

    // With partial rollouts, a response may continue under newer weights, up to those that its step trains.
    let newest = if inputs.config.is_partial(task.purpose) { task.step } else { version };
    for response in &group.completions {
        if !spans_fit(response, version, newest) {
            return Err(Wrong::Spans { sample: response.sample, version, newest });
        }
    }

    let max_tokens = task.purpose.sampling(&inputs.config).max_new_tokens as usize;
    for response in &group.completions {
        check_response(inputs.vocabulary(), max_tokens, response)?;
    }
    Ok(())
}

/// Whether the response's spans are possible (INV-3). A span begins wherever the response switched to newer weights, so
/// its version must be above `oldest`, which is the lease's, and at most `newest`.
fn spans_fit(response: &Completion, oldest: u64, newest: u64) -> bool {
    let spans = &response.spans;
    let versions_fit = spans.iter().all(|span| oldest < span.version && span.version <= newest);
    let starts_fit = spans.iter().all(|span| (span.start as usize) < response.tokens.len());
    versions_fit && starts_fit && spans.is_sorted_by(|a, b| a.start < b.start && a.version < b.version)
}

fn check_response(vocabulary: Option<&Vocabulary>, max_tokens: usize, response: &Completion) -> Result<(), Wrong> {
    let sample = response.sample;
    let tokens = response.tokens.len();
    let is_cut_early = response.finish == Finish::Length && tokens < max_tokens;
    if tokens == 0 || tokens > max_tokens || is_cut_early {
        return Err(Wrong::Length { sample, tokens, finish: response.finish, most: max_tokens });
    }
    let possible = MIN_LOGPROB..=LOGPROB_SLACK;
    if response.logprobs.len() != tokens || !response.logprobs.iter().all(|logprob| possible.contains(logprob)) {
        return Err(Wrong::LogProbs { sample, tokens });
    }
    if response.text.len() > tokens * MAX_BYTES_PER_TOKEN {
        return Err(Wrong::Text { sample });
    }
    if let Some(vocabulary) = vocabulary {
        vocabulary.check(response)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::types::Span;

    #[test]
    fn spans_rise_from_the_leased_version_to_the_trained_one() {
        let fit = |spans: &[(u32, u64)]| {
            let spans = spans.iter().map(|&(start, version)| Span { start, version }).collect();
            spans_fit(&Completion { tokens: vec![1; 4], spans, ..Completion::blank(0) }, 5, 7)
        };
        assert!(fit(&[]));
        assert!(fit(&[(0, 6), (3, 7)]));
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
            check_response(Some(&vocabulary), 4, &Completion { tokens, logprobs, finish, text, ..Completion::blank(5) })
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
