//! What the check of a submitted group gives, with or without a schema.

use crate::evaluate::Graded;
use crate::inputs::RunInputs;
use crate::sample_only::SampleOnly;
use crate::teacher_answer::TeacherAnswer;
use quorum_core::{Group, Task, TaskKind};

/// A validated group, ready to be recorded.
#[derive(Debug, Clone)]
pub enum Checked {
    /// A training group with its rewards.
    Train(Group),
    Eval(Graded),
    /// A teacher answer, or the vote of a spelling, blind or anchor task, with the number of response tokens.
    Taught(TeacherAnswer, u64),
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
