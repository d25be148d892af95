//! What a review gains, with a simulated reviewer who is always right.

use anyhow::Context;
use quorum_preflight::prepare::labelled_run::under_review;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::journal::write_lines;
use quorum_store::rundir::{CONFIG, LEDGER};
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::interval::{SCORE, interval};
use quorum_votes::known::{KnownLabel, Review};
use std::collections::HashMap;
use std::path::PathBuf;

const LABELS: [usize; 4] = [0, 20, 50, 100];
/// The share of random rows: the command's default, and random choice alone.
const CHOICES: [(&str, f64); 2] = [("review", 0.25), ("random", 1.0)];
/// An impatient reviewer stops as soon as the estimate is at most this share of the rows.
const GOOD_ENOUGH: f64 = 0.05;

/// Arguments of `review`.
#[derive(clap::Args)]
pub struct ReviewArgs {
    /// A run with pseudo-labels.
    run: PathBuf,
    /// The true answers, as for data.train_labels.
    #[arg(long)]
    truth: PathBuf,
    /// The first cell of each line.
    #[arg(long)]
    name: String,
    /// Draws over which the accuracy is averaged.
    #[arg(long, default_value_t = 20)]
    draws: usize,
    /// Draws over which the interval's coverage is counted.
    #[arg(long, default_value_t = 500)]
    coverage_draws: usize,
    /// Write the first 50 labels of the first review here, for --known-labels.
    #[arg(long)]
    labels_to: Option<PathBuf>,
}

/// The state of one review.
struct Moment {
    errors: usize,
    interval: Option<[usize; 2]>,
}

struct Reviewer {
    inputs: RunInputs,
    review: Review,
    /// Each row's true answer, as the list names it.
    truth: HashMap<u64, String>,
}

impl Reviewer {
    fn moment(&self) -> Moment {
        let errors = self.review.guesses().filter(|guess| guess.answer != Some(&self.truth[&guess.row])).count();
        Moment { errors, interval: self.review.estimate().map(|estimate| estimate.interval) }
    }

    /// The moments of `LABELS`, then that at which the impatient reviewer stops. Also returns the labels.
    fn session(&mut self, seed: u64, random: f64) -> anyhow::Result<(Vec<Moment>, Vec<KnownLabel>)> {
        let mut labels = Vec::new();
        let mut moments = Vec::new();
        let mut stopped = None;
        self.review.shuffle(seed);
        loop {
            self.review.decide(&labels);
            moments.extend(LABELS.contains(&labels.len()).then(|| self.moment()));
            let is_last = moments.len() == LABELS.len();
            let is_good =
                || self.review.estimate().is_some_and(|e| e.errors as f64 <= GOOD_ENOUGH * self.truth.len() as f64);
            stopped = stopped.or_else(|| (is_last || is_good()).then(|| self.moment()));
            if is_last {
                moments.extend(stopped);
                return Ok((moments, labels));
            }
            let (row, origin) = self.review.next(random).context("the run has too few rows")?;
            let record = self.inputs.training_record(row).context("the data lacks a row")?;
            labels.push(KnownLabel::new(record, Some(self.truth[&row].clone()), origin));
        }
    }
}

/// The true answer of each row but the repeats, as the list names it.
pub fn find_true_answers(inputs: &RunInputs, review: &Review) -> anyhow::Result<HashMap<u64, String>> {
    let true_answer = |row: u64| {
        let record = inputs.training_record(row)?;
        let names = inputs.choices(record).synonyms().into_iter().map(|mut names| names.swap_remove(0));
        let label = inputs.training_label(row)?;
        let grader = inputs.grader(Some(record));
        Some((row, names.into_iter().find(|name| grader.read(name).is_some_and(|read| label.accepts_answer(&read)))?))
    };
    let truth = review.guesses().map(|guess| true_answer(guess.row)).collect::<Option<HashMap<_, _>>>();
    truth.context("--truth must give every row a listed answer")
}

/// Prints one line for each way of choosing and number of labels. Accuracy counts the labelled rows; its interval is
/// that of one such pool.
pub fn run(args: &ReviewArgs) -> anyhow::Result<()> {
    let mut config = LOADER.load_resolved(&args.run.join(CONFIG), &[])?;
    config.data.train_labels = args.truth.display().to_string();
    let (inputs, review) = under_review(&args.run, &Ledger::inspect(&args.run.join(LEDGER))?, config)?;
    let truth = find_true_answers(&inputs, &review)?;
    let rows = truth.len();
    let mut reviewer = Reviewer { inputs, review, truth };
    if let Some(file) = &args.labels_to {
        write_lines(file, &reviewer.session(0, CHOICES[0].1)?.1[..50])?;
    }
    println!("set,choice,labels,n,draws,errors,most_errors,accuracy,low,high,intervals,coverage,width");
    for (choice, random) in CHOICES {
        let draws = if random < 1.0 { args.draws.max(args.coverage_draws) } else { args.draws };
        let sessions =
            (0..draws as u64).map(|seed| Ok(reviewer.session(seed, random)?.0)).collect::<anyhow::Result<Vec<_>>>()?;
        for (at, labels) in LABELS.map(|labels| labels.to_string()).into_iter().chain(["stopped".into()]).enumerate() {
            let errors = || sessions[..args.draws].iter().map(|moments| moments[at].errors);
            let mean = errors().sum::<usize>() as f64 / args.draws as f64;
            let most = errors().max().unwrap_or(0);
            let [low, high] = interval(&Vec::from_iter((0..rows).map(|i| f64::from(i as f64 >= mean.round()))), SCORE)
                .map(|end| 100.0 * end);
            let intervals =
                Vec::from_iter(sessions.iter().filter_map(|moments| Some((moments[at].interval?, moments[at].errors))));
            let over = |of: fn(&([usize; 2], usize)) -> usize| {
                intervals.iter().map(of).sum::<usize>() as f64 / intervals.len() as f64
            };
            let coverage = over(|([low, high], errors)| usize::from(low <= errors && errors <= high));
            let width = over(|([low, high], _)| high - low);
            let estimate =
                if intervals.is_empty() { ",".into() } else { format!("{:.1},{width:.0}", 100.0 * coverage) };
            let name = &args.name;
            let draws = args.draws;
            let accuracy = 100.0 * (1.0 - mean / rows as f64);
            println!(
                "{name},{choice},{labels},{rows},{draws},{mean:.1},{most},{accuracy:.1},\
                 {low:.1},{high:.1},{},{estimate}",
                intervals.len()
            );
        }
    }
    Ok(())
}
