//! Estimates one model's gain over another from a judged sample of the rows where their answers differ. Pure.
//! `quorum compare` collects the answers and judgements.
//!
//! A *win* is a row on which only the trained model is right. A *loss* is a row on which only the start model is right.
//! From these, the gain is estimated as the share of rows that differ × (wins − losses) ÷ judged.
//!
//! There is a result only once the whole sample is judged. Each larger sample widens the interval a little, so that
//! trying again cannot turn chance into a gain.

pub mod by_image;
#[cfg(test)]
mod simulation;

use super::evaluate::Gain;
use super::interval::Z;
use super::outcome::{Level, Shortfall};
use quorum_core::answer::Grader;
use quorum_core::seed::Stream;
use serde::{Deserialize, Serialize};

/// Default sample size.
pub const JUDGEMENTS: usize = 60;

/// Student's t² is about z² (1 + this / degrees of freedom).
const STUDENT: f64 = 2.4;

/// Whether two answers to a question differ. Two missing answers do not: both are wrong.
pub fn differ(grader: &Grader, a: Option<&str>, b: Option<&str>) -> bool {
    match [a, b].map(|answer| grader.read(answer?)) {
        [Some(a), Some(b)] => !a.matches(&b),
        [a, b] => a.is_some() != b.is_some(),
    }
}

/// Picks the rows to judge, as indices in display order.
/// For a given seed, a smaller sample is a prefix of a larger one.
pub fn draw(differing: usize, judgements: usize, seed: u64) -> Vec<usize> {
    let mut order = Stream::named("compared rows", &[seed]).permutation(differing);
    order.truncate(judgements);
    order
}

/// The normal tail beyond √(z² + 2 ln 2) is less than half of that beyond z.
fn find_critical_value(look: u32) -> f64 {
    (Z * Z + 2.0 * std::f64::consts::LN_2 * f64::from(look.saturating_sub(1))).sqrt()
}

/// Which of the two answers to a row are right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judgement {
    pub start_right: bool,
    /// The candidate is the trained model, or the pseudo-labels.
    pub candidate_right: bool,
}

/// The counts of a finished sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Rows that both models answered.
    pub rows: u64,
    /// Rows on which their answers differ.
    pub differing: u64,
    /// Differing rows that were judged.
    pub judged: u64,
    /// Judged rows on which only the candidate is right.
    pub wins: u64,
    /// Judged rows on which only the start model is right.
    pub losses: u64,
}

impl Tally {
    /// Counts the judgements of a random sample of the `differing` rows, out of `rows` in total.
    pub fn from_sample(rows: usize, differing: usize, sample: impl IntoIterator<Item = Judgement>) -> Self {
        let mut tally = Self { rows: rows as u64, differing: differing as u64, ..Self::default() };
        for Judgement { start_right, candidate_right } in sample {
            tally.judged += 1;
            match (start_right, candidate_right) {
                (false, true) => tally.wins += 1,
                (true, false) => tally.losses += 1,
                _ => {}
            }
        }
        tally
    }

    /// Counts a seeded sample of `differing` (all judgements, in row order), like
    /// `compare --by-labels --judgements N --seed S`.
    pub fn drawn(rows: usize, differing: &[Judgement], judgements: usize, seed: u64) -> Self {
        let sample = draw(differing.len(), judgements, seed).into_iter().map(|at| differing[at]);
        Self::from_sample(rows, differing.len(), sample)
    }

    /// Differing fraction × (wins − losses) ÷ judged, with a 95 % interval for the gain on similar data.
    /// The sample size must not depend on the judgements.
    pub fn gain(&self) -> Gain {
        self.gain_at(1)
    }

    /// The gain at the `look`-th comparison (from 1) of one pair of models. Each look halves the error rate, so all
    /// looks together report an equal model as improved at most 5 % of the time.
    ///
    /// This is a plus-four interval, equal to that of an evaluation when all differing rows are judged.
    /// The delta method adds the variances of the two factors.
    pub fn gain_at(&self, look: u32) -> Gain {
        let rows = self.rows as f64;
        let differing = self.differing as f64;
        let judged = self.judged as f64;
        let wins = self.wins as f64;
        let losses = self.losses as f64;

        // The gain is the product of the share of rows that differ and the mean score of a judged row.
        let share = (differing + 4.0) / (rows + 4.0);
        let mean = (wins - losses) / (judged + 4.0);
        let spread = (wins + losses + 4.0) / (judged + 4.0) - mean * mean;
        let unjudged = (differing - judged) / differing.max(1.0);
        let sample_variance = share * share * spread / (judged + 4.0) * (1.0 + STUDENT * unjudged / judged.max(1.0));
        let share_variance = mean * mean * share * (1.0 - share) / (rows + 4.0);

        let margin = find_critical_value(look) * (sample_variance + share_variance).sqrt();

        // The four added rows bias a small sample towards zero, so the interval also covers the centre extrapolated to
        // all rows.
        let net = differing * (wins - losses) / judged.max(1.0);
        let padded_centre = share * mean;
        let extrapolated_centre = net / (rows + 4.0);
        let low = padded_centre.min(extrapolated_centre) - margin;
        let high = padded_centre.max(extrapolated_centre) + margin;
        Gain { change: net / rows.max(1.0), interval: [low.max(-1.0), high.min(1.0)] }
    }

    /// Improved, worse or cannot tell, at the first look.
    pub fn level(&self) -> Level {
        Level::from_gain(self.gain())
    }

    /// How much more data the next look would need to confirm the observed change.
    pub fn advice(&self, look: u32) -> String {
        if self.differing == 0 {
            return "only other rows could show a change".into();
        }
        let size = Shortfall::estimate(self.gain_at(look + 1), self.judged).change;
        format!("about {} would show a change of {:.1} points", self.more(look), 100.0 * size)
    }

    /// The further judgements and rows that [`Self::advice`] asks for.
    pub fn more(&self, look: u32) -> String {
        let judgements = Shortfall::estimate(self.gain_at(look + 1), self.judged).questions;
        let unjudged = (self.differing - self.judged) as f64;
        // Only some of the new rows will differ.
        let rows = (judgements - unjudged) * self.rows as f64 / self.differing.max(1) as f64;
        let rows = (rows / 10.0).ceil() * 10.0;

        let mut text = format!("{judgements:.0} more judgements");
        if rows > 0.0 {
            text += &format!(" and {rows:.0} more rows");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interval::{DIFFERENCE, interval};
    use quorum_core::answer::{Choices, Notation};

    #[test]
    fn answers_differ_by_the_grader() {
        let grader = Grader::from(Notation::default()).with_choices(Choices::lettered(&["cat".into(), "dog".into()]));
        for (a, b) in [(Some("0.5"), Some("1/2")), (Some("B"), Some("dog")), (None, None), (None, Some(" "))] {
            assert!(!differ(&grader, a, b), "{a:?} {b:?}");
        }
        assert!(differ(&grader, Some("A"), Some("dog")));
        assert!(differ(&grader, None, Some("7")));
    }

    #[test]
    fn a_larger_sample_begins_with_the_smaller() {
        let mut all = draw(100, 1000, 3);
        assert_eq!(draw(100, 60, 3), all[..60]);
        assert_ne!(draw(100, 60, 4), all[..60]);
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(0..100));
        assert!(draw(0, 60, 3).is_empty());
    }

    #[test]
    fn the_gain_is_the_share_that_differ_times_the_net_wins() {
        let tally = Tally { rows: 500, differing: 150, judged: 60, wins: 25, losses: 5 };
        assert!((tally.gain().change - 0.1).abs() < 1e-12);
        assert_eq!([tally, Tally { wins: 5, losses: 25, ..tally }].map(|t| t.level()), [Level::Improved, Level::Worse]);
        let [low, high] = tally.gain().interval;
        let [later_low, later_high] = tally.gain_at(2).interval;
        assert!(later_low < low);
        assert!(high < later_high);
    }

    #[test]
    fn with_all_rows_judged_it_is_the_paired_interval_of_an_evaluation() {
        for (rows, wins, losses, ties) in [(200, 14, 5, 9), (8, 0, 0, 0), (8, 8, 0, 0)] {
            let score = |row| f64::from(i8::from(row < wins) - i8::from(row >= rows - losses));
            let paired = interval(&Vec::from_iter((0..rows).map(score)), DIFFERENCE);
            let differing = wins + losses + ties;
            let ours = Tally { rows, differing, judged: differing, wins, losses }.gain().interval;
            assert!((ours[0] - paired[0]).abs() + (ours[1] - paired[1]).abs() < 1e-12, "{ours:?} {paired:?}");
        }
    }

    #[test]
    fn advice_asks_for_rows_only_when_too_few_differ() {
        let tally = Tally { rows: 5000, differing: 1500, judged: 60, wins: 20, losses: 14 };
        assert_eq!(tally.level(), Level::CannotTell);
        assert!(tally.advice(1).ends_with("more judgements would show a change of 3.0 points"), "{}", tally.advice(1));
        assert!(Tally { rows: 200, differing: 60, ..tally }.advice(1).contains("more rows"));
    }
}
