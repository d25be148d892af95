//! Makes the labels follow the known ones, exactly as a [`Review`] shows them.

use crate::fusion::{Fusion, Weighed};
use crate::known::{Review, Summary};
use crate::table::{Pool, RevisedLabel, Table};
use crate::teacher_answer::FinalLabel;
use quorum_core::pool::selected;
use std::collections::BTreeMap;

/// This many known labels on rows where the voters differ settle whom to trust.
const SETTLING: usize = 10;

/// Fills in each row's `known` column, and selects the rows to train on again.
pub(crate) fn apply_known_labels(table: &mut Table, fusion: Option<&mut Fusion>) -> Summary {
    let mut review = Review::from_table(table, fusion.as_deref());
    let unused = review.decide(&table.inputs.known_labels);
    let mut summary = Summary {
        unused,
        spreads: review.spreads(),
        estimate: review.estimate(),
        earlier: review.count_earlier_labels(),
        ..Summary::default()
    };

    for pool in &mut table.pools {
        for row in &mut pool.rows {
            let Some(guess) = review.guess(row.record.row) else { continue };
            summary.add(&guess);
            let answer = guess.answer.map(str::to_owned);
            let label = FinalLabel { answer, confidence: guess.confidence, by_person: guess.by_person };
            row.known = Some(RevisedLabel { label, answer: guess.answer_id, changed: guess.changed });
        }
        select_for_training(pool, table.config.pool.keep);
    }
    summary.by_person.sort_unstable();

    if let Some(fusion) = fusion {
        fusion.known_labels = summary.by_person.len() + summary.earlier.spreading;
        for (at, weighed) in fusion.questions.iter_mut().enumerate() {
            weighed.known_weights = review.weights(at, &weighed.weighing.weights);
            settle_doubt(weighed, &table.pools[at]);
        }
    }
    summary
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

/// Withdraws the doubt about whom to trust, once a person has decided enough of the voters' disputes.
fn settle_doubt(weighed: &mut Weighed, pool: &Pool) {
    let decided_disputes = pool.rows.iter().filter(|row| row.is_by_person() && row.is_disputed());
    if weighed.known_weights.is_some() && decided_disputes.count() >= SETTLING {
        weighed.weighing.doubt = None;
    }
}
