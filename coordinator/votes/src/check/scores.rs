//! Checks the result of a lease for which the worker scored a list of choices instead of sampling responses.

use super::{Checked, Wrong, check_address, reward_or_grade};
use crate::evaluate::Graded;
use crate::inputs::RunInputs;
use crate::sample_only::SampleOnly;
use crate::scores::{Candidates, Scores};
use crate::teacher_answer::{Response, TeacherAnswer};
use quorum_core::group::Group;
use quorum_core::seed::Stream;
use quorum_core::task::TaskKind;
use quorum_core::types::Completion;
use quorum_core::{RunConfig, Task};

/// Handles a lease for which the worker computed the log-prob of each listed choice instead of sampling. A teacher's
/// answer is the likeliest choice, whereas an evaluation draws its answers from those probabilities.
///
/// # Errors
/// The scores do not match the lease.
pub fn read_scores(
    inputs: &RunInputs,
    task: Task,
    candidates: &Candidates,
    mut group: Group,
    logprobs: &[f32],
) -> Result<Checked, Wrong> {
    let config = &inputs.config;
    let record = inputs.record(task)?;
    // The scheduler checks the version, so the group's own is passed here.
    check_address(task, group.version, record.row, &group)?;
    let scores = Scores::from_logprobs(candidates, logprobs).ok_or(Wrong::Scores(candidates.prefixes.len()))?;
    if task.purpose == TaskKind::Teach {
        let vote = scores.vote(scores.likeliest(), &config.vote, &inputs.grader(Some(record)));
        return Ok(Checked::Taught(TeacherAnswer { scores: Some(scores), ..TeacherAnswer::from_vote(vote) }, 0));
    }
    if inputs.sample_only.is_some_and(SampleOnly::votes) {
        // A voter's run has no labels to grade against. Its result is empty, and only carries the scores.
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

    let mut checked = reward_or_grade(inputs, task, group, answers)?;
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
