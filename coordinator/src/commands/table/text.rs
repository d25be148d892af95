//! The table as Markdown and CSV.

use super::cells::{CellMetrics, MethodRow};
use crate::answers::results::{BASE_METRICS, Mean};
use crate::answers::synthesis::Summary;
use quorum_store::record::escape;

const COST: &str =
    "Responses and tokens count training steps only. Seconds also include sampling by teachers, judges and synthesis.";

fn points(mean: &Mean) -> String {
    format!("{:.1}", 100.0 * mean.mean)
}

fn change(mean: &Mean) -> String {
    let [low, high] = mean.interval.map(|v| 100.0 * v);
    format!("{:+.1} [{low:.1}, {high:.1}]", 100.0 * mean.mean)
}

/// A Markdown table.
pub(super) fn grid(
    head: impl IntoIterator<Item = impl Into<String>>,
    rows: impl Iterator<Item = Vec<String>>,
) -> String {
    let head: Vec<String> = head.into_iter().map(|name| escape::markdown(&name.into())).collect();
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let rule = "|---".repeat(head.len()) + "|\n";
    [line(head), rule].into_iter().chain(rows.map(line)).collect()
}

/// Greedy accuracy: the start model first, then one row per method and training set.
pub(super) fn markdown(tests: &[&str], base: &[CellMetrics], rows: &[MethodRow]) -> String {
    let shown = |cell: &CellMetrics| match (cell.after.get("greedy"), cell.change.get("greedy")) {
        (Some(after), Some(by)) => format!("{} ({})", points(after), change(by)),
        (Some(after), None) => points(after),
        _ => "–".to_owned(),
    };
    let line = |names: [&str; 2], cells: &[CellMetrics], cost: [String; 4]| {
        names.map(str::to_owned).into_iter().chain(cells.iter().map(shown)).chain(cost).collect()
    };
    let trained = rows.iter().map(|row| {
        let cost = [row.runs as f64, row.cost.samples, row.cost.tokens, row.cost.seconds];
        line([&row.method, &row.train], &row.cells, cost.map(|n| format!("{n:.0}")))
    });
    let head = [&["method", "trained on"], tests, &["runs", "responses", "tokens", "seconds"]].concat();
    let table = grid(head, [line(["start model", ""], base, Default::default())].into_iter().chain(trained));
    format!(
        "Greedy accuracy, % (points against the start model [95 % interval over questions]) and cost; means over \
         runs\n\n{table}\n{COST}\n"
    )
}

/// A table of how much synthesized data passed each filter; empty if no method synthesized any.
pub(super) fn synthesized(rows: &[MethodRow]) -> String {
    let line = |row: &MethodRow| {
        let sum = |of: fn(&Summary) -> usize| row.made.iter().map(of).sum::<usize>();
        let written = sum(|s| s.written);
        let parts = [sum(|s| s.valid), sum(|s| s.new), sum(|s| s.answerable), sum(|s| s.kept)];
        let shares = parts.map(|part| format!("{:.1}", 100.0 * part as f64 / written as f64));
        (written > 0).then(|| [&[row.method.clone(), row.train.clone(), written.to_string()], &shares[..]].concat())
    };
    let mut lines = rows.iter().filter_map(line).peekable();
    if lines.peek().is_none() {
        return String::new();
    }
    let head = ["method", "from", "written", "valid", "and new", "and answerable", "and kept"];
    format!("\nData that the model made: % of what it wrote in all runs\n\n{}", grid(head, lines))
}

/// One line per cell and metric, with every seed's greedy change.
pub(super) fn csv(tests: &[&str], base: &[CellMetrics], rows: &[MethodRow]) -> String {
    let head =
        "method,trained_on,test,figure,seeds,questions,percent,low,high,change,change_low,change_high,change_by_seed";
    let mut out = vec![Vec::from_iter(head.split(',').map(str::to_owned))];
    let mut line = |method: &str, train: &str, test: &str, cell: &CellMetrics| {
        for (name, _) in BASE_METRICS {
            let Some(after) = cell.after.get(name) else { continue };
            let numbers = |mean: Option<&Mean>| {
                let values = mean.map(|m| [m.mean, m.interval[0], m.interval[1]].map(|v| format!("{:.3}", 100.0 * v)));
                values.unwrap_or_default()
            };
            let seeds: Vec<String> = cell.each.iter().map(|v| format!("{:.3}", 100.0 * v)).collect();
            let seeds = if name == "greedy" { seeds.join(" ") } else { String::new() };
            let names = [method, train, test, name].map(str::to_owned);
            let counts = [cell.seeds.to_string(), cell.questions.to_string()];
            out.push([&names[..], &counts, &numbers(Some(after)), &numbers(cell.change.get(name)), &[seeds]].concat());
        }
    };
    for (test, cell) in tests.iter().zip(base) {
        line("start model", "", test, cell);
    }
    for row in rows {
        for (test, cell) in tests.iter().zip(&row.cells) {
            line(&row.method, &row.train, test, cell);
        }
    }
    escape::csv(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answers::results::Answered;
    use crate::commands::table::cells::Cost;

    fn answered(row: u64, greedy: bool) -> Answered {
        serde_json::from_value(serde_json::json!({
            "row": row, "greedy": greedy, "greedy_answer": null, "correct": u8::from(greedy), "correct_cool": 1, "samples": 1, "vote": greedy, "vote_answer": null
        }))
        .unwrap()
    }

    fn cell(seeds: &[Vec<Answered>], base: &[Answered]) -> CellMetrics {
        CellMetrics::aggregate(seeds, Some(base)).unwrap()
    }

    #[test]
    fn seeds_are_averaged_and_compared_with_the_start_model() {
        let all = |right: [bool; 4]| (0..4).map(|i| answered(i, right[i as usize])).collect::<Vec<_>>();
        let base = all([true, false, false, false]);
        let seeds = [all([true, true, false, false]), all([true, true, true, false])];
        let row = MethodRow {
            method: "lmsi".into(),
            train: "geo".into(),
            cells: vec![cell(&seeds, &base), CellMetrics::default()],
            runs: 2,
            cost: Cost { samples: 640.0, tokens: 7000.0, seconds: 90.0 },
            made: vec![Summary { written: 200, valid: 180, new: 100, answerable: 50, kept: 40, seconds: 0.0 }],
        };
        let start = [CellMetrics::aggregate([&base], None).unwrap(), CellMetrics::default()];
        let text = markdown(&["a", "b"], &start, std::slice::from_ref(&row));
        assert!(text.contains("| start model |  | 25.0 | – |  |"), "{text}");
        assert!(
            text.contains("| lmsi | geo | 62.5 (+37.5 [") && text.contains("| – | 2 | 640 | 7000 | 90 |"),
            "{text}"
        );
        assert!(
            synthesized(std::slice::from_ref(&row)).ends_with("| lmsi | geo | 200 | 90.0 | 50.0 | 25.0 | 20.0 |\n")
        );
        let lines = csv(&["a", "b"], &start, &[row]);
        assert!(lines.contains("start model,,a,greedy,1,4,25.000,") && lines.contains(",25.000 50.000\n"), "{lines}");
        let other = CellMetrics::aggregate(&seeds, Some(&base[1..])).unwrap_err().to_string();
        assert!(other.contains("different questions"), "{other}");
    }
}
