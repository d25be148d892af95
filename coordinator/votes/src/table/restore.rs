//! Fills in a table from what a run stored, so that a review starts from the very labels that the run gave.

use super::Table;
use crate::fusion::{Fusion, Weighed};
use crate::teacher_answer::TeacherAnswer;
use quorum_data::without_images;
use std::borrow::Borrow;
use std::collections::HashMap;

impl Table<'_> {
    /// Stands in for the label-free stages. The table may lack some of the run's rows.
    pub fn restore(&mut self, pooled: &[(u64, impl Borrow<TeacherAnswer>)], fusion: Option<&Fusion>) {
        let pooled: HashMap<u64, &TeacherAnswer> = pooled.iter().map(|(row, label)| (*row, label.borrow())).collect();
        for (at, pool) in self.pools.iter_mut().enumerate() {
            let question = without_images(&pool.rows[0].record.question);
            if let Some(weighed) = fusion.and_then(|fusion| find_weights(fusion, at, &question)) {
                pool.follow_trusted_voters(&weighed.weighing.weights, &weighed.suspects);
            }
            for row in &mut pool.rows {
                let Some(label) = pooled.get(&row.record.row) else { continue };
                row.is_pooled = label.pseudo_label().is_some();
                row.item_shares.clone_from(&label.item_shares);
                for (name, confidence) in label.label_free() {
                    let answer = match row.spellings.iter().find(|(_, spelling)| spelling == name) {
                        Some(&(answer, _)) => answer,
                        None => pool.answers.number(name),
                    };
                    if !row.lists.is_empty() {
                        row.spellings.push((answer, name.to_owned()));
                    }
                    row.label_free.push((answer, confidence));
                }
            }
        }
    }
}

/// A pool's weights are at its own index, unless removed rows have changed the order of the pools.
fn find_weights<'a>(fusion: &'a Fusion, at: usize, question: &str) -> Option<&'a Weighed> {
    let fits = |weighed: &&Weighed| weighed.question.as_ref().is_none_or(|asked| asked == question);
    fusion.questions.get(at).filter(fits).or_else(|| fusion.questions.iter().find(fits))
}
