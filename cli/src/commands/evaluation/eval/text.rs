//! Formats an evaluation as human-readable text.

use crate::answers::results::{EvalSummary, Mean, SubsetMetrics};
use console::{Alignment, measure_text_width, pad_str};
use quorum_cluster::foreign::printable;
use quorum_core::text::{Column, write_table};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Minimum width of the category name column.
const NAME_WIDTH: usize = 28;
/// Widths of the question count column and of an accuracy cell with its interval.
const COUNT_WIDTH: usize = 5;
const CELL_WIDTH: usize = 19;
/// The title of a table of differences.
const CHANGE: &str = "change, paired";

/// The table, with the categories below it.
pub(super) fn format_summary(summary: &EvalSummary, terminal_width: usize) -> String {
    let n = summary.samples;
    let rows = [
        ("greedy", "greedy".to_owned()),
        ("judged", "greedy, by the judge".to_owned()),
        ("vqa", "greedy, VQA accuracy".to_owned()),
        ("anls", "greedy, ANLS".to_owned()),
        ("relaxed", "greedy, relaxed accuracy".to_owned()),
        ("mean", format!("mean of {n}, temperature {}", summary.temperature)),
        ("mean_cool", format!("mean of {n}, temperature {}", summary.cool_temperature)),
        ("vote", format!("vote of {n}")),
        ("pass", format!("any of {n} is right")),
        ("valid", "greedy is valid JSON".to_owned()),
    ];

    let mut out = String::new();
    let judge = summary.judge.as_ref().map_or_else(String::new, |judge| format!("judged by {judge}\n"));
    // Writing to a String cannot fail.
    let _ = writeln!(out, "{}\non {}\n{judge}", summary.model, summary.test);
    let against = if summary.change.is_some() { "change, paired" } else { "" };
    let mut table = vec![[format!("accuracy, % (n = {})", summary.all.n), "[95 % interval]".into(), against.into()]];
    for (key, name) in rows.into_iter().filter(|(key, _)| summary.all.figures.contains_key(key)) {
        let change = summary.change.as_ref().map_or_else(String::new, |change| format_change(change, key));
        table.push([name, format_mean(&summary.all, key), change]);
    }
    write_table(&mut out, &[Column::Left(30), Column::Right(19), Column::Right(16)], 2, &table);

    if let Some(reason) = summary.not_comparable {
        let _ = writeln!(out, "\nchange: not comparable, because {reason}");
    }
    out += &format_subsets(summary, "", &summary.fields, terminal_width);
    out += &format_subsets(summary, CHANGE, &summary.field_changes, terminal_width);
    out += &format_subsets(summary, "", &summary.categories, terminal_width);
    out
}

/// The metrics by category or by field, split into several tables if the terminal is too narrow.
fn format_subsets(
    summary: &EvalSummary,
    title: &str,
    subsets: &BTreeMap<String, SubsetMetrics>,
    terminal_width: usize,
) -> String {
    if subsets.is_empty() {
        return String::new();
    }
    let mut keys = vec!["greedy", "vote", "pass", "judged", "vqa", "anls", "relaxed"];
    keys.retain(|key| summary.all.figures.contains_key(key));
    let side_by_side = (terminal_width.saturating_sub(NAME_WIDTH + 2 + COUNT_WIDTH) / (2 + CELL_WIDTH)).max(1);
    keys.chunks(side_by_side).map(|keys| format_table(title, subsets, keys, terminal_width)).collect()
}

/// One row per category. Names are never cut: one that does not fit gets a line of its own.
fn format_table(
    title: &str,
    subsets: &BTreeMap<String, SubsetMetrics>,
    keys: &[&str],
    terminal_width: usize,
) -> String {
    let header = join_cells("n", keys.iter().map(|&key| key.to_owned()));
    let widths = subsets.keys().map(|category| measure_text_width(&escape_name(category)));
    let width = widths.filter(|width| width + header.len() <= terminal_width).fold(NAME_WIDTH, usize::max);
    let format_cell = if title == CHANGE { format_change } else { format_mean };

    let mut out = format!("\n{title:width$}{header}\n");
    for (category, subset) in subsets {
        let mut name = escape_name(category);
        if measure_text_width(&name) > width {
            let _ = writeln!(out, "{name}");
            name.clear();
        }
        let row = join_cells(&subset.n.to_string(), keys.iter().map(|key| format_cell(subset, key)));
        let _ = writeln!(out, "{}{row}", pad_str(&name, width, Alignment::Left, None));
    }
    out
}

/// Aligns the columns that follow a row's name.
fn join_cells(questions: &str, cells: impl Iterator<Item = String>) -> String {
    let mut row = format!("  {questions:>COUNT_WIDTH$}");
    for cell in cells {
        let _ = write!(row, "  {cell:>CELL_WIDTH$}");
    }
    row
}

/// A category's name, escaped so that no two look alike.
fn escape_name(category: &str) -> String {
    let name = printable(&category.replace('\\', "\\\\"), usize::MAX);
    if name.is_empty() || name.trim() != name { format!("\"{name}\"") } else { name }
}

/// A metric in percent, with its interval; empty if the subset lacks it.
fn format_mean(subset: &SubsetMetrics, key: &str) -> String {
    let Some(Mean { mean, interval }) = subset.figures.get(key) else { return String::new() };
    let [low, high] = interval.map(|bound| 100.0 * bound);
    format!("{:.1} [{low:.1}, {high:.1}]", 100.0 * mean)
}

fn format_change(subset: &SubsetMetrics, key: &str) -> String {
    let text = format_mean(subset, key);
    if text.is_empty() || text.starts_with('-') { text } else { format!("+{text}") }
}
