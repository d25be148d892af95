//! Several runs side by side, as text.

use super::changes::format_changes;
use quorum_cluster::foreign::printable;
use quorum_coordinator::web::{ComparedRun, Difference, RunsCompared};
use quorum_core::shell;
use quorum_core::text::{Column, count, hanging, write_table};
use quorum_votes::outcome::Level;

const WIDTH: usize = 80;
/// The characters of a setting's value that are shown.
const LONGEST_VALUE: usize = 60;

/// One line for each run.
pub(crate) fn format_run_table(compared: &RunsCompared) -> String {
    let titles = ["run", "steps", "outcome", "accuracy", "against the first"];
    let mut rows = vec![titles.map(str::to_owned)];
    for run in &compared.runs {
        rows.push([
            run.run_dir.clone(),
            format!("{}/{}", run.committed, run.steps),
            run.outcome.heading(),
            format_accuracy(run),
            run.against_first.as_ref().and_then(format_difference).unwrap_or_default(),
        ]);
    }
    let mut out = String::new();
    write_table(&mut out, &[Column::Left(0), Column::Right(0), Column::Left(0), Column::Right(0)], 2, &rows);
    out
}

fn format_difference(difference: &Difference) -> Option<String> {
    let figure = match difference.reward {
        Some(reward) => format!("reward {reward}"),
        None => difference.gain?.to_string(),
    };
    Some(format!("{figure}, n = {}", difference.changes.counts.compared))
}

fn format_accuracy(run: &ComparedRun) -> String {
    run.accuracy.map(|accuracy| format!("{:.1} %", 100.0 * accuracy)).unwrap_or_default()
}

/// The settings, the outcomes and the answers of two runs.
pub(crate) fn format_two_runs(compared: &RunsCompared) -> String {
    let [first, second] = &compared.runs[..] else { return format_run_table(compared) };
    let mut out = String::new();
    let mut rows = vec![vec!["setting".to_owned(), first.run_dir.clone(), second.run_dir.clone()]];
    for setting in &compared.settings {
        let values = setting.values.iter().map(|value| printable(value, LONGEST_VALUE));
        rows.push(std::iter::once(setting.key.clone()).chain(values).collect());
    }
    if compared.settings.is_empty() {
        out += "the two runs have the same settings\n";
    } else {
        write_table(&mut out, &[Column::Left(0)], 2, &rows);
    }

    out += "\n";
    for run in [first, second] {
        let outcome = format!("{}: {}: {}", run.run_dir, run.outcome.heading(), run.outcome.in_brief());
        out += &hanging("", &outcome, 4, WIDTH);
    }
    out += "\n";
    out += &hanging("", &describe_difference(first, second), 4, WIDTH);
    if let Some(difference) = &second.against_first {
        out += &format_changes(&difference.changes, &format!("from {} to {}", first.run_dir, second.run_dir));
    }
    out + &format!("view  quorum view {} {}\n", shell::word(&first.run_dir), shell::word(&second.run_dir))
}

fn describe_difference(first: &ComparedRun, second: &ComparedRun) -> String {
    let advice = "to measure them on the same rows, run `quorum compare RUN --data FILE --by-labels` for each";
    let Some(difference) = &second.against_first else {
        return format!("the two runs have answered no held-out row in common; {advice}");
    };
    let Some(gain) = difference.gain else {
        return format!("the rows that both runs have answered have no labels; {advice}");
    };
    let verdict = match Level::from_gain(difference.reward.map_or(gain, |reward| reward.gain)) {
        Level::Improved => format!("{} is better", second.run_dir),
        Level::Worse => format!("{} is better", first.run_dir),
        _ => "cannot tell which is better".to_owned(),
    };
    let answers = count(difference.changes.counts.compared as u64, "answer");
    if let Some(reward) = difference.reward {
        return format!("{verdict}: on {answers} that both gave, the paired difference in reward is {reward}");
    }
    let accuracy = difference.first_accuracy.unwrap_or_default();
    format!(
        "{verdict}: on {answers} that both gave, {} has {:.1} % at step {}, and {} has {:.1} % at step {}; the paired \
         difference is {gain} points",
        first.run_dir,
        100.0 * accuracy,
        difference.first_step,
        second.run_dir,
        100.0 * (accuracy + gain.change).max(0.0),
        difference.changes.set.step
    )
}
