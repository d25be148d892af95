//! The kinds of runs that sample from a fixed model, without a learner.

use quorum_core::TaskKind;

/// What a sample-only run asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum SampleOnly {
    /// One evaluation on `data.test`.
    Evaluation,
    /// The groups of all steps, on `data.train`.
    Rollouts,
    /// The same, with the warnings that a training run would print, and an evaluation of the first step's questions.
    Probe,
    /// A probe without those warnings, which shows whether views change the vote.
    Views,
    /// The greedy response to each question of `data.train`.
    Greedy,
    /// The same, and `eval.samples` sampled responses.
    Vote,
    /// A voter's scores or greedy response to each question of `data.train`, with the features of its images.
    Ballots,
    /// The same, and `eval.samples` sampled responses.
    SampledBallots,
}

impl SampleOnly {
    /// The task kinds sampled for each question outside of steps.
    pub fn task_kinds(self) -> &'static [TaskKind] {
        match self {
            Self::Evaluation | Self::Probe | Self::Views => &TaskKind::EVALUATION,
            Self::Rollouts => &[],
            Self::Greedy | Self::Ballots => &[TaskKind::EvalGreedy],
            Self::Vote | Self::SampledBallots => &[TaskKind::EvalGreedy, TaskKind::EvalSampled],
        }
    }

    /// Whether the result is a table of responses, which needs no labels.
    pub fn keeps_responses(self) -> bool {
        matches!(self, Self::Greedy | Self::Vote) || self.votes()
    }

    /// Whether it is a voter's run.
    pub fn votes(self) -> bool {
        matches!(self, Self::Ballots | Self::SampledBallots)
    }
}
