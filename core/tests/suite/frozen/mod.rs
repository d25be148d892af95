//! Snapshot tests of answers, settings and run health. The snapshots may change, but never unnoticed.

mod answers;
mod settings;
mod verdicts;

/// Takes lines of the form `case: result`, and removes those with the same result as the previous line.
fn dedup_results(found: &str) -> String {
    let mut lines: Vec<&str> = found.lines().collect();
    lines.dedup_by_key(|line| line.split_once(": ").map(|(_, result)| result));
    lines.join("\n") + "\n"
}
