//! Makes the labels follow the known ones, exactly as a [`Review`] shows them.

use crate::fusion::{Fusion, Weighed};
use crate::inputs::RunInputs;
use crate::known::{Review, Summary, warn_of_conflict};
use crate::table::{Pool, RevisedLabel, Table};
use crate::teacher_answer::TeacherAnswer;
use quorum_core::pool::selected;
use std::collections::BTreeMap;

/// The known labels of a run, applied to one table after another.
pub(crate) struct KnownStage {
    review: Review,
    summary: Summary,
    /// The number of pools so far.
    pools: usize,
    /// One for each conflict.
    pub warnings: Vec<String>,
}

impl KnownStage {
    /// `review` has the rows of all tables, in the order in which they will come.
    pub fn new(mut review: Review, inputs: &RunInputs) -> Self {
        review.shuffle(0);
        let unused = review.decide(&inputs.known_labels);
        let summary = Summary {
            unused,
            has_schema: inputs.train().schema().is_some(),
            spreads: review.spreads(),
            estimate: review.estimate(),
            earlier: review.count_earlier_labels(),
            ..Summary::default()
        };
        Self { review, summary, pools: 0, warnings: Vec::new() }
    }

    /// Fills in each row's `known` column, and selects the rows to train on again.
    pub fn apply(&mut self, table: &mut Table, mut fusion: Option<&mut Fusion>) {
        for (at, pool) in table.pools.iter_mut().enumerate() {
            for row in &mut pool.rows {
                let Some(guess) = self.review.guess(row.record.row) else { continue };
                self.summary.add(&guess);
                let Some(label) = self.review.make_final_label(row.record) else { continue };
                self.warnings.extend(label.conflict.as_ref().map(|conflict| warn_of_conflict(row.record, conflict)));
                row.known = Some(RevisedLabel { label, answer: guess.answer_id, changed: guess.changed });
            }
            select_for_training(pool, table.config.pool.keep);
            if let Some(fusion) = &mut fusion {
                let weighed = &mut fusion.questions[at];
                weighed.known_weights = self.review.weights(self.pools + at, &weighed.weighing.weights);
                settle_doubt(weighed);
            }
        }
        self.pools += table.pools.len();
    }

    /// Counts the labels of a person's that no response gives.
    pub fn count_unused(&mut self, labels: &[(u64, TeacherAnswer)]) {
        let by_person = labels.iter().map(|(_, label)| label).filter(|label| label.is_by_person());
        self.summary.unused += by_person.filter(|label| label.answer().is_some() && !label.is_trained_on()).count();
    }

    pub fn finish(mut self, fusion: Option<&mut Fusion>) -> Summary {
        self.summary.by_person.sort_unstable();
        if let Some(fusion) = fusion {
            fusion.known_labels = self.summary.by_person.len() + self.summary.earlier.spreading;
        }
        self.summary
    }
}

/// Ranks each answer's rows by their new confidence. A person's rows are kept in any case, so they take no other
/// row's place.
fn select_for_training(pool: &mut Pool, keep: f32) {
    let mut by_answer = BTreeMap::<_, Vec<_>>::new();
    for row in &mut pool.rows {
        if let Some(known) = row.known.as_ref().filter(|known| !known.label.by_person)
            && let Some(Ok(label)) = &mut row.pooled
            && label.rank > 0
        {
            by_answer.entry(known.answer).or_default().push((known.label.confidence, label));
        }
    }
    for mut labels in by_answer.into_values() {
        labels.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let rows = labels.len() as u32;
        for (rank, (_, label)) in (1..).zip(labels) {
            label.rank = rank;
            label.of = rows;
            label.kept = rank <= selected(keep, rows);
        }
    }
}

/// Withdraws the doubt about whom to trust, once a person's labels have weighed the voters.
fn settle_doubt(weighed: &mut Weighed) {
    if weighed.known_weights.is_some() {
        weighed.weighing.doubt = None;
    }
}
