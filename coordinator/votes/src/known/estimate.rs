//! How many pseudo-labels are still wrong, from the rows that were drawn at random.
//!
//! The review checks whether each spot check would have been labelled correctly without your answer to it. From that
//! sample it computes an exact hypergeometric interval for all errors, and subtracts those that you have found. It
//! assumes that your answers are right. If you stop as soon as the interval looks good, it is too hopeful.

use quorum_core::text::count;
use serde::{Deserialize, Serialize};

/// Each end of the interval is wrong at most this often.
const TAIL: f64 = 0.025;
/// Fewer draws say next to nothing.
const MIN_DRAWN: usize = 5;

/// The wrong pseudo-labels among the rows that no person has labelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Estimate {
    /// Distinct rows that no person has labelled.
    pub unlabelled: usize,
    /// The random draws that the estimate rests on.
    pub drawn: usize,
    pub errors: usize,
    /// The 95 % interval of `errors`.
    pub interval: [usize; 2],
    /// Rows that belong to the draw but were never shown, such as those of images that were added later.
    #[serde(default)]
    pub unseen: usize,
}

/// Counts in a population that holds every unlabelled row, and that was chosen without regard to the draw.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub rows: usize,
    /// Its labelled rows, drawn or not, and those of them whose pseudo-label was wrong.
    pub labelled: usize,
    pub found: usize,
    /// Its drawn rows that were right, were wrong, or have no label because they were skipped.
    pub right: usize,
    pub wrong: usize,
    pub unknown: usize,
    /// Those of the unknown ones that were never shown.
    pub unseen: usize,
    /// Skipped rows outside the population. Any of them may be wrong.
    pub outside: usize,
}

/// What a person found about a row's pseudo-label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    Right,
    Wrong,
    Skipped,
    Unseen,
}

impl Finding {
    fn is_labelled(self) -> bool {
        matches!(self, Self::Right | Self::Wrong)
    }
}

impl Counts {
    pub fn add_outside(&mut self, finding: Finding) {
        if !finding.is_labelled() {
            self.outside += 1;
        }
    }

    pub fn add_to_population(&mut self, finding: Finding) {
        self.rows += 1;
        if finding.is_labelled() {
            self.labelled += 1;
        }
        if finding == Finding::Wrong {
            self.found += 1;
        }
    }

    pub fn add_to_draw(&mut self, finding: Finding) {
        match finding {
            Finding::Right => self.right += 1,
            Finding::Wrong => self.wrong += 1,
            Finding::Skipped => self.unknown += 1,
            Finding::Unseen => {
                self.unknown += 1;
                self.unseen += 1;
            }
        }
    }
}

impl Estimate {
    /// The exact hypergeometric interval of the population's errors, less those that were found.
    pub(super) fn from_counts(counts: Counts) -> Option<Self> {
        let judged = counts.right + counts.wrong;
        let unlabelled_inside = counts.rows - counts.labelled;
        let unlabelled = unlabelled_inside + counts.outside;
        if judged < MIN_DRAWN || unlabelled == 0 {
            return None;
        }

        // A drawn row without a label counts as right for the lower end, and as wrong for the upper end.
        let draw = Hypergeometric::new(counts.rows, judged + counts.unknown);
        let most_right = draw.upper_bound(counts.right + counts.unknown);
        let most_wrong = draw.upper_bound(counts.wrong + counts.unknown);
        let subtract_found = |errors: usize| errors.saturating_sub(counts.found).min(unlabelled_inside);
        let fewest = subtract_found(counts.rows - most_right);
        let most = subtract_found(most_wrong) + counts.outside;

        // About the median of what the draw supports, which is above 0 even if it found no error.
        let rate = (counts.wrong as f64 + 1.0 / 3.0) / (judged as f64 + 2.0 / 3.0);
        let errors = subtract_found((rate * counts.rows as f64).round() as usize) + counts.outside / 2;
        Some(Self {
            unlabelled,
            drawn: judged,
            errors: errors.clamp(fewest, most),
            interval: [fewest, most],
            unseen: counts.unseen,
        })
    }

    /// One sentence without a full stop.
    pub fn line(&self) -> String {
        let errors = count(self.errors as u64, "error");
        let [fewest, most] = self.interval;
        format!("about {errors} left (95 % interval: {fewest} to {most}); {}", self.accuracy())
    }

    /// The same as a share, and its evidence.
    pub fn accuracy(&self) -> String {
        let percent_right = |errors: usize| 100.0 * (1.0 - errors as f64 / self.unlabelled as f64);
        let caveat = match self.unseen {
            0 => String::new(),
            unseen => format!(
                "; this does not hold for rows that were added after the draw, until {} been reviewed",
                count(unseen as u64, "more random row") + if unseen == 1 { " has" } else { " have" }
            ),
        };
        format!(
            "going by {} drawn at random, {:.0} % of the remaining {} are right ({:.0} to {:.0} %){caveat}",
            count(self.drawn as u64, "row"),
            percent_right(self.errors).floor(),
            count(self.unlabelled as u64, "pseudo-label"),
            percent_right(self.interval[1]).floor(),
            percent_right(self.interval[0]).ceil()
        )
    }
}

/// A draw without replacement from rows of which some are marked.
struct Hypergeometric {
    rows: usize,
    drawn: usize,
    /// ln n! for each n up to `rows`.
    log_factorials: Vec<f64>,
}

impl Hypergeometric {
    fn new(rows: usize, drawn: usize) -> Self {
        let mut log_factorials = vec![0.0];
        for n in 1..=rows {
            log_factorials.push(log_factorials[n - 1] + (n as f64).ln());
        }
        Self { rows, drawn, log_factorials }
    }

    /// The most marked rows at which the chance of drawing `seen` or fewer of them exceeds [`TAIL`].
    fn upper_bound(&self, seen: usize) -> usize {
        let is_plausible = |&marked: &usize| {
            let chance: f64 = (0..=seen).map(|hits| self.probability(marked, hits)).sum();
            chance > TAIL
        };
        let first_implausible = Vec::from_iter(0..=self.rows).partition_point(is_plausible);
        first_implausible.saturating_sub(1)
    }

    /// The chance of drawing exactly `hits` of the `marked` rows.
    fn probability(&self, marked: usize, hits: usize) -> f64 {
        let log_ways = self.log_binomial(marked, hits) + self.log_binomial(self.rows - marked, self.drawn - hits);
        (log_ways - self.log_binomial(self.rows, self.drawn)).exp()
    }

    fn log_binomial(&self, n: usize, k: usize) -> f64 {
        if k > n {
            return f64::NEG_INFINITY;
        }
        self.log_factorials[n] - self.log_factorials[k] - self.log_factorials[n - k]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(rows: usize, right: usize, wrong: usize, unknown: usize) -> [usize; 2] {
        let counts = Counts { rows, labelled: right + wrong, found: wrong, right, wrong, unknown, ..Counts::default() };
        Estimate::from_counts(counts).unwrap().interval
    }

    #[test]
    fn a_large_pool_has_the_interval_of_clopper_and_pearson() {
        // 2 of 20 gives 1.235 % to 31.698 %.
        let [low, high] = interval(100_000, 18, 2, 0);
        assert!(low.abs_diff(1233) <= 3, "{low} to {high}");
        assert!(high.abs_diff(31_696) <= 5, "{low} to {high}");
    }

    #[test]
    fn a_small_pool_has_a_narrower_one_and_skipped_rows_widen_it() {
        // Eight draws miss 2 errors in 10 rows with probability 1/45, and 1 error with 1/5.
        assert_eq!(interval(10, 8, 0, 0), [0, 1]);
        let plain = interval(1000, 15, 5, 0);
        let skipping = interval(1000, 15, 5, 5);
        assert!(skipping[0] < plain[0], "{plain:?} {skipping:?}");
        assert!(skipping[1] > plain[1], "{plain:?} {skipping:?}");
        assert_eq!(Estimate::from_counts(Counts { rows: 100, labelled: 4, right: 4, ..Counts::default() }), None);
    }
}
