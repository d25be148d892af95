//! Answers, settings and verdicts as they are: not all of it is right for ever, but nothing of it changes unseen.

mod answers;
mod settings;
mod verdicts;

/// The lines `case: what is told of it`, without those that are told what the one before is.
fn told_once(found: &str) -> String {
    let mut lines: Vec<&str> = found.lines().collect();
    lines.dedup_by_key(|line| line.split_once(": ").map(|(_, told)| told));
    lines.join("\n") + "\n"
}
