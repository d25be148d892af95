//! Finds the voters whose weights would mislead: constant, partial, coarse and copied ones.

use super::Ballots;
use super::consistency::{Consistency, WHOLE};
use crate::pool::{MIN_ROWS, summed};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Fewer rows often have one answer by chance.
const CONSTANT_FROM: usize = 10;
/// A voter lacks an answer that another gives over this many times as often.
const LACKING: f64 = 5.0;
/// It merges that answer into the one that it gives on this share of the answer's rows.
const MERGING: f64 = 0.7;
/// It is coarse if merged answers make up this share of the rows, this many rows, and this share of the disagreements.
const COARSE_SHARE: f64 = 0.03;
const COARSE_ROWS: f64 = 2.0;
const COARSE_DISAGREEMENTS: f64 = 0.4;
/// The finer voter is believed if, of the images nearest to those rows, this share beyond chance has the same answer.
const BORNE_OUT: f64 = 0.3;

/// A voter that a run names, by its place among the voters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Suspect<A = usize> {
    /// It gives every row the same answer.
    Constant { voter: usize, answer: A },
    /// It leaves many rows unanswered.
    Partial { voter: usize },
    /// The two may share their errors. Two good voters beside a poor one look the same.
    Copies { first: usize, second: usize },
    /// It answers `into` where `finer` answers `merged`, for example. If it is `overruled`, similar images bear the
    /// finer answers out, and `finer` decides among them.
    Coarse { voter: usize, finer: usize, merged: A, into: A, overruled: bool },
}

impl Suspect {
    /// Replaces the answers' numbers with their names.
    pub fn with_names<'a>(&self, name: impl Fn(usize) -> &'a str) -> Suspect<String> {
        match *self {
            Self::Constant { voter, answer } => Suspect::Constant { voter, answer: name(answer).into() },
            Self::Partial { voter } => Suspect::Partial { voter },
            Self::Copies { first, second } => Suspect::Copies { first, second },
            Self::Coarse { voter, finer, merged, into, overruled } => {
                Suspect::Coarse { voter, finer, merged: name(merged).into(), into: name(into).into(), overruled }
            }
        }
    }
}

/// The voter's only answer, if it has no other.
pub(super) fn find_constant_answer(rows: &[&Ballots], voter: usize) -> Option<usize> {
    let answers = Vec::from_iter(rows.iter().filter_map(|row| row[voter].answer()));
    (answers.len() >= CONSTANT_FROM && answers.iter().all(|answer| *answer == answers[0])).then(|| answers[0])
}

/// A voter that does not tell some answers apart. That makes it more consistent than the one that does.
pub(super) struct Coarse {
    pub voter: usize,
    pub finer: usize,
    /// The finer voter's answers that it hardly ever gives.
    pub lacking: BTreeSet<usize>,
    pub overruled: bool,
    /// The largest first; never empty.
    merges: Vec<Merge>,
}

struct Merge {
    merged: usize,
    into: usize,
    rows: f64,
    /// Their share of the rows on which the coarse voter answers `into`.
    share: f64,
}

impl Coarse {
    pub fn find(rows: &[&Ballots], voter: usize, finer: usize) -> Option<Self> {
        let both = Vec::from_iter(rows.iter().filter_map(|row| row[voter].answer().zip(row[finer].answer())));
        let given = summed(both.iter().map(|&(coarse, _)| (coarse, 1.0)));
        let mut by_fine = BTreeMap::<usize, Vec<usize>>::new();
        for &(coarse, fine) in &both {
            by_fine.entry(fine).or_default().push(coarse);
        }
        by_fine.retain(|fine, rows| rows.len() as f64 > LACKING * given.get(fine).unwrap_or(&0.0));

        let mut merges = Vec::new();
        for (&merged, answers) in &by_fine {
            let counts = summed(answers.iter().map(|&answer| (answer, 1.0)));
            let (into, rows) = counts.into_iter().max_by(|a, b| a.1.total_cmp(&b.1))?;
            let share = rows / given[&into];
            // If those are nearly all its rows, the voters only have different names for one thing.
            if rows >= COARSE_ROWS && rows >= MERGING * answers.len() as f64 && share < WHOLE {
                merges.push(Merge { merged, into, rows, share });
            }
        }
        merges.sort_by(|a, b| b.rows.total_cmp(&a.rows));
        let merged_rows: f64 = merges.iter().map(|merge| merge.rows).sum();
        let disagreements = both.iter().filter(|(coarse, fine)| coarse != fine).count();
        let is_coarse = both.len() >= MIN_ROWS
            && merged_rows >= COARSE_SHARE * both.len() as f64
            && merged_rows >= COARSE_DISAGREEMENTS * disagreements as f64;
        is_coarse.then(|| Self { voter, finer, lacking: by_fine.into_keys().collect(), overruled: false, merges })
    }

    /// Whether the finer voter splits the merged answers as the images do, rather than at random.
    pub fn is_borne_out(&self, consistency: &Consistency) -> bool {
        let chances = BTreeMap::from_iter(self.merges.iter().map(|merge| (merge.merged, merge.share)));
        let mut excess = 0.0;
        let mut possible = 0.0;
        for (answer, nearest) in consistency.answers_of_nearest(self.finer) {
            if let Some(chance) = chances.get(&answer) {
                excess += f64::from(nearest == answer) - chance;
                possible += 1.0 - chance;
            }
        }
        excess > BORNE_OUT * possible
    }

    pub fn to_suspect(&self) -> Suspect {
        let Merge { merged, into, .. } = self.merges[0];
        Suspect::Coarse { voter: self.voter, finer: self.finer, merged, into, overruled: self.overruled }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fusion::{Ballot, consistency};
    use crate::pool::Features;

    /// A row on which voter 0 answers 0, and voter 1 answers `fine`. Rows with the same `image` are nearest.
    fn make_row(fine: usize, image: usize) -> [Ballot; 2] {
        let features = Features::new(&Vec::from_iter((0..32).map(|place| f32::from(place == image))));
        [Ballot { answers: vec![(0, 1.0)], features }, Ballot { answers: vec![(fine, 1.0)], features: None }]
    }

    #[test]
    fn another_name_for_nine_rows_in_ten_is_no_merged_answer() {
        let is_coarse = |renamed: usize| {
            let rows = Vec::from_iter((0..20).map(|row| make_row(usize::from(row < renamed), row)));
            Coarse::find(&Vec::from_iter(rows.iter().map(|row| &row[..])), 0, 1).is_some()
        };
        assert!(is_coarse(17));
        assert!(!is_coarse(18));
    }

    #[test]
    fn similar_images_must_bear_a_split_out_well_beyond_chance() {
        // Each of 20 images is there twice. The finer voter answers 0 and 1 equally often, and differently for the two
        // copies of `mixed` images.
        let is_borne_out = |mixed: usize| {
            let mut rows = Vec::new();
            for image in 0..20 {
                let answers = if image < mixed { [0, 1] } else { [image % 2; 2] };
                rows.extend(answers.map(|fine| make_row(fine, image)));
            }
            let rows = Vec::from_iter(rows.iter().map(|row| &row[..]));
            let consistency = consistency::measure(&rows, 2, 1).unwrap();
            Coarse::find(&rows, 0, 1).unwrap().is_borne_out(&consistency)
        };
        assert!(is_borne_out(6), "40 % beyond chance");
        assert!(!is_borne_out(8), "20 % beyond chance");
    }
}
