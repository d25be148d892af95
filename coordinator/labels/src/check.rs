//! Validates a submitted group against its lease, recounts its vote and computes its rewards. Pure.

pub use crate::checked::Checked;
use crate::checked::keep_response;
use crate::evaluate::Graded;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::objects;
use crate::reward::{Due, group_rewards, teacher_rewards};
use crate::sample_only::SampleOnly;
use crate::scores::Scores;
use crate::speller::Candidates;
use crate::teacher_answer::{Response, TeacherAnswer};
use crate::vocabulary::{Impossible, Vocabulary};
use quorum_core::RunConfig;
use quorum_core::Task;
use quorum_core::group::Group;
use quorum_core::reward::RewardSource;
use quorum_core::seed::Stream;
use quorum_core::task::TaskKind;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::{self, VoteRecord};
use quorum_proto::v1;
use quorum_proto::wire::WireError;

/// Upper bound on the decoded bytes of one token. A longer text cannot have come from the response's tokens.
const MOST_BYTES_PER_TOKEN: usize = 256;
/// How far above 0 rounding may push a log-prob.
const LOGPROB_SLACK: f32 = 1e-3;
/// No sampler draws a token with probability e^-1000, and lower log-probs would corrupt sums.
const LEAST_LOGPROB: f32 = -1e3;

/// (step, prompt index, row, version) of a group, as [`Wrong::Address`] reports it.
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

/// Validates `group` against its lease (INV-2), checks its vote, and returns the answers extracted from its texts.
///
/// # Errors
/// What is wrong with the group, naming the field.
pub fn read(inputs: &RunInputs, task: Task, version: u64, group: &Group) -> Result<Vec<Option<String>>, Wrong> {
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
pub fn settle(
    inputs: &RunInputs,
    task: Task,
    mut group: Group,
    mut answers: Vec<Option<String>>,
) -> Result<Checked, Wrong> {
    let record = inputs.record(task)?;
    if let Some(schema) = inputs.schema()
        && record.field.is_none()
    {
        return Ok(objects::settle(inputs, schema, task, record, group, &answers));
    }

    inputs.restore_answers(task.purpose, record, &group.completions, &mut answers);
    if inputs.sample_only.is_some_and(SampleOnly::votes) {
        // A response that was cut off must not become a label.
        answers = vote::counted(&group.completions, answers, vote::Truncated::Punish);
    }
    let grader = inputs.grader(Some(record));
    group.vote = vote::vote_with(&answers, &inputs.config.vote, &grader);

    let label = record.answer.as_deref().map(|label| grader.resolve_label(label));
    let due = Due {
        step: task.step,
        row: record.row,
        responses: &group.completions,
        vote: &group.vote,
        taught: None,
        label: label.as_deref(),
    };
    let tokens = group.count_tokens();
    match task.purpose {
        TaskKind::Train => {
            let teacher_answer = inputs.teacher.get(task.step, record.row);
            let taught = teacher_answer.as_ref().map(|answer| &answer.vote);
            let rewards = group_rewards(&inputs.config, &Due { taught, ..due });
            Ok(Checked::Train(Group { rewards, ..group }))
        }
        TaskKind::Spell => {
            let response = group.completions.first().map(|first| Response::from_completion(first, false));
            Ok(Checked::Taught(TeacherAnswer { response, ..TeacherAnswer::from_vote(group.vote) }, 0))
        }
        TaskKind::Teach if inputs.config.imitates() => {
            let rewards = teacher_rewards(&inputs.config, &due);
            let is_random = inputs.config.rollout.reward == RewardSource::Random;
            let responses = inputs.restore_responses(record, group.completions);
            let answer = TeacherAnswer::with_response(group.vote, &responses, &rewards, is_random);
            Ok(Checked::Taught(answer, tokens))
        }
        TaskKind::Teach | TaskKind::Blind | TaskKind::Anchor | TaskKind::AnchorVote | TaskKind::AnchorGreedy => {
            Ok(Checked::Taught(TeacherAnswer::from_vote(group.vote), tokens))
        }
        TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => {
            let label = record.answer.as_deref().unwrap_or_default();
            let mut graded = Graded::by(&grader, &group, answers, label);
            inputs.break_tie(task.purpose, record, &group, &mut graded);
            Ok(Checked::Eval(keep_response(inputs, task, &group, graded)))
        }
    }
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
    check_address(task, group.version, record.row, &group)?;
    let scores = Scores::from_logprobs(candidates, logprobs).ok_or(Wrong::Scores(candidates.prefixes.len()))?;
    if task.purpose == TaskKind::Teach {
        let vote = scores.vote(scores.likeliest(), &config.vote, &inputs.grader(Some(record)));
        return Ok(Checked::Taught(TeacherAnswer { scores: Some(scores), ..TeacherAnswer::from_vote(vote) }, 0));
    }
    if inputs.sample_only.is_some_and(SampleOnly::votes) {
        let scores = (task.purpose == TaskKind::EvalGreedy).then(|| scores.without_negligible());
        return Ok(Checked::Eval(Graded { scores, tokens: 1, ..Graded::failed(0) }));
    }

    let mut answers = Vec::new();
    group.completions.clear();
    for (sample, name) in draw_choices(config, task, record.row, &scores) {
        let Response { text, tokens, .. } = inputs.spelled_response(name)?;
        group.completions.push(Completion { text, tokens, ..Completion::blank(sample) });
        answers.push(Some(name.to_owned()));
    }

    let mut checked = settle(inputs, task, group, answers)?;
    let is_shown = task.purpose == TaskKind::EvalGreedy && inputs.sample_only.is_some_and(SampleOnly::keeps_responses);
    if is_shown && let Checked::Eval(graded) = &mut checked {
        graded.scores = Some(scores);
    }
    Ok(checked)
}

/// Draws a choice for each sample of a task. Returns the samples' indices and the choices' names.
fn draw_choices<'a>(config: &RunConfig, task: Task, row: u64, scores: &'a Scores) -> Vec<(u32, &'a str)> {
    let mut stream = Stream::named("choices", &[config.run.seed, task.purpose.key().into(), task.step, row]);
    let temperature = task.purpose.sampling(config).temperature;
    let mut drawn = Vec::new();
    for (sample, _) in task.purpose.samples(config) {
        drawn.push((sample, scores.draw(temperature, stream.uniform(sample.into()))));
    }
    drawn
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

    let most_judged = inputs.config.rollout.reward.rule().judged.unwrap_or(0.0);
    for response in &group.completions {
        if response.judged.is_some_and(|judged| judged > most_judged) {
            return Err(Wrong::Judged { sample: response.sample, most: most_judged });
        }
    }

    let newest = if inputs.config.is_partial(task.purpose) { task.step } else { version };
    for response in &group.completions {
        if !spans_fit(response, version, newest) {
            return Err(Wrong::Spans { sample: response.sample, version, newest });
        }
    }

    let most_tokens = task.purpose.sampling(&inputs.config).max_new_tokens as usize;
    for response in &group.completions {
        check_response(inputs.vocabulary(), most_tokens, response)?;
    }
    Ok(())
}

/// Whether every token was sampled by a version from `oldest` to `newest` (INV-3), and no span is empty.
fn spans_fit(response: &Completion, oldest: u64, newest: u64) -> bool {
    let spans = &response.spans;
    let versions_fit = spans.iter().all(|span| oldest < span.version && span.version <= newest);
    let starts_fit = spans.iter().all(|span| (span.start as usize) < response.tokens.len());
    versions_fit && starts_fit && spans.is_sorted_by(|a, b| a.start < b.start && a.version < b.version)
}

fn check_response(vocabulary: Option<&Vocabulary>, most_tokens: usize, response: &Completion) -> Result<(), Wrong> {
    let sample = response.sample;
    let tokens = response.tokens.len();
    let is_cut_early = response.finish == Finish::Length && tokens < most_tokens;
    if tokens == 0 || tokens > most_tokens || is_cut_early {
        return Err(Wrong::Length { sample, tokens, finish: response.finish, most: most_tokens });
    }
    let possible = LEAST_LOGPROB..=LOGPROB_SLACK;
    if response.logprobs.len() != tokens || !response.logprobs.iter().all(|logprob| possible.contains(logprob)) {
        return Err(Wrong::LogProbs { sample, tokens });
    }
    if response.text.len() > tokens * MOST_BYTES_PER_TOKEN {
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
