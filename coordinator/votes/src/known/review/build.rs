//! Sets up a review from a table whose label-free stages are done, and from the rows of earlier runs.

use super::{Item, ListVotes, Review, ReviewPool};
use crate::fusion::Fusion;
use crate::known::EarlierRow;
use crate::known::disputes::SureRows;
use crate::known::sources::{Label, Sources};
use crate::known::spread::Spread;
use crate::table::{NO_ANSWER, Pool, Row, Table, decode_features};
use quorum_core::fusion::Ballot;
use quorum_core::pool::{Similarity, answers_recur};
use quorum_data::schema::ItemShares;
use std::collections::HashMap;

impl Review {
    /// Adds a table's rows. They have no labels until [`Self::shuffle`] and [`Self::decide`] are called.
    pub(crate) fn add_table(&mut self, table: &Table, fusion: Option<&Fusion>) {
        self.voters = fusion.map(find_adjustable_voters).unwrap_or_default();
        let mut earlier = HashMap::<&str, Vec<&EarlierRow>>::new();
        for row in &table.inputs.earlier_rows {
            earlier.entry(&row.question).or_default().push(row);
        }
        for pool in &table.pools {
            let record = pool.rows[0].record;
            // The letters of a row's own options mean nothing to a row with other options.
            let takes_earlier_rows = pool.one_question && record.choices.is_empty() && pool.values.lists.is_none();
            match earlier.get(&*record.shared_question()) {
                Some(rows) if takes_earlier_rows => self.add_pool(table, pool, rows),
                _ => self.add_pool(table, pool, &[]),
            }
        }
    }

    fn add_pool(&mut self, table: &Table, pool: &Pool, earlier: &[&EarlierRow]) {
        let rows = self.add_items(pool);
        let mut answers = pool.answers.clone();
        let field = pool.rows[0].record.field.as_ref();
        let absent = field.map(|question| answers.number(question.absent_label()));
        let mut sources = Sources::new(self.voters.len(), absent);
        let has_lists = pool.values.lists.is_some();
        for row in &rows {
            // The voted list may be no voter's own, so other weights must not put one of theirs in its place.
            let ballots = if has_lists { &[][..] } else { &row.ballots };
            let ballot = |&voter: &usize| ballots.get(voter).map_or(&[][..], |ballot| &ballot.answers);
            sources.add_row(&row.label_free, self.voters.iter().map(ballot));
        }

        let mut labels = Vec::new();
        for row in earlier {
            if let Some(label) = &row.label {
                let answer = label.answer.as_deref().map_or(NO_ANSWER, |name| answers.number(name));
                labels.push(Label { row: sources.rows(), answer, origin: label.origin });
            }
            let mut ballots = Vec::new();
            for (voter, ballot) in row.ballots.iter().enumerate() {
                ballots.push(answers.number_all(&pool.values.read(voter, ballot)));
            }
            let ballot = |&voter: &usize| ballots.get(voter).map_or(&[][..], Vec::as_slice);
            sources.add_row(&answers.number_all(&row.label_free), self.voters.iter().map(ballot));
        }

        // Labels spread only if answers are classes. A few new images cannot show that without the earlier ones.
        let leaders = (0..sources.rows()).filter_map(|row| sources.label_free(row));
        let has_classes = !earlier.is_empty() && (answers.is_exact() || answers_recur(leaders));
        let spreads = |row: &Row| table.config.pool.neighbours > 0 && (row.is_pooled || has_classes);
        let similarity = compare_images(pool, &rows, earlier, spreads);
        let list_votes = |voter: usize| {
            Vec::from_iter(rows.iter().map(|row| row.ballots.get(voter).and_then(Ballot::answer).unwrap_or(NO_ANSWER)))
        };
        self.pools.push(ReviewPool {
            answers,
            sure: SureRows::find(&sources),
            spread: Spread::new(sources, similarity),
            earlier: labels,
            weights: self.voters.iter().filter_map(|&voter| pool.weights.get(voter).copied()).collect(),
            votes: (0..pool.weights.len()).map(list_votes).collect(),
            has_answers: rows.iter().flat_map(|row| &row.ballots).any(|ballot| ballot.answer().is_some()),
            has_lone_voter: pool.has_lone_voter(),
            asks_one_question: pool.asks_one_question(),
            has_lists,
        });
    }

    /// Returns the pool's rows without their repeats.
    fn add_items<'a>(&mut self, pool: &'a Pool) -> Vec<&'a Row<'a>> {
        let mut distinct = Vec::new();
        let contents = Vec::from_iter(pool.rows.iter().map(|row| row.record.content()));
        let fullest = find_fullest_copies(&pool.rows, &contents);
        for (row, content) in pool.rows.iter().zip(&contents) {
            if let Some(&first_copy) = self.by_content.get(content) {
                self.by_row.insert(row.record.row, first_copy);
                continue;
            }
            self.by_content.insert(content.clone(), self.items.len());
            self.by_row.insert(row.record.row, self.items.len());
            let record = row.record;
            let row = &pool.rows[fullest[content]];
            if !row.lists.is_empty() {
                let sum_against =
                    |shares: &ItemShares| shares.cells.iter().flatten().map(|share| shares.answered - share).sum();
                let doubt = row.item_shares.as_ref().map_or(0.0, sum_against);
                self.lists.insert(self.items.len(), ListVotes { cast: row.lists.clone(), doubt });
            }
            self.items.push(Item {
                document: record.input_row(),
                row: record.row,
                content: content.clone(),
                pool: self.pools.len(),
                index_in_pool: distinct.len(),
                label_free: row.label_free.first().map(|&(answer, _)| answer),
                spellings: row.spellings.clone(),
                place: 0,
                previous: None,
                fixed: None,
            });
            distinct.push(row);
        }
        distinct
    }
}

/// For each content, the index of the row with the most votes. A voter's file may name only one copy of an image.
fn find_fullest_copies<'a>(rows: &[Row], contents: &'a [String]) -> HashMap<&'a String, usize> {
    let count_votes = |row: &Row| row.ballots.iter().filter_map(Ballot::answer).count();
    let mut fullest = HashMap::new();
    for (index, content) in contents.iter().enumerate() {
        let best = fullest.entry(content).or_insert(index);
        if count_votes(&rows[index]) > count_votes(&rows[*best]) {
            *best = index;
        }
    }
    fullest
}

/// The voters whose weight the known labels may change. A share that was set by hand must stay as it is.
fn find_adjustable_voters(fusion: &Fusion) -> Vec<usize> {
    let has_share = |voter: usize| fusion.questions.iter().any(|weighed| weighed.weighing.weights[voter] > 0.0);
    let (fixed, free): (Vec<usize>, Vec<usize>) = (0..fusion.voters.len()).partition(|&voter| fusion.by_hand[voter]);
    if fixed.into_iter().any(has_share) { Vec::new() } else { free }
}

/// Compares the images of the rows to which labels spread and, if there are any, those of the earlier rows.
fn compare_images(pool: &Pool, rows: &[&Row], earlier: &[&EarlierRow], spreads: impl Fn(&Row) -> bool) -> Similarity {
    let voter = pool.features_from.unwrap_or(0);
    let earlier_features = Vec::from_iter(earlier.iter().map(|row| decode_features(&row.ballots.get(voter)?.features)));
    let mut features = Vec::from_iter(rows.iter().map(|row| if spreads(row) { row.features.as_ref() } else { None }));
    if features.iter().any(Option::is_some) {
        features.extend(earlier_features.iter().map(Option::as_ref));
    }
    Similarity::new(&features)
}
