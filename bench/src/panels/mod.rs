//! Whether the vote stays above a plain majority, and whether right known labels do no harm and find a better
//! voter, on many simulated panels.

mod draw;
mod trial;

use draw::{AnswerKind, Dice, Panel, VoterKind};
use trial::{Blanks, MEASURES, PanelResult};

/// The points of accuracy that a family may lose on average: against a plain majority, and through known labels.
const BELOW_MAJORITY: f64 = 0.5;
const COST_OF_LABELS: f64 = 0.3;
/// The same for two voters, against a coin's choice between them.
const BELOW_COIN: f64 = 2.0;
/// The points by which the result may stay below a voter that random labels clearly show to be better, on average.
const BELOW_BETTER_VOTER: f64 = 3.0;

/// Arguments of `panels`.
#[derive(clap::Args)]
pub struct PanelsArgs {
    /// Panels for each kind of answer with each kind of voter.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(2..))]
    panels: u64,
    /// Selects the panels. Report with the default, and tune with any other.
    #[arg(long, default_value_t = 2027)]
    seed: u64,
    /// Leave out the two kinds of voter that play no part in tuning, `Partial` and `Seeing`.
    #[arg(long)]
    tuning: bool,
    /// Only the kinds of voter whose names contain this text.
    #[arg(long, default_value = "")]
    only: String,
    /// Give every panel two voters, whose plain majority is a coin's choice. Only the vote then has a limit.
    #[arg(long)]
    pairs: bool,
}

/// The results of some panels.
struct Family {
    name: String,
    panels: Vec<PanelResult>,
}

fn average(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Prints the mean of some panels' values, with its 95 % interval.
fn print_mean(family: &str, measure: &str, values: &[f64]) {
    let panels = values.len() as f64;
    let mean = average(values);
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (panels - 1.0);
    let margin = 1.96 * (variance / panels).sqrt();
    println!("{family},{measure},{panels},{mean:.2},{:.2},{:.2}", mean - margin, mean + margin);
}

impl Family {
    fn list_values(&self, measure: usize) -> Vec<f64> {
        self.panels.iter().map(|panel| panel.measures[measure]).collect()
    }

    fn average(&self, measure: usize) -> f64 {
        average(&self.list_values(measure))
    }

    fn print(&self) {
        for (at, measure) in MEASURES.iter().enumerate() {
            print_mean(&self.name, measure, &self.list_values(at));
        }
    }

    fn list_failures(&self, args: &PanelsArgs) -> Vec<String> {
        let limit = |at: usize| match (at, args.pairs) {
            (0, true) => BELOW_COIN,
            (0, false) => BELOW_MAJORITY,
            (_, true) => f64::INFINITY,
            (_, false) => COST_OF_LABELS,
        };
        let failed = (0..MEASURES.len()).filter(|&at| self.average(at) < -limit(at));
        failed.map(|at| format!("{}: {} {:.2}", self.name, MEASURES[at], self.average(at))).collect()
    }
}

fn measure_family(
    blanks: &Blanks,
    answers: AnswerKind,
    voters: VoterKind,
    args: &PanelsArgs,
) -> anyhow::Result<Family> {
    let mut family = Family { name: format!("{answers:?},{voters:?}"), panels: Vec::new() };
    for number in 0..args.panels {
        let mut dice = Dice::new(&family.name, &[args.seed, number]);
        let panel = Panel::draw(answers, voters, args.pairs.then_some(2), &mut dice);
        family.panels.push(blanks.measure(&panel, answers, &mut dice)?);
    }
    Ok(family)
}

/// Prints one line for each family and measure, in points of accuracy. Fails if any is below its limit.
pub fn run(args: &PanelsArgs) -> anyhow::Result<()> {
    let blanks = Blanks::new()?;
    let is_held_out = |voters: &VoterKind| matches!(voters, VoterKind::Partial | VoterKind::Seeing);
    let is_named = |voters: &VoterKind| format!("{voters:?}").contains(&args.only);
    let mut failures = Vec::new();
    let mut above_better_voter = Vec::new();
    println!("answers,voters,measure,n,mean,low,high");
    for voters in VoterKind::ALL.into_iter().filter(is_named).filter(|voters| !(args.tuning && is_held_out(voters))) {
        for answers in AnswerKind::ALL {
            let family = measure_family(&blanks, answers, voters, args)?;
            family.print();
            failures.extend(family.list_failures(args));
            above_better_voter.extend(family.panels.iter().filter_map(|panel| panel.above_better_voter));
        }
    }
    if above_better_voter.len() > 1 && !args.pairs {
        print_mean("All,All", "above a clearly better voter", &above_better_voter);
        if average(&above_better_voter) < -BELOW_BETTER_VOTER {
            failures.push(format!("{:.2} points from a clearly better voter", average(&above_better_voter)));
        }
    }
    anyhow::ensure!(failures.is_empty(), "some families lose too much: {}", failures.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A few panels are too noisy for the limits, so this takes all kinds of answer together.
    fn list_failures(kinds: &[VoterKind]) -> Vec<String> {
        let blanks = Blanks::new().unwrap();
        let args = PanelsArgs { panels: 10, seed: 0, tuning: false, only: String::new(), pairs: false };
        let mut failures = Vec::new();
        for &voters in kinds {
            let measure = |answers| measure_family(&blanks, answers, voters, &args).unwrap().panels;
            let family = Family { name: format!("{voters:?}"), panels: AnswerKind::ALL.map(measure).concat() };
            failures.extend(family.list_failures(&args));
        }
        failures
    }

    #[test]
    fn blind_and_constant_voters_do_not_take_the_vote_below_a_plain_majority() {
        assert_eq!(list_failures(&[VoterKind::Blind, VoterKind::RightlyConstant]), [""; 0]);
    }

    #[test]
    #[ignore = "slow"]
    fn no_kind_of_voter_takes_the_vote_below_a_plain_majority() {
        assert_eq!(list_failures(&VoterKind::ALL), [""; 0]);
    }

    #[test]
    fn labels_overrule_a_voter_that_makes_up_a_value_for_every_row() {
        // Two voters label 60 rows of a field that is mostly absent, and one of them answers at random.
        let mut dice = Dice::new("MostlyAbsent,Blind", &[1, 45]);
        let panel = Panel::draw(AnswerKind::MostlyAbsent, VoterKind::Blind, None, &mut dice);
        let result = Blanks::new().unwrap().measure(&panel, AnswerKind::MostlyAbsent, &mut dice).unwrap();
        assert!(result.above_better_voter.unwrap() > -BELOW_BETTER_VOTER);
    }
}
