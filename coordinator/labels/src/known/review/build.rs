//! Sets up a review from a table whose label-free stages are done, and from the rows of earlier runs.

use super::{Item, Question, Review};
use crate::fusion::Fusion;
use crate::known::EarlierRow;
use crate::known::sources::{Label, Sources};
use crate::known::spread::Spread;
use crate::table::{NO_ANSWER, Pool, Row, Table, decode_features};
use quorum_core::pool::{Similarity, answers_recur};
use std::collections::HashMap;

impl Review {
    /// It has no labels until [`Self::decide`] is called.
    pub(crate) fn from_table(table: &Table, fusion: Option<&Fusion>) -> Self {
        let mut review = Self {
            voters: fusion.map(free_voters).unwrap_or_default(),
            keeps_spellings: table.config.pool.keeps_spellings(),
            ..Self::default()
        };
        let mut earlier = HashMap::<&String, Vec<&EarlierRow>>::new();
        for row in &table.inputs.earlier_rows {
            earlier.entry(&row.question).or_default().push(row);
        }
        for pool in &table.pools {
            let record = pool.rows[0].record;
            let earlier = earlier.get(&record.question).filter(|_| pool.one_question && record.choices.is_empty());
            review.add_pool(table, pool, earlier.map_or(&[], Vec::as_slice));
        }
        review.shuffle(0);
        review
    }

    fn add_pool(&mut self, table: &Table, pool: &Pool, earlier: &[&EarlierRow]) {
        let rules = &table.config.pool;
        let rows = self.add_items(pool);
        let mut sources = Sources::new(self.voters.len(), rules.expects_corrections());
        for row in &rows {
            let ballot = |&voter: &usize| row.ballots.get(voter).map_or(&[][..], |ballot| &ballot.answers);
            sources.add_row(&row.label_free, self.voters.iter().map(ballot));
        }

        let mut answers = pool.answers.clone();
        let mut labels = Vec::new();
        let mut earlier_features = Vec::new();
        for row in earlier {
            if let Some(label) = &row.label {
                let answer = label.answer.as_deref().map_or(NO_ANSWER, |name| answers.number(name));
                labels.push(Label { row: sources.rows(), answer, origin: label.origin });
            }
            let read = row.ballots.iter().enumerate().map(|(voter, ballot)| pool.values.read(voter, ballot));
            let ballots = Vec::from_iter(read.map(|read| answers.number_all(&read)));
            let ballot = |&voter: &usize| ballots.get(voter).map_or(&[][..], Vec::as_slice);
            sources.add_row(&answers.number_all(&row.label_free), self.voters.iter().map(ballot));
            let seeing = row.ballots.get(pool.features_from.unwrap_or(0));
            earlier_features.push(seeing.and_then(|ballot| decode_features(&ballot.features)));
        }

        // Labels spread only if answers are classes. A few new images cannot show that without the earlier ones.
        let leaders = (0..sources.rows()).filter_map(|row| sources.label_free(row));
        let has_classes = !earlier.is_empty() && (answers.is_exact() || answers_recur(leaders));
        let spreads = |row: &Row| rules.neighbours > 0 && (row.is_pooled || has_classes);
        let mut features = Vec::from_iter(rows.iter().map(|row| row.features.as_ref().filter(|_| spreads(row))));
        if features.iter().any(Option::is_some) {
            features.extend(earlier_features.iter().map(Option::as_ref));
        }
        let spread = Spread::new(sources, Similarity::of(&features), rules.expects_corrections());
        self.pools.push(Question { answers, spread, earlier: labels });
    }

    /// Returns the pool's rows without their repeats.
    fn add_items<'a>(&mut self, pool: &'a Pool) -> Vec<&'a Row<'a>> {
        let mut distinct = Vec::new();
        for row in &pool.rows {
            let content = row.record.content();
            let item = *self.by_content.entry(content.clone()).or_insert(self.items.len());
            self.by_row.insert(row.record.row, item);
            if item < self.items.len() {
                continue;
            }
            self.items.push(Item {
                row: row.record.row,
                content,
                pool: self.pools.len(),
                at: distinct.len(),
                label_free: row.label_free.first().map(|&(answer, _)| answer),
                spellings: row.spellings.clone(),
                place: 0,
            });
            distinct.push(row);
        }
        distinct
    }
}

/// The voters whose weight the known labels may change. A share that was set by hand must stay as it is.
fn free_voters(fusion: &Fusion) -> Vec<usize> {
    let has_share = |v: usize| fusion.questions.iter().any(|weighed| weighed.weighing.weights[v] > 0.0);
    let (fixed, free): (Vec<usize>, Vec<usize>) = (0..fusion.voters.len()).partition(|&v| fusion.by_hand[v]);
    if fixed.into_iter().any(has_share) { Vec::new() } else { free }
}
