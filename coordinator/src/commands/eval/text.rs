//! Formats an evaluation as human-readable text.

use crate::answers::results::{EvalSummary, Mean, SubsetMetrics};
use console::{Alignment, measure_text_width, pad_str};
use quorum_cluster::foreign::printable;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Minimum width of the category name column.
const NAME: usize = 28;
/// Widths of the question count column and of an accuracy cell with its interval.
const COUNT: usize = 5;
const CELL: usize = 19;
/// The title of a table of differences.
const CHANGE: &str = "change, paired";

/// The table, with the categories below it.
pub(super) fn text(seen: &EvalSummary, columns: usize) -> String {
    let n = seen.samples;
    let rows = [
        ("greedy", "greedy".to_owned()),
        ("judged", "greedy, by the judge".to_owned()),
        ("vqa", "greedy, VQA accuracy".to_owned()),
        ("anls", "greedy, ANLS".to_owned()),
        ("relaxed", "greedy, relaxed accuracy".to_owned()),
        ("mean", format!("mean of {n}, temperature {}", seen.temperature)),
        ("mean_cool", format!("mean of {n}, temperature {}", seen.cool_temperature)),
        ("vote", format!("vote of {n}")),
        ("pass", format!("any of {n} is right")),
        ("valid", "greedy is valid JSON".to_owned()),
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
    let tables = [("", &seen.fields), (CHANGE, &seen.field_changes), ("", &seen.categories)];
    for (title, parts) in tables.into_iter().filter(|(_, parts)| !parts.is_empty()) {
        out += &categories(seen, title, parts, columns);
    }
    out
}

/// The metrics by category or by field, split into several tables if the terminal is too narrow.
fn categories(seen: &EvalSummary, title: &str, parts: &BTreeMap<String, SubsetMetrics>, columns: usize) -> String {
    let mut keys = vec!["greedy", "vote", "pass", "judged", "vqa", "anls", "relaxed"];
    keys.retain(|key| seen.all.figures.contains_key(key));
    let side_by_side = (columns.saturating_sub(NAME + 2 + COUNT) / (2 + CELL)).max(1);
    keys.chunks(side_by_side).map(|keys| table(title, parts, keys, columns)).collect()
}

/// One row per category. Names are never cut: one that does not fit gets a line of its own.
fn table(title: &str, parts: &BTreeMap<String, SubsetMetrics>, keys: &[&str], columns: usize) -> String {
    let cells = |n: &str, cell: &dyn Fn(&str) -> String| {
        keys.iter().fold(format!("  {n:>COUNT$}"), |row, key| format!("{row}  {:>CELL$}", cell(key)))
    };
    let header = cells("n", &|key| key.to_owned());
    let widths = parts.keys().map(|category| measure_text_width(&shown(category)));
    let width = widths.filter(|width| width + header.len() <= columns).fold(NAME, usize::max);
    let mut out = format!("\n{title:width$}{header}\n");
    for (category, part) in parts {
        let mut name = shown(category);
        if measure_text_width(&name) > width {
            let _ = writeln!(out, "{}", std::mem::take(&mut name));
        }
        let row = cells(&part.n.to_string(), &|key| if title == CHANGE { signed(part, key) } else { value(part, key) });
        let _ = writeln!(out, "{}{row}", pad_str(&name, width, Alignment::Left, None));
    }
    out
}

/// A category's name, escaped so that no two look alike.
fn shown(category: &str) -> String {
    let name = printable(&category.replace('\\', "\\\\"), usize::MAX);
    if name.is_empty() || name.trim() != name { format!("\"{name}\"") } else { name }
}

fn value(part: &SubsetMetrics, key: &str) -> String {
    let points = |m: &Mean| {
        let [low, high] = m.interval.map(|v| 100.0 * v);
        format!("{:.1} [{low:.1}, {high:.1}]", 100.0 * m.mean)
    };
    part.figures.get(key).map_or_else(String::new, points)
}

fn signed(part: &SubsetMetrics, key: &str) -> String {
    let text = value(part, key);
    if text.is_empty() || text.starts_with('-') { text } else { format!("+{text}") }
}
