//! The answers that training changed, a page at a time.

use super::source::{ApiError, Source};
use quorum_store::findings::answers::{AnswerSet, AnsweredRows, LoadedAnswers, Origin};
use quorum_votes::changes::{AnswerPair, Changes, Effect};
use serde::Deserialize;
use serde_json::{Value, json};

/// Default and maximum number of rows in a reply.
const LIMIT: usize = 24;
const MAX_ROWS: usize = 500;

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Show {
    #[default]
    Changed,
    Fixed,
    Broken,
    All,
}

impl Show {
    fn includes(self, effect: Effect) -> bool {
        match self {
            Self::Changed => effect != Effect::Same,
            Self::Fixed => effect == Effect::Fixed,
            Self::Broken => effect == Effect::Broken,
            Self::All => true,
        }
    }
}

/// Selects the rows to list.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ChangeFilter {
    pub origin: Option<Origin>,
    pub step: Option<u64>,
    pub show: Show,
    /// Only the rows of this one of the commonest changes.
    pub pattern: Option<usize>,
    pub offset: usize,
    pub limit: Option<usize>,
}

impl ChangeFilter {
    pub fn check(&self) -> Result<(), ApiError> {
        match self.limit.filter(|limit| !(1..=MAX_ROWS).contains(limit)) {
            Some(limit) => Err(ApiError::Bad(format!("limit = {limit}: from 1 to {MAX_ROWS} rows can be asked for"))),
            None => Ok(()),
        }
    }

    /// The first of the run's `sets` that has the wanted origin and step.
    pub fn choose_set(&self, sets: &[AnswerSet]) -> Result<AnswerSet, ApiError> {
        let is_wanted = |set: &&AnswerSet| {
            self.origin.is_none_or(|origin| origin == set.origin) && self.step.is_none_or(|step| step == set.step)
        };
        let missing = || ApiError::NotFound("the run has no such answers; `answer_sets` in /run lists them".into());
        sets.iter().find(is_wanted).copied().ok_or_else(missing)
    }

    fn passes(&self, pair: &AnswerPair) -> bool {
        self.show.includes(pair.effect) && (self.pattern.is_none() || pair.pattern == self.pattern)
    }
}

/// A page of the changes from the start model to that of `set`.
pub(super) fn list(source: &Source, set: AnswerSet, filter: &ChangeFilter) -> Result<Value, ApiError> {
    let LoadedAnswers { start, trained, rows } = source.load_answers(set)?;
    let changes = Changes::new(&source.inputs.config.vote.grader(), start, trained);
    Ok(make_page(set, &changes, &rows, filter))
}

pub(super) fn make_page(set: AnswerSet, changes: &Changes, rows: &AnsweredRows, filter: &ChangeFilter) -> Value {
    let matching = Vec::from_iter(changes.pairs.iter().filter(|pair| filter.passes(pair)));
    let on_page = matching.iter().skip(filter.offset).take(filter.limit.unwrap_or(LIMIT));
    let mut page = json!(changes.count());
    page["origin"] = json!(set.origin);
    page["step"] = set.step.into();
    page["commonest"] = list_commonest(changes, filter.show).into();
    page["matching"] = matching.len().into();
    page["rows"] = on_page.map(|pair| json!(rows.show(pair))).collect();
    page
}

/// The commonest changes, each with the number of its rows that `show` includes.
fn list_commonest(changes: &Changes, show: Show) -> Vec<Value> {
    let mut listed = Vec::new();
    for (index, change) in changes.commonest.iter().enumerate() {
        let shown = changes.pairs.iter().filter(|pair| pair.pattern == Some(index) && show.includes(pair.effect));
        let mut fields = json!(change);
        fields["matching"] = shown.count().into();
        listed.push(fields);
    }
    listed
}
