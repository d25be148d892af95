//! The runs of each variant as one row of Markdown. Pure.

/// What a row takes of a run. Gains are points; shares are from 0 to 1.
pub(super) struct Run<'a> {
    pub variant: &'a str,
    pub greedy: f64,
    pub mean: f64,
    pub vote: f64,
    /// Share of groups with a reward signal and, below, the share of those that reward the right answer.
    /// `None` if no answer is rewarded.
    pub teaching: Option<f64>,
    pub right: Option<f64>,
    pub tripped: bool,
    pub seconds: Option<f64>,
}

const HEAD: &str = "\
| variant | greedy | of each seed | mean | vote | groups that teach, % | right, % | trips | seconds |
|---|---|---|---|---|---|---|---|---|
";

/// Means over seeds, variants in the order in which they come first.
pub(super) fn markdown(runs: &[Run<'_>]) -> String {
    let mut names: Vec<&str> = Vec::new();
    for run in runs {
        if !names.contains(&run.variant) {
            names.push(run.variant);
        }
    }
    let row = |name: &&str| row(name, &runs.iter().filter(|run| run.variant == *name).collect::<Vec<_>>());
    HEAD.to_owned() + &names.iter().map(row).collect::<String>()
}

fn row(name: &str, runs: &[&Run<'_>]) -> String {
    let mean = |of: fn(&Run<'_>) -> Option<f64>| {
        let sum: Option<f64> = runs.iter().map(|run| of(run)).sum();
        sum.map(|sum| sum / runs.len() as f64)
    };
    let points = |gain: Option<f64>| gain.map_or("–".into(), |gain| format!("{gain:+.1}").replace('-', "−"));
    let whole = |value: Option<f64>| value.map_or("–".into(), |value| format!("{value:.0}"));
    let cells = [
        name.to_owned(),
        points(mean(|run| Some(run.greedy))),
        runs.iter().map(|run| points(Some(run.greedy))).collect::<Vec<_>>().join(", "),
        points(mean(|run| Some(run.mean))),
        points(mean(|run| Some(run.vote))),
        whole(mean(|run| Some(100.0 * run.teaching?))),
        whole(mean(|run| Some(100.0 * run.right?))),
        runs.iter().filter(|run| run.tripped).count().to_string(),
        whole(mean(|run| run.seconds)),
    ];
    format!("| {} |\n", cells.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_means_of_its_seeds_and_no_figure_that_one_lacks() {
        let run = |variant, greedy, right| Run {
            variant,
            greedy,
            mean: 2.0 * greedy,
            vote: 1.0,
            teaching: Some(0.25),
            right,
            tripped: greedy < 0.0,
            seconds: Some(30.0 + greedy),
        };
        let runs = [run("b", 5.0, Some(0.5)), run("a", 2.0, None), run("b", -1.0, Some(0.7)), run("a", 2.0, Some(1.0))];
        let rows = "\
| b | +2.0 | +5.0, −1.0 | +4.0 | +1.0 | 25 | 60 | 1 | 32 |
| a | +2.0 | +2.0, +2.0 | +4.0 | +1.0 | 25 | – | 0 | 32 |
";
        assert_eq!(markdown(&runs), HEAD.to_owned() + rows);
    }
}
