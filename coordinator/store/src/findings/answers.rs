//! The answers that a run has stored of its start model and of its trained models, and the rows that they are about.

use crate::ledger::{Browser, Contradiction, LedgerError};
use crate::opening::list_viewing_options;
use crate::rundir::RunDirError;
use crate::rundir::compared_answers::ComparedAnswers;
use quorum_core::TaskKind;
use quorum_core::answer::Label;
use quorum_data::dataset::AcceptedRows;
use quorum_data::{Record, without_images};
use quorum_votes::changes::{AnswerPair, ChangeCounts, Changes, CommonChange, Effect, RowAnswer};
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;

/// The changes, and the changed rows, that a summary has.
const SUMMARIZED: usize = 3;

/// What asked a model for its answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The run's `--test`.
    Test,
    /// `quorum compare`.
    Comparison,
    /// The check for drift, which asks the training rows that the start model has a clear answer to.
    Drift,
}

/// Names the answers of one step's model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerSet {
    pub origin: Origin,
    pub step: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum AnswersError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Contradiction(#[from] Contradiction),
    #[error(transparent)]
    RunDir(#[from] RunDirError),
}

/// Reads the answers of the run in `dir`.
#[derive(Clone, Copy)]
pub struct AnswerReader<'a> {
    pub dir: &'a Path,
    pub ledger: &'a Browser,
    pub inputs: &'a RunInputs,
}

/// The answers of an [`AnswerSet`], beside the start model's.
pub struct LoadedAnswers<'a> {
    pub start: Vec<RowAnswer>,
    pub trained: Vec<RowAnswer>,
    pub rows: AnsweredRows<'a>,
}

impl<'a> AnswerReader<'a> {
    /// The run's sets of answers, given the steps with a finished test or check for drift. The most telling comes
    /// first: held-out rows before training rows, and among them `main_step` before the newest.
    pub fn list(&self, tested: &[u64], checked: &[u64], main_step: Option<u64>) -> Result<Vec<AnswerSet>, LedgerError> {
        let mut sets = Vec::from_iter(tested.iter().map(|&step| AnswerSet { origin: Origin::Test, step }));
        for &step in checked {
            // A check that was made after the run had stopped keeps no answers.
            if !self.ledger.results(step, TaskKind::AnchorGreedy)?.is_empty() {
                sets.push(AnswerSet { origin: Origin::Drift, step });
            }
        }
        for (step, digest) in ComparedAnswers::list_steps(self.dir) {
            // A rewind may have given that step other weights.
            if self.find_digest(step)?.starts_with(&digest) {
                sets.push(AnswerSet { origin: Origin::Comparison, step });
            }
        }
        sets.sort_by_key(|&AnswerSet { origin, step }| {
            // A run that has drifted stands for an earlier step, and its last check shows what went wrong.
            let is_main = origin != Origin::Drift && Some(step) == main_step;
            (step == 0, origin == Origin::Drift, !is_main, Reverse(step), origin)
        });
        Ok(sets)
    }

    fn find_digest(&self, step: u64) -> Result<String, LedgerError> {
        let digest = match step.checked_sub(1) {
            Some(index) => self.ledger.steps(index, 1)?.pop().map(|row| row.digest),
            None => self.ledger.meta("start_weights")?,
        };
        Ok(digest.unwrap_or_default())
    }

    pub fn load(&self, set: AnswerSet) -> Result<LoadedAnswers<'a>, AnswersError> {
        let mut rows = AnsweredRows { origin: set.origin, inputs: self.inputs, compared: None };
        let (start, trained) = match set.origin {
            Origin::Test => (self.read_test(0)?, self.read_test(set.step)?),
            Origin::Drift => {
                (self.read_votes(0, TaskKind::AnchorVote)?, self.read_votes(set.step, TaskKind::AnchorGreedy)?)
            }
            Origin::Comparison => {
                let digest = self.find_digest(set.step)?;
                let options = list_viewing_options(&self.inputs.config.data);
                let (answers, compared) = ComparedAnswers::load(self.dir, set.step, &digest, &options)?;
                rows.compared = compared.map(Arc::new);
                (answers.start, answers.trained)
            }
        };
        Ok(LoadedAnswers { start, trained, rows })
    }

    fn read_test(&self, step: u64) -> Result<Vec<RowAnswer>, AnswersError> {
        let mut answers = Vec::new();
        for result in self.ledger.results(step, TaskKind::EvalGreedy)? {
            answers.extend(RowAnswer::list_graded(result.row, result.read()?));
        }
        Ok(answers)
    }

    fn read_votes(&self, step: u64, kind: TaskKind) -> Result<Vec<RowAnswer>, AnswersError> {
        let mut answers = Vec::new();
        for result in self.ledger.results(step, kind)? {
            let vote = result.read::<TeacherAnswer>()?.vote;
            // A prompt that failed says nothing about the model.
            if vote.pool() > 0 {
                answers.extend(RowAnswer::list_voted(result.row, &vote));
            }
        }
        Ok(answers)
    }

    pub fn summarize(&self, set: AnswerSet) -> Result<ChangeSummary, AnswersError> {
        let LoadedAnswers { start, trained, rows } = self.load(set)?;
        Ok(rows.summarize(set, &Changes::new(&self.inputs.config.vote.grader(), start, trained)))
    }
}

/// Finds the rows that a set of answers is about.
pub struct AnsweredRows<'a> {
    origin: Origin,
    inputs: &'a RunInputs,
    /// Those of a comparison, which are no part of the run's data.
    pub compared: Option<Arc<AcceptedRows>>,
}

/// What a row shows. A run of an earlier release may have lost all of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowContent {
    pub question: Option<String>,
    pub label: Option<String>,
    /// By their hashes.
    pub images: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownAnswer {
    pub answer: Option<String>,
    /// The whole response, if the run has kept it.
    pub response: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownChange {
    pub row: u64,
    pub field: Option<String>,
    #[serde(flatten)]
    pub content: RowContent,
    pub before: ShownAnswer,
    pub after: ShownAnswer,
    pub effect: Effect,
    /// Its place among the commonest changes.
    pub pattern: Option<usize>,
}

/// The commonest changes and the first changed rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSummary {
    #[serde(flatten)]
    pub set: AnswerSet,
    #[serde(flatten)]
    pub counts: ChangeCounts,
    pub commonest: Vec<CommonChange>,
    pub rows: Vec<ShownChange>,
}

impl AnsweredRows<'_> {
    fn find_record(&self, row: u64) -> Option<&Record> {
        let find_accepted = || self.inputs.accepted.test.as_ref()?.find_row(row);
        match self.origin {
            Origin::Test => self.inputs.test().and_then(|test| test.by_row(row)).or_else(find_accepted),
            Origin::Comparison => self.compared.as_ref()?.find_row(row),
            Origin::Drift => self.inputs.prompt_record(row),
        }
    }

    pub fn find_content(&self, answer: &RowAnswer) -> RowContent {
        let mut content = match (self.find_record(answer.row), &answer.texts) {
            (Some(record), _) => RowContent {
                question: Some(without_images(&record.question)),
                label: record.answer.as_deref().map(|label| Label::answers(label).join(" | ")),
                images: record.images.iter().map(|image| image.hash()).collect(),
            },
            (None, Some(texts)) => RowContent {
                question: Some(without_images(&texts.question)),
                label: Some(texts.label.clone()),
                images: texts.images.clone(),
            },
            (None, None) => RowContent::default(),
        };
        if let Some(field) = &answer.field {
            content.label = content.label.map(|object| pick_field(&object, field).unwrap_or(object));
        }
        content
    }

    pub fn show(&self, pair: &AnswerPair) -> ShownChange {
        let show_answer = |answer: &RowAnswer| ShownAnswer {
            answer: answer.answer.clone(),
            response: answer.texts.as_ref().map(|texts| texts.response.clone()),
        };
        ShownChange {
            row: pair.after.row,
            field: pair.after.field.clone(),
            content: self.find_content(&pair.after),
            before: show_answer(&pair.before),
            after: show_answer(&pair.after),
            effect: pair.effect,
            pattern: pair.pattern,
        }
    }

    pub fn summarize(&self, set: AnswerSet, changes: &Changes) -> ChangeSummary {
        let counts = changes.count();
        ChangeSummary {
            set,
            counts,
            commonest: changes.commonest.iter().take(SUMMARIZED).cloned().collect(),
            rows: changes.pairs.iter().take(counts.changed.min(SUMMARIZED)).map(|pair| self.show(pair)).collect(),
        }
    }
}

/// One field of a label that is a JSON object.
fn pick_field(object: &str, field: &str) -> Option<String> {
    match serde_json::from_str::<Value>(object).ok()?.get(field)? {
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}
