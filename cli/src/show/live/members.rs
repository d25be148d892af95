//! The table of workers and learners in `quorum status`.

use console::{Alignment, measure_text_width, pad_str, truncate_str};
use quorum_cluster::foreign::to_id;
use quorum_cluster::os::hostname;
use quorum_core::text::duration;
use quorum_store::record::text::thousands;
use serde_json::Value;

const COLUMNS: usize = 8;
const HEADER: [&str; COLUMNS] = ["process", "role", "device", "weights", "prompts", "groups", "tokens/s", "last seen"];
const GAP: &str = "  ";
/// The column that shrinks on a narrow terminal. Those after it hold numbers.
const DEVICE_COLUMN: usize = 2;
const MIN_DEVICE_WIDTH: usize = 6;

pub(super) fn list_worker_ids(status: &Value) -> Vec<&str> {
    let workers = members(status).iter().filter(|member| is_worker(member));
    workers.filter_map(|worker| worker["id"].as_str()).collect()
}

/// The lines of the table, header first; none if the run has no members.
pub(super) fn render_member_table(status: &Value, width: usize) -> Vec<String> {
    let lost = status["lost_members"].as_array().map(Vec::as_slice).unwrap_or_default();
    let members: Vec<&Value> = members(status).iter().chain(lost).collect();
    if members.is_empty() {
        return Vec::new();
    }
    let mut rows = vec![HEADER.map(str::to_owned)];
    rows.extend(members.into_iter().map(format_cells));

    let measure_column = |column: usize| rows.iter().map(|row| measure_text_width(&row[column])).max().unwrap_or(0);
    let mut widths: [usize; COLUMNS] = std::array::from_fn(measure_column);
    let full_width = widths.iter().sum::<usize>() + GAP.len() * (COLUMNS - 1);
    let excess = full_width.saturating_sub(width);
    widths[DEVICE_COLUMN] = widths[DEVICE_COLUMN].saturating_sub(excess).max(MIN_DEVICE_WIDTH);
    rows.iter().map(|row| align_row(row, &widths)).collect()
}

fn align_row(row: &[String; COLUMNS], widths: &[usize; COLUMNS]) -> String {
    let mut cells = Vec::new();
    for (column, cell) in row.iter().enumerate() {
        let width = widths[column];
        let alignment = if column <= DEVICE_COLUMN { Alignment::Left } else { Alignment::Right };
        cells.push(pad_str(&truncate_str(cell, width, "…"), width, alignment, None).into_owned());
    }
    cells.join(GAP)
}

fn format_cells(member: &Value) -> [String; COLUMNS] {
    let text = |key: &str| member[key].as_str().unwrap_or_default().to_owned();
    let number = |key: &str| member[key].as_f64().unwrap_or(0.0);
    let if_worker = |cell: String| if is_worker(member) { cell } else { "–".into() };
    let mut process = text("id");
    // The default id has the host in it.
    if !process.contains(&text("host")) && text("host") != to_id(&hostname()) {
        process += &format!(" on {}", text("host"));
    }
    let mut role = text("role").replace('_', " ");
    if member.get("lost_seconds_ago").is_some() {
        role += " (lost)";
    } else if member["starting"] == true {
        role += " (starting)";
    }
    [
        process,
        role,
        text("instruction_set"),
        format!("{:.0}", number("version")),
        if_worker(format!("{:.0}", number("leases"))),
        if_worker(format!("{:.0}", number("delivered"))),
        if_worker(thousands(number("tokens_per_second"))),
        format!("{} ago", duration(number("last_seen_seconds_ago"))),
    ]
}

fn members(status: &Value) -> &[Value] {
    status["members"].as_array().map(Vec::as_slice).unwrap_or_default()
}

fn is_worker(member: &Value) -> bool {
    member["role"] == "rollout_worker"
}
