//! The table as Markdown and CSV.

use super::cells::{CellMetrics, MethodRow};
use crate::answers::results::{BASE_METRICS, Mean};
use crate::answers::synthesis::Summary;
use quorum_store::record::escape;

const COST_NOTE: &str =
    "Responses and tokens count training steps only. Seconds also include sampling by teachers, judges and synthesis.";

fn format_percent(mean: &Mean) -> String {
    format!("{:.1}", 100.0 * mean.mean)
}

fn format_change(mean: &Mean) -> String {
    let [low, high] = mean.interval.map(|v| 100.0 * v);
    format!("{:+.1} [{low:.1}, {high:.1}]", 100.0 * mean.mean)
}

/// A Markdown table.
pub(super) fn format_markdown_table(
    header: impl IntoIterator<Item = impl Into<String>>,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    let header: Vec<String> = header.into_iter().map(|name| escape::markdown(&name.into())).collect();
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let rule = "|---".repeat(header.len()) + "|\n";
    let mut table = line(header) + &rule;
    for row in rows {
        table += &line(row);
    }
    table
}

fn format_cell(cell: &CellMetrics) -> String {
    let Some(accuracy) = cell.after.get("greedy") else { return "–".to_owned() };
    match cell.change.get("greedy") {
        Some(change) => format!("{} ({})", format_percent(accuracy), format_change(change)),
        None => format_percent(accuracy),
    }
}

fn format_row(method: &str, train: &str, cells: &[CellMetrics], cost: [String; 4]) -> Vec<String> {
    let mut row = vec![method.to_owned(), train.to_owned()];
    row.extend(cells.iter().map(format_cell));
    row.extend(cost);
    row
}

/// Greedy accuracy: the start model first, then one row per method and training set.
pub(super) fn format_accuracy(tests: &[&str], base: &[CellMetrics], rows: &[MethodRow]) -> String {
    let mut lines = vec![format_row("start model", "", base, Default::default())];
    for row in rows {
        let cost = [row.runs as f64, row.cost.samples, row.cost.tokens, row.cost.seconds];
        lines.push(format_row(&row.method, &row.train, &row.cells, cost.map(|n| format!("{n:.0}"))));
    }

    let header = [&["method", "trained on"], tests, &["runs", "responses", "tokens", "seconds"]].concat();
    let table = format_markdown_table(header, lines);
    format!(
        "Greedy accuracy, % (points against the start model [95 % interval over questions]) and cost; means over \
         runs\n\n{table}\n{COST_NOTE}\n"
    )
}

/// A table of how much synthesized data passed each filter; empty if no method synthesized any.
pub(super) fn format_syntheses(rows: &[MethodRow]) -> String {
    let mut lines = Vec::new();
    for row in rows {
        let total = |field: fn(&Summary) -> usize| row.syntheses.iter().map(field).sum::<usize>();
        let written = total(|s| s.written);
        if written == 0 {
            continue;
        }
        let mut line = vec![row.method.clone(), row.train.clone(), written.to_string()];
        for passed in [total(|s| s.valid), total(|s| s.new), total(|s| s.answerable), total(|s| s.kept)] {
            line.push(format!("{:.1}", 100.0 * passed as f64 / written as f64));
        }
        lines.push(line);
    }
    if lines.is_empty() {
        return String::new();
    }
    let header = ["method", "from", "written", "valid", "and new", "and answerable", "and kept"];
    format!("\nData that the model made: % of what it wrote in all runs\n\n{}", format_markdown_table(header, lines))
}

/// One line per cell and metric, with every seed's greedy change.
pub(super) fn format_csv(tests: &[&str], base: &[CellMetrics], rows: &[MethodRow]) -> String {
    let header =
        "method,trained_on,test,figure,seeds,questions,percent,low,high,change,change_low,change_high,change_by_seed";
    let mut lines = vec![Vec::from_iter(header.split(',').map(str::to_owned))];
    for (test, cell) in tests.iter().zip(base) {
        lines.extend(format_csv_lines("start model", "", test, cell));
    }
    for row in rows {
        for (test, cell) in tests.iter().zip(&row.cells) {
            lines.extend(format_csv_lines(&row.method, &row.train, test, cell));
        }
    }
    escape::csv(lines)
}

/// Formats one line for each metric of a cell.
fn format_csv_lines(method: &str, train: &str, test: &str, cell: &CellMetrics) -> Vec<Vec<String>> {
    let percent = |share: f64| format!("{:.3}", 100.0 * share);
    let with_interval = |mean: &Mean| [mean.mean, mean.interval[0], mean.interval[1]].map(percent);
    let change_by_seed: Vec<String> = cell.change_by_seed.iter().copied().map(percent).collect();

    let mut lines = Vec::new();
    for (metric, _) in BASE_METRICS {
        let Some(after) = cell.after.get(metric) else { continue };
        let mut line = Vec::from([method, train, test, metric].map(str::to_owned));
        line.push(cell.seeds.to_string());
        line.push(cell.questions.to_string());
        line.extend(with_interval(after));
        line.extend(cell.change.get(metric).map(with_interval).unwrap_or_default());
        line.push(if metric == "greedy" { change_by_seed.join(" ") } else { String::new() });
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answers::results::Answered;
    use crate::commands::research::table::cells::Cost;

    fn answered(row: u64, greedy: bool) -> Answered {
        serde_json::from_value(serde_json::json!({
            "row": row, "greedy": greedy, "greedy_answer": null, "correct": u8::from(greedy),
            "correct_cool": 1, "samples": 1, "vote": greedy, "vote_answer": null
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
            syntheses: vec![Summary { written: 200, valid: 180, new: 100, answerable: 50, kept: 40, seconds: 0.0 }],
        };
        let start = [CellMetrics::aggregate([&base], None).unwrap(), CellMetrics::default()];
        let text = format_accuracy(&["a", "b"], &start, std::slice::from_ref(&row));
        assert!(text.contains("| start model |  | 25.0 | – |  |"), "{text}");
        assert!(
            text.contains("| lmsi | geo | 62.5 (+37.5 [") && text.contains("| – | 2 | 640 | 7000 | 90 |"),
            "{text}"
        );
        assert!(
            format_syntheses(std::slice::from_ref(&row))
                .ends_with("| lmsi | geo | 200 | 90.0 | 50.0 | 25.0 | 20.0 |\n")
        );
        let lines = format_csv(&["a", "b"], &start, &[row]);
        assert!(lines.contains("start model,,a,greedy,1,4,25.000,") && lines.contains(",25.000 50.000\n"), "{lines}");
        let other = CellMetrics::aggregate(&seeds, Some(&base[1..])).unwrap_err().to_string();
        assert!(other.contains("different questions"), "{other}");
    }
}
