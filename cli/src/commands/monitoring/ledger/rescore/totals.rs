//! The totals of rescored groups, as text and JSON.

use crate::commands::monitoring::ledger::tally::{AccuracyCount, Tally};
use quorum_core::RunConfig;
use quorum_core::text::count;
use quorum_core::text::{Column, write_table};
use serde_json::{Value, json};
use std::fmt::Write;
use std::ops::Range;

/// Totals under the recorded rule and the requested one.
#[derive(Default)]
pub(super) struct RescoreTotals {
    pub recorded: Tally,
    pub recomputed: Tally,
    /// Number of responses whose reward changes.
    pub changed: u64,
    /// Number of groups that cannot be rescored because their responses were pruned.
    pub pruned: u64,
    /// Groups whose question has a label.
    pub labelled: u64,
}

/// The totals as JSON, with null for unknown values.
pub(super) fn tally_to_json(tally: &Tally) -> Value {
    json!({
        "groups": tally.groups,
        "teaching": tally.share(tally.teaching),
        "dropped": tally.share(tally.dropped),
        "mean_reward": tally.mean_reward(),
        "paying_right": tally.rewarded_right.share(),
        "teaching_right": tally.teaching_right.share(),
        "teaching_right_by_thirds": tally.thirds.map(AccuracyCount::share),
    })
}

/// The totals as a table: the recorded values, and the recomputed ones if the rule differs.
pub(super) fn format_totals(
    totals: &RescoreTotals,
    steps: &Range<u64>,
    is_own_rule: bool,
    requested: &RunConfig,
) -> String {
    let recorded = &totals.recorded;
    let recomputed = &totals.recomputed;
    let percent = |share: f64| format!("{:.1} %", 100.0 * share);
    let mut out = format!(
        "{} of steps {} to {}, {}\n",
        count(recorded.groups, "group"),
        steps.start + 1,
        steps.end,
        count(recorded.responses, "response")
    );
    let mut rows = Vec::from_iter((!is_own_rule).then(|| ["", "recorded", "would be"].map(str::to_owned)));
    let mut write_row = |name: &str, format_cell: &dyn Fn(&Tally) -> String| {
        let last = if is_own_rule { String::new() } else { format_cell(recomputed) };
        rows.push([name.to_owned(), format_cell(recorded), last]);
    };
    write_row("groups with non-zero advantage", &|tally| percent(tally.share(tally.teaching)));
    write_row("groups dropped (no reward)", &|tally| percent(tally.share(tally.dropped)));
    write_row("mean reward", &|tally| format!("{:.4}", tally.mean_reward()));
    if recorded.rewarded_right.total + recomputed.rewarded_right.total > 0 {
        let share = |right: AccuracyCount| right.share().map_or("-".to_owned(), percent);
        write_row("pseudo-label accuracy: all", &|tally| share(tally.rewarded_right));
        write_row("  with non-zero advantage", &|tally| share(tally.teaching_right));
        for (third, name) in ["first", "second", "last"].into_iter().enumerate() {
            write_row(&format!("    {name} third of the steps"), &|tally| share(tally.thirds[third]));
        }
    }
    write_table(&mut out, &[Column::Left(42), Column::Right(11)], 1, &rows);
    write_notes(&mut out, totals, is_own_rule, requested);
    out
}

/// Appends the notes below the table.
fn write_notes(out: &mut String, totals: &RescoreTotals, is_own_rule: bool, requested: &RunConfig) {
    if is_own_rule {
        let _ = writeln!(out, "rescored by the run's own rule: every reward matches the ledger");
    } else {
        let percent = 100.0 * totals.changed as f64 / totals.recorded.responses.max(1) as f64;
        let reward = requested.rollout.reward.rule().name;
        let _ = writeln!(
            out,
            "{percent:.1} % of the responses would get a different reward (rollout.reward = \"{reward}\")"
        );
    }
    if totals.pruned > 0 {
        let groups = count(totals.pruned, "group");
        let _ = writeln!(
            out,
            "left out: {groups} whose responses were dropped (checkpoint.texts_mb), which this rule reads"
        );
    }
    let labels = &requested.data.train_labels;
    if totals.labelled == 0 && !labels.is_empty() {
        let _ = writeln!(out, "no question of these groups has a label in {labels}, or the training data is not there");
    }
}
