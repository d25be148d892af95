//! Seeded simulations of the comparison interval's coverage, false-alarm rate and power.
//! `--nocapture` prints the results.

use super::{JUDGEMENTS, Judgement, Level, Tally};
use quorum_core::seed::Stream;

const TRIALS: usize = 2000;
const MAX_JUDGED: usize = 200;

/// The probabilities that a row differs, and that a differing row is a win or a loss.
#[derive(Debug, Clone, Copy)]
struct World {
    differs: f64,
    win: f64,
    loss: f64,
}

impl World {
    /// `ties` is the fraction of ties among the differing rows not needed for the gain. `None` if too few rows differ.
    fn new(gain: f64, differs: f64, ties: f64) -> Option<Self> {
        let net = gain / differs;
        let decided = 1.0 - ties * (1.0 - net.abs());
        (net.abs() <= 1.0).then_some(Self { differs, win: (decided + net) / 2.0, loss: (decided - net) / 2.0 })
    }

    /// Draws `rows` random rows and returns the judgements of those that differ.
    fn rows(self, rows: u64, seed: u64) -> Vec<Judgement> {
        let mut stream = Stream::named("simulated rows", &[seed]);
        let draws = (0..rows).map(|row| stream.uniform(row) / self.differs).filter(|draw| *draw < 1.0);
        draws.map(|u| Judgement { candidate_right: u < self.win, start_right: u >= 1.0 - self.loss }).collect()
    }
}

/// The binomial CDFs for 0 to `most` trials.
fn binomials(most: usize, p: f64) -> Vec<Vec<f64>> {
    let next = |last: &Vec<f64>| {
        let at = |k: usize| last.get(k).copied().unwrap_or(1.0);
        Some(Vec::from_iter((0..=last.len()).map(|k| (1.0 - p) * at(k) + p * k.checked_sub(1).map_or(0.0, at))))
    };
    std::iter::successors(Some(vec![1.0]), next).take(most + 1).collect()
}

fn quantile(distribution: &[f64], u: f64) -> usize {
    distribution.partition_point(|below| *below <= u).min(distribution.len() - 1)
}

/// The result of all trials with one number of rows and of judgements.
#[derive(Debug)]
struct Rates {
    /// The fraction of intervals that hold the true gain.
    covered: f64,
    /// The fraction that lie above zero.
    improved: f64,
}

/// The rates for several sizes, each given as [rows, judgements]. Draws only counts, for speed.
fn simulate(world: World, gain: f64, differing: &[Vec<f64>], stream: &mut Stream) -> Vec<([usize; 2], Rates)> {
    let wins = binomials(MAX_JUDGED, world.win);
    let losses = binomials(MAX_JUDGED, (world.loss / (1.0 - world.win).max(1e-12)).min(1.0));
    let random = Vec::from_iter((0..TRIALS as u64).map(|trial| [0, 1, 2].map(|i| stream.uniform(3 * trial + i))));
    let run_trials = |rows: usize, judgements: usize| {
        let mut covered = 0;
        let mut improved = 0;
        for [u, v, w] in &random {
            let differing = quantile(&differing[rows], *u);
            let judged = differing.min(judgements);
            let wins = quantile(&wins[judged], *v);
            let losses = quantile(&losses[judged - wins], *w);
            let tally = Tally {
                rows: rows as u64,
                differing: differing as u64,
                judged: judged as u64,
                wins: wins as u64,
                losses: losses as u64,
            };
            let [low, high] = tally.gain().interval;
            if low <= gain && gain <= high {
                covered += 1;
            }
            if low > 0.0 {
                improved += 1;
            }
        }
        Rates { covered: f64::from(covered) / TRIALS as f64, improved: f64::from(improved) / TRIALS as f64 }
    };

    let mut by_size = Vec::new();
    for rows in [40, 128, 1000] {
        for judgements in [10, 25, 60, MAX_JUDGED] {
            by_size.push(([rows, judgements], run_trials(rows, judgements)));
        }
    }
    by_size
}

#[test]
fn the_interval_covers_the_truth_and_rarely_calls_an_equal_model_improved() {
    let mut coverages = Vec::new();
    let mut alarms = Vec::new();
    for differs in [0.05, 0.25, 0.5, 0.9] {
        let differing = binomials(1000, differs);
        for (points, ties) in (-20..=20).step_by(5).flat_map(|points| [0.0, 0.5, 0.9].map(|ties| (points, ties))) {
            let gain = f64::from(points) / 100.0;
            let Some(world) = World::new(gain, differs, ties) else { continue };
            let mut stream = Stream::named("simulated counts", &[coverages.len() as u64]);
            for (size, Rates { covered, improved }) in simulate(world, gain, &differing, &mut stream) {
                assert!(covered >= 0.93, "{world:?}, {size:?}: {covered}");
                coverages.push(covered);
                if points == 0 {
                    alarms.push(improved);
                }
            }
        }
    }
    assert!(!alarms.is_empty(), "no world had equal models");
    let cells = coverages.len();
    let alarm = alarms.iter().copied().fold(0.0, f64::max);
    let mean = coverages.iter().sum::<f64>() / cells as f64;
    let least = coverages.into_iter().fold(1.0, f64::min);
    println!("{cells} cells: coverage {least} at least, {mean:.3} on average; false alarms {alarm} at most");
    assert!(cells > 1000 && alarm <= 0.05, "{alarm}");
}

#[test]
fn sixty_judgements_find_real_changes() {
    for (rows, gain, differs, ties, level) in [
        (500, 0.08, 0.30, 0.7, Level::Improved),
        (500, 0.08, 0.30, 0.4, Level::Improved),
        (500, 0.10, 0.25, 0.7, Level::Improved),
        (128, -0.23, 0.50, 0.7, Level::Worse),
        (128, -0.23, 0.80, 0.7, Level::Worse),
    ] {
        let world = World::new(gain, differs, ties).unwrap();
        let finds =
            |seed: &u64| Tally::drawn(rows, &world.rows(rows as u64, *seed), JUDGEMENTS, *seed).level() == level;
        let found = (0..400).filter(finds).count();
        println!("{gain:+} on {rows} rows, {world:.2?}: {level} in {found} of 400");
        assert!(found > 200, "{world:?}: {found}");
    }
}

#[test]
fn looking_again_and_again_rarely_finds_a_gain_that_is_not_there() {
    let world = World::new(0.0, 0.5, 0.2).unwrap();
    let finds = |seed: &u64| {
        let rows = world.rows(400, *seed);
        let tally = |look: u32| Tally::from_sample(400, rows.len(), rows.iter().copied().take(20 * look as usize));
        (1..=10).any(|look| Level::from_gain(tally(look).gain_at(look)) == Level::Improved)
    };
    let found = (0..1000).filter(finds).count();
    println!("improved at one of ten looks: {found} of 1000");
    assert!(found <= 50, "{found}");
}
