//! Whether the mean reward has fallen from its best stretch of steps. A reward has no known scale or zero. The
//! steps' own variation says what chance explains, and the responses' variation says what is large.

use super::point::{Point, mean};
use super::sentinel::FEW;
use super::trend::SLOWER;
use super::{Level, Reasons, ends, level, window};

/// The shares of the earlier reward, or of its range if that is less, whose loss is worth watching, and is a collapse.
const WATCHED_SHARE: f64 = 0.25;
const COLLAPSED_SHARE: f64 = 0.5;
/// A share of the range. A rare reward can stay away for many steps without any harm.
const LEAST_FALL: f64 = 0.1;
/// The rule is tried after every step, so two standard errors would often be reached by chance.
const STANDARD_ERRORS: f64 = 3.0;
/// The best of many stretches is partly luck, so a fall from any but the first needs more.
const STANDARD_ERRORS_FROM_BEST: f64 = 5.0;
/// Two draws from a normal distribution differ by this many standard deviations, on average.
const MEAN_DISTANCE: f64 = 1.13;

/// A fall of the mean reward, from earlier steps to the newest, that chance does not explain.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RewardFall {
    start: f64,
    now: f64,
    range: f64,
    /// The most steps after which the model still got about the earlier reward.
    pub sound_steps: u64,
}

impl RewardFall {
    pub fn find(points: &[Point]) -> Option<Self> {
        let steps = window(points);
        let (_, tail) = ends(points, steps)?;
        let now = mean(tail, |point| point.reward)?;
        let standard_error = estimate_deviation(points)? * (2.0 / steps as f64).sqrt();
        let range = estimate_range(points);
        let measure_if_higher = |(at, stretch): (usize, &[Point])| {
            let start = mean(stretch, |point| point.reward)?;
            let errors = if at == 0 { STANDARD_ERRORS } else { STANDARD_ERRORS_FROM_BEST };
            let least = (LEAST_FALL * range).max(errors * standard_error).max(WATCHED_SHARE * start.abs().min(range));
            (start - now >= least).then_some(start)
        };
        let start = points.windows(steps).enumerate().filter_map(measure_if_higher).max_by(f64::total_cmp)?;

        let limit = start - (start - now) / 10.0;
        let is_sound = |following: &[Point]| mean(following, |point| point.reward).is_some_and(|mean| mean >= limit);
        let sound_steps = points.windows(FEW).rposition(is_sound).unwrap_or(0) as u64;
        Some(Self { start, now, range, sound_steps })
    }

    pub fn is_collapse(&self) -> bool {
        self.start - self.now >= COLLAPSED_SHARE * self.start.abs().min(self.range)
    }
}

/// The distance between a bad and a good response's reward. A step that has both in equal parts deviates by half of it.
/// It is taken for 1 if no step shows it.
fn estimate_range(points: &[Point]) -> f64 {
    let deviations = points.iter().filter_map(|point| point.reward_std).filter(|&deviation| deviation > 0.0);
    deviations.max_by(f64::total_cmp).map_or(1.0, |deviation| 2.0 * deviation)
}

/// The standard deviation of a step's reward. Neighbouring steps show it whatever the trend.
fn estimate_deviation(points: &[Point]) -> Option<f64> {
    let rewards = Vec::from_iter(points.iter().filter_map(|point| point.reward).filter(|reward| reward.is_finite()));
    let distances = Vec::from_iter(rewards.windows(2).map(|pair| (pair[1] - pair[0]).abs()));
    (!distances.is_empty()).then(|| distances.iter().sum::<f64>() / distances.len() as f64 / MEAN_DISTANCE)
}

pub(super) fn judge(points: &[Point], found: &mut Reasons) {
    let Some(fall) = RewardFall::find(points) else { return };
    let text = format!("the mean reward fell from {:.2} to {:.2}", fall.start, fall.now);
    found.add("reward", level(Level::Collapsing, fall.is_collapse(), true), SLOWER, text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(stretches: &[(&[f64], usize)]) -> Option<RewardFall> {
        let rewards = stretches.iter().flat_map(|&(rewards, times)| rewards.repeat(times));
        let to_point = |reward| Point { reward: Some(reward), groups: Some(8.0), ..Point::default() };
        RewardFall::find(&Vec::from_iter(rewards.map(to_point)))
    }

    #[test]
    fn neither_a_weight_nor_an_offset_hides_a_fall() {
        for [weight, offset] in [[1.0, 0.0], [0.01, 0.0], [1.0, 2.0], [50.0, -100.0]] {
            let find_fall = |later: f64| {
                let to_point = |accuracy: f64| Point {
                    reward: Some(weight * accuracy + offset),
                    reward_std: Some(weight * (accuracy * (1.0 - accuracy)).sqrt()),
                    groups: Some(8.0),
                    ..Point::default()
                };
                RewardFall::find(&Vec::from_iter([0.9; 10].into_iter().chain([later; 10]).map(to_point)))
            };
            let verdicts = [0.85, 0.55, 0.2].map(|later| find_fall(later).map(|fall| fall.is_collapse()));
            assert_eq!(verdicts, [None, Some(false), Some(true)], "{weight} {offset}");
        }
    }

    #[test]
    fn a_fall_counts_on_any_scale_but_noise_and_rare_rewards_do_not() {
        for [high, low] in [[0.9, 0.0], [90.0, 30.0], [-10.0, -200.0]] {
            let fall = find(&[(&[high], 15), (&[low], 5)]).unwrap();
            assert!(fall.is_collapse());
            // Steps 13 to 15 are the last three that are good, and the model of step 12 sampled the first of them.
            assert_eq!(fall.sound_steps, 12);
        }
        assert!(!find(&[(&[0.9], 15), (&[0.6], 5)]).unwrap().is_collapse());
        assert_eq!(find(&[(&[0.9], 1), (&[0.0], 19)]).unwrap().sound_steps, 0);
        let after_rise = find(&[(&[0.05], 5), (&[0.9], 10), (&[0.0], 5)]).unwrap();
        assert_eq!((after_rise.is_collapse(), after_rise.sound_steps), (true, 12));

        assert_eq!(find(&[(&[0.1], 10), (&[0.9], 10)]), None);
        assert_eq!(find(&[(&[0.05], 2), (&[0.0], 18)]), None);
        assert_eq!(find(&[(&[0.9, 0.1, 0.9, 0.9], 4), (&[0.1, 0.9, 0.1, 0.1], 1)]), None);
    }
}
