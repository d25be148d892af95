//! 95 % confidence intervals for means over questions, valid for small samples too.
//!
//! They are "plus four" intervals (Agresti and Coull, 1998): the normal interval after adding two observations at each
//! end of the possible range. A bootstrap would give eight equal outcomes an interval of no width.

/// The range of a question's score.
pub const SCORE: [f64; 2] = [0.0, 1.0];
/// The range of the difference of two scores.
pub const DIFFERENCE: [f64; 2] = [-1.0, 1.0];

pub(super) const Z: f64 = 1.96;

/// The interval of the mean of `values`, each of which lies from `low` to `high`.
pub fn interval(values: &[f64], [low, high]: [f64; 2]) -> [f64; 2] {
    let padded = || values.iter().copied().chain([low, low, high, high]);
    let n = padded().count() as f64;
    let centre = padded().sum::<f64>() / n;
    let margin = Z * padded().map(|value| (value - centre).powi(2)).sum::<f64>().sqrt() / n;
    [(centre - margin).max(low), (centre + margin).min(high)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::seed::Stream;

    /// The share of simulated evaluations whose interval passes `test`.
    /// A question scores 1 with probability `up`, and -1 with `down`.
    fn share(n: u64, (up, down): (f64, f64), range: [f64; 2], test: impl Fn([f64; 2]) -> bool) -> f64 {
        const TRIALS: u64 = 2000;
        let mut stream = Stream::named("coverage", &[n]);
        let score = |u: f64| f64::from(i8::from(u < up) - i8::from(u >= 1.0 - down));
        let passes =
            |trial: &u64| test(interval(&Vec::from_iter((0..n).map(|i| score(stream.uniform(trial * n + i)))), range));
        (0..TRIALS).filter(passes).count() as f64 / TRIALS as f64
    }

    #[test]
    fn intervals_cover_the_truth_from_eight_questions_on() {
        let covers = |truth| move |[low, high]: [f64; 2]| low <= truth && truth <= high;
        for n in [8, 20, 60, 200] {
            for accuracy in [0.02, 0.3, 0.6, 0.95] {
                assert!(share(n, (accuracy, 0.0), SCORE, covers(accuracy)) >= 0.93, "{accuracy} of {n}");
            }
            for (up, down) in [(0.02, 0.0), (0.2, 0.0), (0.15, 0.05), (0.1, 0.3)] {
                assert!(share(n, (up, down), DIFFERENCE, covers(up - down)) >= 0.93, "+{up} -{down} of {n}");
            }
            for each in [0.05, 0.5] {
                assert!(share(n, (each, each), DIFFERENCE, |[low, _]| low > 0.0) <= 0.05, "{each} each way of {n}");
            }
        }
        assert!(share(200, (0.15, 0.05), DIFFERENCE, |[low, _]| low > 0.0) > 0.8, "a real gain is found");
    }

    #[test]
    fn equal_outcomes_leave_doubt() {
        assert_eq!(interval(&[0.0; 8], DIFFERENCE), [-Z / 6.0, Z / 6.0]);
        assert_eq!(interval(&[1.0; 8], SCORE).map(|end| (100.0 * end).round()), [62.0, 100.0]);
    }
}
