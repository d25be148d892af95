//! Draws pools from a run's stored ballots, and simulates a second voter for them.

use crate::review::find_true_answers;
use quorum_core::seed::Stream;
use quorum_core::{RunConfig, TaskKind};
use quorum_preflight::prepare::labelled_run::under_review;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::{CONFIG, LEDGER};
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::{Ballot, TeacherAnswer};
use std::collections::HashMap;
use std::path::Path;

/// In a long-tailed draw, an image of the first class is this many times as likely as one of the last.
const IMBALANCE: f64 = 50.0;

#[derive(Clone, Copy)]
pub enum ClassBalance {
    Natural,
    LongTailed,
}

impl ClassBalance {
    pub fn name(self) -> &'static str {
        match self {
            Self::Natural => "natural",
            Self::LongTailed => "long-tailed",
        }
    }
}

/// A simulated file of answers.
#[derive(Clone, Copy)]
pub enum Second {
    /// It knows 60 % of the answers, and guesses the others.
    Weak,
    /// It is right, but merges two classes in five into others.
    Coarse,
    /// It is right, and answers a fifth of the rows.
    Partial,
    /// It swaps the names of half the classes, so it is perfectly consistent.
    Wrong,
}

pub struct Stored {
    pub inputs: RunInputs,
    pub truth: HashMap<u64, String>,
    answered: Vec<(u64, TeacherAnswer)>,
}

pub struct Draw {
    pub config: RunConfig,
    /// In row order.
    pub answered: Vec<(u64, TeacherAnswer)>,
    /// The same rows in random order.
    pub shuffled: Vec<u64>,
    pub seed: u64,
}

impl Stored {
    pub fn open(run: &Path, truth: &Path) -> anyhow::Result<Self> {
        let mut config = LOADER.load_resolved(&run.join(CONFIG), &[])?;
        config.data.train_labels = truth.display().to_string();
        let history = Ledger::inspect(&run.join(LEDGER))?;
        let (inputs, review) = under_review(run, &history, config)?;
        let truth = find_true_answers(&inputs, &review)?;
        let mut answered = Vec::new();
        for stored in history.evals.iter().filter(|stored| stored.purpose == TaskKind::Teach.name()) {
            if truth.contains_key(&stored.row) {
                answered.push((stored.row, stored.read()?));
            }
        }
        Ok(Self { inputs, truth, answered })
    }

    /// Draws without replacement, so a class that runs out makes the tail shorter.
    pub fn draw(&self, shape: ClassBalance, images: usize, second: Option<Second>, seed: [u64; 2]) -> Draw {
        let stream = |name: &str| Stream::named(name, &[seed[0], seed[1], images as u64, shape as u64]);
        let listed = &self.inputs.config.data.choices;
        let classes = Vec::from_iter(stream("classes").permutation(listed.len()).iter().map(|&at| &listed[at][0]));
        let rank = |row: u64| classes.iter().position(|class| **class == self.truth[&row]).unwrap_or(0);

        let mut clocks = stream("rows");
        let mut arrivals = Vec::new();
        for entry @ (row, _) in &self.answered {
            let rarity = match shape {
                ClassBalance::Natural => 1.0,
                ClassBalance::LongTailed => IMBALANCE.powf(rank(*row) as f64 / (classes.len() - 1) as f64),
            };
            arrivals.push((-clocks.uniform(*row).ln() * rarity, entry));
        }
        arrivals.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut answered = Vec::from_iter(arrivals[..images].iter().map(|&(_, entry)| entry.clone()));
        answered.sort_by_key(|(row, _)| *row);

        let mut config = self.inputs.config.clone();
        if let Some(second) = second {
            config.teacher.voters.push("second".into());
            let mut noise = stream("second");
            for (row, answer) in &mut answered {
                let given = second.answer(rank(*row), classes.len(), &mut noise, *row);
                let answers = Vec::from_iter(given.map(|class| (classes[class].clone(), 1.0)));
                answer.ballots.push(Ballot { answers, ..Ballot::default() });
            }
        }
        let shuffled = stream("order").permutation(images).into_iter().map(|at| answered[at].0).collect();
        Draw { config, answered, shuffled, seed: stream("review").bits(0) }
    }
}

impl Second {
    fn answer(self, truth: usize, classes: usize, noise: &mut Stream, row: u64) -> Option<usize> {
        let luck = noise.uniform(2 * row);
        let half = classes / 2;
        match self {
            Self::Weak if luck >= 0.6 => Some(noise.below(classes as u64, 2 * row + 1) as usize),
            Self::Coarse if truth % 5 >= 3 => Some(truth - 2),
            Self::Partial if luck >= 0.2 => None,
            Self::Wrong if truth < half => Some((truth + 1) % half),
            _ => Some(truth),
        }
    }
}
