//! Formats a probe's result as human-readable text.

use super::result::ProbeResult;
use quorum_core::probe::votes::VoteKnowledge;
use quorum_core::probe::{Forecast, Outlook};
use quorum_core::shell;
use quorum_core::text::{Column, write_table};
use quorum_core::text::{count, duration, hanging};
use std::fmt::Write;

/// Widest bar of the histogram.
const MAX_BAR_WIDTH: u32 = 40;

/// Formats the result, wrapping prose at `width` columns. Writing to a String cannot fail.
pub(super) fn format_result(result: &ProbeResult, width: usize) -> String {
    let questions = count(result.forecast.groups as u64, "row");
    let responses = count(result.group_size.into(), "response");
    let mut out = String::new();
    for decision in &result.choices {
        out += &hanging("", &decision.to_string(), 2, width);
        let flags = Vec::from_iter(decision.settings.iter().map(|setting| format!("--set {}", shell::word(setting))));
        if !flags.is_empty() {
            let _ = writeln!(out, "  {}", flags.join(" "));
        }
    }
    let gap = if out.is_empty() { "" } else { "\n" };
    let _ = writeln!(out, "{gap}{questions}, {responses} each\n");
    write_histogram(&mut out, &result.forecast);
    write_measures(&mut out, result);
    write_votes(&mut out, &result.votes);
    write_duration(&mut out, result);
    write_outlook(&mut out, &result.forecast, width);
    out
}

fn write_histogram(out: &mut String, forecast: &Forecast) {
    let _ = writeln!(out, "agreement          rows");
    let most = forecast.agreement.iter().copied().max().unwrap_or(0).max(1);
    for (tenth, questions) in forecast.agreement.iter().enumerate() {
        let bar = "━".repeat((questions * MAX_BAR_WIDTH).div_ceil(most) as usize);
        let line = format!("{:>3} to {:>3} %  {questions:>8}  {bar}", 10 * tenth, 10 * tenth + 10);
        let _ = writeln!(out, "{}", line.trim_end());
    }
    out.push('\n');
}

fn write_measures(out: &mut String, result: &ProbeResult) {
    let forecast = &result.forecast;
    let percent = |share: f64| format!("{:.0} %", 100.0 * share);
    let mut rows = Vec::new();
    let mut row = |name: &str, value: String| rows.push([name.to_owned(), value]);
    row("groups with non-zero advantage", percent(forecast.teach));
    row("responses without an answer", percent(forecast.missing));
    row("truncated at rollout.max_new_tokens", percent(forecast.truncated));
    row("groups that vote for the most common answer", percent(forecast.common_answer));
    row("distinct answers per group", format!("{:.1}", forecast.distinct));
    if let Some(blind) = forecast.blind {
        row("same majority with the images blanked", percent(blind));
    }
    if let Some(right) = result.right {
        row("pseudo-label accuracy (non-zero advantage)", percent(right));
    }
    write_table(out, &[Column::Left(44), Column::Right(8)], 1, &rows);
}

/// Where a vote differs from the greedy answer, it has something to teach, for better or worse.
fn write_votes(out: &mut String, votes: &VoteKnowledge) {
    let _ = writeln!(out, "\nthe vote differs from the greedy answer");
    let views = if votes.option_orders.is_some() { "across orders" } else { "across views" };
    for (name, contrast) in [("without views", votes.without_views), (views, votes.with_views)] {
        if contrast.rows == 0 {
            continue;
        }
        let _ = write!(out, "  {name:<15}in {} of {}", contrast.differs, count(contrast.rows.into(), "row"));
        if contrast.labelled > 0 {
            let _ =
                write!(out, "; it is right in {}, the greedy answer in {}", contrast.vote_right, contrast.greedy_right);
        }
        out.push('\n');
    }
    if let Some(effect) = votes.option_orders {
        let _ = writeln!(
            out,
            "with the options of {} rotated, {:.0} % of the answers keep their option, and {:.0} % their letter",
            count(effect.rows as u64, "row"),
            100.0 * effect.same_option,
            100.0 * effect.same_letter
        );
    }
    let _ = writeln!(out, "these figures cannot tell how much training will gain");
}

fn write_duration(out: &mut String, result: &ProbeResult) {
    let steps = format!("{} of {}", count(result.steps, "step"), count(result.prompts_per_step.into(), "row"));
    let _ = writeln!(out, "\n{steps} would take about {} here, without evaluation:", duration(result.seconds));
    let _ = writeln!(
        out,
        "{} to sample at the measured rate, the rest a rough guess for training",
        duration(result.sampling_seconds)
    );
}

fn write_outlook(out: &mut String, forecast: &Forecast, width: usize) {
    let outlook = match forecast.verdict {
        Outlook::Good => "good: no problems found with this data",
        Outlook::Doubtful => "doubtful",
        Outlook::Hopeless => "hopeless: with these settings, training cannot learn from this data",
    };
    let _ = writeln!(out, "\noutlook: {outlook}");
    for reason in &forecast.reasons {
        *out += &hanging("- ", &format!("{} ({})", reason.text, reason.keys.join(", ")), 2, width);
    }
    if !forecast.advice.is_empty() {
        let _ = writeln!(out, "\nsuggested settings:");
    }
    for advice in &forecast.advice {
        *out += &hanging("", &format!("--set {}={}  {}", advice.key, advice.value, advice.why), 2, width);
    }
}
