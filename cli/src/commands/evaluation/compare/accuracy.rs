//! The gain and both models' accuracy, on all compared rows or on those of one field.

use super::pairs::{ComparedRow, Comparison};
use super::sample::{JudgeKind, Sample};
use crate::answers::results::{Mean, estimate_mean};
use quorum_votes::comparison::by_image::{self, CellValue, fold_into_images, impute_difference};
use quorum_votes::comparison::{Judgement, Tally};
use quorum_votes::evaluate::Gain;
use quorum_votes::interval::SCORE;
use std::collections::{HashMap, HashSet};

/// Compared rows, and the judgements that count.
pub(super) struct JudgedRows<'a> {
    pub comparison: &'a Comparison,
    pub judge: &'a JudgeKind,
    rows: Vec<&'a ComparedRow>,
    judgements: HashMap<u64, Judgement>,
}

impl<'a> JudgedRows<'a> {
    pub fn from_sample(comparison: &'a Comparison, sample: &'a Sample) -> Self {
        let judgements = sample.pairs().iter().filter_map(|pair| Some((pair.record.row, sample.judgement(pair)?)));
        Self {
            comparison,
            judge: &sample.judge,
            rows: Vec::from_iter(&comparison.rows),
            judgements: judgements.collect(),
        }
    }

    pub fn from_all_labels(comparison: &'a Comparison) -> Self {
        let judgements = comparison.pairs.iter().filter_map(|pair| Some((pair.record.row, pair.labelled?)));
        Self {
            comparison,
            judge: &JudgeKind::Labels,
            rows: Vec::from_iter(&comparison.rows),
            judgements: judgements.collect(),
        }
    }

    pub fn select_field(&self, name: &str) -> Self {
        let is_of_field = |row: &&ComparedRow| row.field.as_ref().is_some_and(|field| field.name == name);
        Self {
            rows: self.rows.iter().copied().filter(is_of_field).collect(),
            judgements: self.judgements.clone(),
            ..*self
        }
    }

    fn find_judgement(&self, row: &ComparedRow) -> Option<Judgement> {
        self.judgements.get(&row.row).copied()
    }

    pub fn tally(&self) -> Tally {
        let differing = self.rows.iter().filter(|row| row.differs).count();
        Tally::from_sample(self.rows.len(), differing, self.rows.iter().filter_map(|row| self.find_judgement(row)))
    }

    pub fn count_images(&self) -> u64 {
        self.rows.iter().map(|row| row.image).collect::<HashSet<_>>().len() as u64
    }

    /// Whether lists count by their F1. That takes labels; any other judge finds a list right or wrong as a whole.
    pub fn scores_lists(&self) -> bool {
        let mut fields = self.rows.iter().filter_map(|row| row.field.as_ref());
        *self.judge == JudgeKind::Labels && fields.any(|field| field.items().is_some())
    }

    fn list_values(&self, measure: impl Fn(&ComparedRow) -> Option<f64>) -> Vec<CellValue> {
        self.rows.iter().filter_map(|row| Some(CellValue { image: row.image, value: measure(row)? })).collect()
    }

    /// The start model's and the candidate's mean score. They are reported only if the labels are the judge.
    pub fn estimate_accuracies(&self) -> [Option<Mean>; 2] {
        if *self.judge != JudgeKind::Labels {
            return [None, None];
        }
        let scores = [0, 1].map(|side| self.list_values(|row| Some(row.scores?[side])));
        scores.map(|scores| Some(estimate_mean(&fold_into_images(&scores), SCORE)))
    }

    pub fn estimate_gain(&self, look: u32) -> Gain {
        if self.scores_lists() {
            let differences = self.list_values(|row| row.scores.map(|[start, candidate]| candidate - start));
            return by_image::estimate_gain(&differences, look);
        }
        let tally = self.tally();
        let by_row = tally.gain_at(look);
        if self.count_images() == tally.rows {
            return by_row;
        }
        let impute =
            |row: &ComparedRow| if row.differs { impute_difference(tally, self.find_judgement(row)) } else { 0.0 };
        let [low, high] = by_image::estimate_gain(&self.list_values(|row| Some(impute(row))), look).interval;
        // Only the interval by rows allows for a small sample whose judgements all agree.
        Gain { interval: [low.min(by_row.interval[0]), high.max(by_row.interval[1])], ..by_row }
    }
}
