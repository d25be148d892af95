//! Formats a probe's result as human-readable text.

use super::seen::ProbeResult;
use quorum_core::probe::Outlook;
use quorum_core::text::{count, duration, hanging};
use std::fmt::Write;

/// Widest bar of the histogram.
const BAR: u32 = 40;

/// Formats the result, wrapping prose at `width` columns. Writing to a String cannot fail.
pub(super) fn text(seen: &ProbeResult, width: usize) -> String {
    let f = &seen.forecast;
    let mut out =
        format!("{}, {} each\n\n", count(f.groups as u64, "question"), count(seen.group_size.into(), "response"));
    let _ = writeln!(out, "agreement     questions");
    let most = f.agreement.iter().copied().max().unwrap_or(0).max(1);
    for (tenth, n) in f.agreement.iter().enumerate() {
        let bar = "━".repeat((n * BAR).div_ceil(most) as usize);
        let line = format!("{:>3} to {:>3} %  {n:>8}  {bar}", 10 * tenth, 10 * tenth + 10);
        let _ = writeln!(out, "{}", line.trim_end());
    }
    out.push('\n');
    let percent = |share: f64| format!("{:.0} %", 100.0 * share);
    let mut row = |name: &str, value: String| {
        let _ = writeln!(out, "{name:<44}{value:>9}");
    };
    row("groups with non-zero advantage", percent(f.teach));
    row("responses without an answer", percent(f.missing));
    row("truncated at rollout.max_new_tokens", percent(f.truncated));
    row("groups that vote for the most common answer", percent(f.common_answer));
    row("distinct answers per group", format!("{:.1}", f.distinct));
    if let Some(blind) = f.blind {
        row("same majority with the images blanked", percent(blind));
    }
    if let Some(right) = seen.right {
        row("pseudo-label accuracy (non-zero advantage)", percent(right));
    }
    let steps = format!("{} of {}", count(seen.steps, "step"), count(seen.prompts_per_step.into(), "prompt"));
    let _ = writeln!(out, "\n{steps} would take about {} here, without evaluation:", duration(seen.seconds));
    let _ = writeln!(
        out,
        "{} to sample at the measured rate, the rest a rough guess for training",
        duration(seen.sampling_seconds)
    );
    let outlook = match f.verdict {
        Outlook::Good => "good: no problems found with this data",
        Outlook::Doubtful => "doubtful",
        Outlook::Hopeless => "hopeless: with these settings, training cannot learn from this data",
    };
    let _ = writeln!(out, "\noutlook: {outlook}");
    for reason in &f.reasons {
        out += &hanging("- ", &format!("{} ({})", reason.text, reason.keys.join(", ")), 2, width);
    }
    if !f.advice.is_empty() {
        let _ = writeln!(out, "\nsuggested settings:");
    }
    for advice in &f.advice {
        out += &hanging("", &format!("--set {}={}  {}", advice.key, advice.value, advice.why), 2, width);
    }
    out
}
