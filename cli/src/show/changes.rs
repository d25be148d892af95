//! The changed answers in a few lines.

use console::truncate_str;
use quorum_cluster::foreign::printable;
use quorum_core::text::hanging;
use quorum_store::findings::answers::{ChangeSummary, Origin, ShownChange};
use quorum_votes::changes::{ChangeCounts, CommonChange, Effect};

const WIDTH: usize = 80;
/// The columns that an answer or a label may take.
const ANSWER_WIDTH: usize = 18;

/// Empty if no answer has changed. `when` completes the words "answers changed".
pub(crate) fn format_changes(summary: &ChangeSummary, when: &str) -> String {
    let ChangeCounts { compared, changed, fixed, broken, is_graded, is_by_reward } = summary.counts;
    if changed == 0 {
        return String::new();
    }
    let answers = if summary.set.origin == Origin::Drift { "clear training answers" } else { "held-out answers" };
    let effects = if is_by_reward {
        format!(": {fixed} have a higher reward, and {broken} a lower")
    } else if is_graded {
        format!(": {fixed} fixed, {broken} broken")
    } else {
        String::new()
    };
    let counts = format!("{changed} of {compared} {answers} changed {when}{effects}");

    let mut out = hanging("", &counts, 4, WIDTH);
    if !summary.commonest.is_empty() {
        let commonest = Vec::from_iter(summary.commonest.iter().map(describe_common_change));
        out += &hanging("  commonest: ", &commonest.join(", "), 4, WIDTH);
    }
    out.extend(summary.rows.iter().map(|change| format_row(change, is_by_reward)));
    out
}

fn describe_common_change(change: &CommonChange) -> String {
    let field = change.field.as_deref().map(|field| shorten(field, ANSWER_WIDTH) + " ").unwrap_or_default();
    format!("{field}{} to {} ({})", quote(change.before.as_deref()), quote(change.after.as_deref()), change.rows)
}

fn format_row(change: &ShownChange, is_by_reward: bool) -> String {
    let effect = match change.effect {
        Effect::Fixed if is_by_reward => "higher reward",
        Effect::Broken if is_by_reward => "lower reward",
        Effect::Fixed => "fixed",
        Effect::Broken => "broken",
        Effect::Changed | Effect::Same => "changed",
    };
    let subject = change.field.as_ref().or(change.content.question.as_ref()).map_or("", String::as_str);
    let head = shorten(&format!("row {}, {effect}: {subject}", change.row), WIDTH - 2);
    let before = quote(change.before.answer.as_deref());
    let after = quote(change.after.answer.as_deref());
    let label = change.content.label.as_deref().map(|label| format!(", label {}", quote(Some(label))));
    format!("  {head}\n    {before} to {after}{}\n", label.unwrap_or_default())
}

fn quote(answer: Option<&str>) -> String {
    answer.map_or_else(|| "no answer".to_owned(), |text| format!("\"{}\"", shorten(text, ANSWER_WIDTH)))
}

/// A user's or a model's text on one line of at most this many columns.
fn shorten(text: &str, width: usize) -> String {
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    truncate_str(&printable(&line, usize::MAX), width, "…").into_owned()
}
