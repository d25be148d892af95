//! How many pseudo-labels are still wrong, from the rows that were drawn at random.

use quorum_core::text::count;
use serde::{Deserialize, Serialize};

/// Each end of the interval is wrong at most this often.
const TAIL: f64 = 0.025;
/// Fewer draws say next to nothing.
const LEAST_DRAWN: usize = 5;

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

impl Estimate {
    /// The exact hypergeometric interval of the population's errors, less those that were found.
    pub(super) fn of(c: Counts) -> Option<Self> {
        let judged = c.right + c.wrong;
        let open = c.rows - c.labelled;
        let drawn = judged + c.unknown;
        let unlabelled = open + c.outside;
        if judged < LEAST_DRAWN || unlabelled == 0 {
            return None;
        }
        let mut log_factorials = vec![0.0];
        (1..=c.rows).for_each(|n| log_factorials.push(log_factorials[n - 1] + (n as f64).ln()));
        let ways = |n: usize, k: usize| match n.checked_sub(k) {
            Some(rest) => log_factorials[n] - log_factorials[k] - log_factorials[rest],
            None => f64::NEG_INFINITY,
        };
        // The largest number of marked rows at which a draw holds `seen` or fewer of them with probability `tail`.
        let most = |seen: usize, tail: f64| {
            let chance = |marked, k| (ways(marked, k) + ways(c.rows - marked, drawn - k) - ways(c.rows, drawn)).exp();
            let is_plausible = |&marked: &usize| (0..=seen).map(|k| chance(marked, k)).sum::<f64>() > tail;
            Vec::from_iter(0..=c.rows).partition_point(is_plausible).saturating_sub(1)
        };
        let left = |errors: usize| errors.saturating_sub(c.found).min(open);
        let interval =
            [left(c.rows - most(c.right + c.unknown, TAIL)), left(most(c.wrong + c.unknown, TAIL)) + c.outside];
        // About the median of what the draw supports, which is above 0 even if it found no error.
        let rate = (c.wrong as f64 + 1.0 / 3.0) / (judged as f64 + 2.0 / 3.0);
        let errors = left((rate * c.rows as f64).round() as usize) + c.outside / 2;
        Some(Self {
            unlabelled,
            drawn: judged,
            errors: errors.clamp(interval[0], interval[1]),
            interval,
            unseen: c.unseen,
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
        let right = |errors: usize| 100.0 * (1.0 - errors as f64 / self.unlabelled as f64);
        let caveat = match self.unseen {
            0 => String::new(),
            unseen => format!(
                "; this does not hold for images that were added after the draw, until {} been reviewed",
                count(unseen as u64, "more random row") + if unseen == 1 { " has" } else { " have" }
            ),
        };
        format!(
            "going by {} drawn at random, {:.0} % of the remaining {} are right ({:.0} to {:.0} %){caveat}",
            count(self.drawn as u64, "row"),
            right(self.errors).floor(),
            count(self.unlabelled as u64, "pseudo-label"),
            right(self.interval[1]).floor(),
            right(self.interval[0]).ceil()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(rows: usize, right: usize, wrong: usize, unknown: usize) -> [usize; 2] {
        let counts = Counts { rows, labelled: right + wrong, found: wrong, right, wrong, unknown, ..Counts::default() };
        Estimate::of(counts).unwrap().interval
    }

    #[test]
    fn a_large_pool_has_the_interval_of_clopper_and_pearson() {
        // 2 of 20 gives 1.235 % to 31.698 %.
        let [low, high] = interval(100_000, 18, 2, 0);
        assert!(low.abs_diff(1233) <= 3 && high.abs_diff(31_696) <= 5, "{low} to {high}");
    }

    #[test]
    fn a_small_pool_has_a_narrower_one_and_skipped_rows_widen_it() {
        // Eight draws miss 2 errors in 10 rows with probability 1/45, and 1 error with 1/5.
        assert_eq!(interval(10, 8, 0, 0), [0, 1]);
        let plain = interval(1000, 15, 5, 0);
        let skipping = interval(1000, 15, 5, 5);
        assert!(skipping[0] < plain[0] && skipping[1] > plain[1], "{plain:?} {skipping:?}");
        assert_eq!(Estimate::of(Counts { rows: 100, labelled: 4, right: 4, ..Counts::default() }), None);
    }
}
