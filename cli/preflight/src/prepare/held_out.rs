//! Finds the rows on which SFT measures its loss: those of the test, or else a few that it holds out of training.

use super::PrepareError;
use super::data::{check_skipped, optional_answer_column};
use super::lengths::{Followed, Ruler};
use super::responses::{answer_with_labels, is_worked};
use quorum_core::config::{DataSection, RunConfig};
use quorum_core::text::count;
use quorum_data::{Dataset, ImageCheck, Record};
use quorum_model::Processor;
use quorum_store::opening::open_with_responses;
use quorum_votes::outcome::TestRows;
use std::collections::{BTreeMap, HashSet};

const ROWS_PER_HELD_OUT_ROW: usize = 20;
const MOST_ROWS: usize = 200;

pub(super) struct HeldOut {
    /// `None` if the data is too small to spare any.
    pub rows: Option<Dataset>,
    pub note: String,
}

/// Turns the test of accuracy off if the test has responses, but no labels. Returns a note if it did.
pub fn fit_test(config: &mut RunConfig) -> Option<String> {
    let expects_labels = config.data.answer_column != DataSection::default().answer_column;
    let measures_both = config.eval.enabled && config.eval.loss && config.learns_responses();
    if expects_labels || !measures_both || config.data.test.is_empty() {
        return None;
    }
    // The test of accuracy reports what is wrong with the file.
    let test = open_test(config, &ImageCheck::Header).ok()?;
    let has_responses = test.records().iter().any(|record| record.response.is_some());
    if !has_responses || test.records().iter().any(|record| record.answer.is_some()) {
        return None;
    }
    config.eval.enabled = false;
    Some("the test has responses but no labels, so its accuracy is not measured".to_owned())
}

fn open_test(config: &RunConfig, check: &ImageCheck) -> Result<Dataset, PrepareError> {
    let answer_column = optional_answer_column(config);
    let response_column = format!("{}|none", config.data.response_column.trim_end_matches("|none"));
    let section = DataSection { answer_column, response_column, ..config.data.clone() };
    open_with_responses(&config.data.test, &section, check).map_err(|error| PrepareError::data("data.test", error))
}

/// `None` if the run measures no loss.
pub(super) fn take(config: &RunConfig, train: &mut Dataset, ruler: &Ruler) -> Result<Option<HeldOut>, PrepareError> {
    if !config.eval.loss || !config.learns_responses() {
        return Ok(None);
    }
    if let Some(rows) = read_from_test(config, train, ruler)? {
        let trained: HashSet<_> = train.records().iter().map(Record::content).collect();
        let trained_on = rows.records().iter().filter(|record| trained.contains(&record.content())).count() as u64;
        let note = format!("the held-out loss is measured on {}", TestRows { count: rows.len() as u64, trained_on });
        return Ok(Some(HeldOut { rows: Some(rows), note }));
    }
    let rows = hold_out(train);
    let note = match rows.len() as u64 {
        0 => "the data is too small to hold rows out; for a held-out loss, give a --test with responses".to_owned(),
        held => format!(
            "the loss is measured on {} held out of training; to train on all, give a --test with responses, or set \
             eval.loss=false",
            count(held, "row")
        ),
    };
    Ok(Some(HeldOut { rows: (!rows.is_empty()).then_some(rows), note }))
}

fn read_from_test(config: &RunConfig, train: &Dataset, ruler: &Ruler) -> Result<Option<Dataset>, PrepareError> {
    if config.data.test.is_empty() {
        return Ok(None);
    }
    let mut test = open_test(config, &ImageCheck::Full)?;
    // The loss on a bare label says nothing about a model that learns worked solutions.
    if train.records().iter().any(is_worked) {
        test.retain(is_worked);
    } else {
        answer_with_labels(&mut test);
        test.retain(|record| record.response.is_some());
    }
    if test.is_empty() {
        return Ok(None);
    }
    ruler.narrow(&mut test, Followed::Given);
    check_skipped("data.test", config, &test)?;
    if config.eval.questions > 0 {
        let mut positions = 0..;
        test.retain(|_| positions.next() < Some(config.eval.questions));
    }
    Ok((!test.is_empty()).then_some(test))
}

/// For a plan: removes the rows that the run would hold out. Returns a note.
pub(crate) fn leave_out(
    config: &RunConfig,
    train: &mut Dataset,
    processor: &Processor,
) -> Result<Option<String>, PrepareError> {
    Ok(take(config, train, &Ruler::new(config, processor))?.map(|held_out| held_out.note))
}

/// Rows are chosen by their content, so that equal rows stay together, and all seeds are measured on the same ones.
fn hold_out(train: &mut Dataset) -> Dataset {
    let mut copies: BTreeMap<String, usize> = BTreeMap::new();
    for record in train.records() {
        *copies.entry(record.content()).or_default() += 1;
    }
    let mut room = (train.len() / ROWS_PER_HELD_OUT_ROW).min(MOST_ROWS);
    copies.retain(|_, &mut rows| room.checked_sub(rows).map(|left| room = left).is_some());
    train.split_off(|record: &Record| copies.contains_key(&record.content()))
}
