//! The result for people.

use super::figures::{Mean, Part, Seen};
use std::fmt::Write as _;

/// Widest name of a category that is shown whole.
const NAME: usize = 28;

/// The table, with the categories below it.
pub(super) fn text(seen: &Seen, columns: usize) -> String {
    let n = seen.samples;
    let rows = [
        ("greedy", "greedy".to_owned()),
        ("judged", "greedy, by the judge".to_owned()),
        ("mean", format!("mean of {n}, temperature {}", seen.temperature)),
        ("mean_cool", format!("mean of {n}, temperature {}", seen.cool_temperature)),
        ("vote", format!("vote of {n}")),
        ("pass", format!("any of {n} is right")),
    ];
    let mut out = String::new();
    // Writing to a String cannot fail.
    let judge = seen.judge.as_ref().map_or_else(String::new, |judge| format!("judged by {judge}\n"));
    let _ = writeln!(out, "{}\non {}\n{judge}", seen.model, seen.test);
    let against = if seen.change.is_some() { "    change, paired" } else { "" };
    let _ = writeln!(out, "{:<30}  {:>19}{against}", format!("accuracy, % (n = {})", seen.all.n), "[95 % interval]");
    for (key, name) in rows.iter().filter(|(key, _)| seen.all.figures.contains_key(key)) {
        let change = seen.change.as_ref().map_or_else(String::new, |change| format!("  {:>16}", signed(change, key)));
        let _ = writeln!(out, "{name:<30}  {:>19}{change}", value(&seen.all, key));
    }
    if seen.categories.is_empty() {
        return out;
    }
    let judged = |cell: &str| if seen.judge.is_some() { format!("  {cell:>6}") } else { String::new() };
    let _ = writeln!(
        out,
        "\n{:<NAME$}  {:>5}  {:>19}  {:>6}  {:>6}{}",
        "",
        "n",
        "greedy",
        "vote",
        "pass",
        judged("judged")
    );
    for (category, part) in &seen.categories {
        let short = |key: &str| part.figures.get(key).map_or_else(String::new, |m| format!("{:.1}", 100.0 * m.mean));
        let name: String = category.chars().take(NAME.min(columns)).collect();
        let _ = writeln!(
            out,
            "{name:<NAME$}  {:>5}  {:>19}  {:>6}  {:>6}{}",
            part.n,
            value(part, "greedy"),
            short("vote"),
            short("pass"),
            judged(&short("judged"))
        );
    }
    out
}

fn value(part: &Part, key: &str) -> String {
    let points = |m: &Mean| {
        let [low, high] = m.interval.map(|v| 100.0 * v);
        format!("{:.1} [{low:.1}, {high:.1}]", 100.0 * m.mean)
    };
    part.figures.get(key).map_or_else(String::new, points)
}

fn signed(part: &Part, key: &str) -> String {
    let text = value(part, key);
    if text.is_empty() || text.starts_with('-') { text } else { format!("+{text}") }
}
