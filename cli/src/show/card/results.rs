//! The card's section on held-out accuracy, and the source of any gain.

use super::facts::Facts;
use super::fields;
use crate::show::measures::MEASURES;
use crate::show::report::LossReport;
use quorum_core::config::{Precision, RunConfig};
use quorum_votes::evaluate::{EvalMetrics, Gains};
use quorum_votes::outcome::TestRows;
use std::fmt::Write;

/// Rounding that leaves this share of an update needs no warning.
pub(crate) const ENOUGH_RETAINED: f64 = 0.9;

pub(super) fn write_section(out: &mut String, config: &RunConfig, facts: &Facts) {
    let _ = writeln!(out, "## Results\n");
    if let Some(loss) = describe_rounding_loss(config, facts) {
        let _ = writeln!(out, "**Warning:** {loss}.\n");
    }
    for outcome in &facts.compared {
        let _ = writeln!(out, "Compared with the base model: **{}**: {}.\n", outcome.level, outcome.in_brief());
    }
    if let Some(LossReport { before, after, rows }) = facts.held_out_loss {
        let _ = writeln!(out, "The held-out loss per token went from {before:.3} to {after:.3} (n = {rows}).\n");
    }
    if facts.lineage.runs.len() > 1 {
        let _ = writeln!(out, "Here, *base* is the model that the last run began with.\n");
    }

    let (Some(before), Some(after)) = (&facts.before, &facts.after) else {
        if facts.compared.is_empty() && facts.held_out_loss.is_none() {
            let _ = writeln!(out, "No held-out evaluation of these weights was made; nothing is claimed.\n");
        }
        return;
    };
    if let (Some(base), Some(own)) = (before.reward, after.reward) {
        let rows = TestRows { count: after.n, trained_on: facts.trained_test_rows };
        let _ = writeln!(
            out,
            "On {rows}, the reward functions score greedy responses {own}, and the base model's {base}.\n"
        );
    }
    if !before.has_accuracy() && !after.has_accuracy() {
        return;
    }
    let _ = writeln!(
        out,
        "Accuracy in % on {}, with 95 % intervals over rows, paired for the change. One run with seed {}; other \
         seeds differ.\n",
        TestRows { count: after.n, trained_on: facts.trained_test_rows },
        config.run.seed
    );
    write_accuracy_table(out, before, after, facts.gain.as_ref());

    let samples = config.eval.samples;
    let temperature = config.eval.temperature;
    let cool = config.eval.cool_temperature;
    let _ = writeln!(
        out,
        "\n`mean of samples` is the mean of the samples, {samples} for each question, at temperature {temperature}, `low temperature` at \
         {cool}, `vote` their majority at {temperature} (a tie is wrong).\n"
    );
    if let Some(gains) = &facts.gain {
        let _ = writeln!(out, "{}\n", sharpening(gains));
    }
    let _ = writeln!(
        out,
        "{:.1} % of the sampled responses hit the length limit ({:.1} % before).\n",
        100.0 * after.truncated,
        100.0 * before.truncated
    );
}

fn write_accuracy_table(out: &mut String, before: &EvalMetrics, after: &EvalMetrics, gains: Option<&Gains>) {
    let _ = writeln!(out, "| | base | this model | change |\n|---|---|---|---|");
    for measure in MEASURES {
        let before = measure.format_cell(before);
        let after = measure.format_cell(after);
        let change = match gains {
            Some(gains) => (measure.gain)(gains).to_string(),
            None => "–".to_owned(),
        };
        let _ = writeln!(out, "| {} | {} | {} | {change} |", measure.name, before.trim(), after.trim());
    }
    for row in fields::rows_by_field(before, after) {
        let _ = writeln!(out, "{}", row.to_markdown());
    }
}

/// A warning with advice, if rounding to bf16 loses more than a tenth of the update.
pub(crate) fn describe_rounding_loss(config: &RunConfig, facts: &Facts) -> Option<String> {
    let percent = 100.0 * facts.update_kept.filter(|retained| *retained < ENOUGH_RETAINED)?;
    let advice = match (config.train.lora.rank, config.train.precision) {
        (0, Precision::Bf16) => "as in the run's own evaluations",
        _ => "so this model may score differently than in the run",
    };
    Some(format!(
        "only {percent:.0} % of the update survives rounding to bf16, {advice}; without --dtype bf16, the export keeps it"
    ))
}

/// Explains how much of the gain is sharpening: sampling more often the answers that the model already preferred.
pub fn sharpening(gains: &Gains) -> String {
    if gains.valid.is_some_and(|valid| valid.change > 0.0) {
        return "**Source of the gain.** The table counts invalid JSON as wrong, so it includes a gain in format."
            .into();
    }
    let greedy = 100.0 * gains.greedy.change;
    let mean = 100.0 * gains.mean.change;
    let is_significant = gains.greedy.interval[0] > 0.0;
    if gains.mean.interval[0] <= 0.0 {
        return format!(
            "**Source of the gain.** The mean of samples changed by {mean:+.1} points, which is within noise: there \
             is no gain to explain."
        );
    }

    let sharpened = (mean - greedy.max(0.0)).max(0.0);
    let learned = if is_significant {
        format!(
            "Greedy decoding, the model's single best answer, gained {greedy:.1} points, which is statistically \
             significant: that part was learned."
        )
    } else if greedy > 0.0 {
        format!(
            "Greedy decoding, the model's single best answer, changed by {greedy:+.1} points, which is within noise."
        )
    } else {
        format!("Greedy decoding, the model's single best answer, changed by {greedy:+.1} points.")
    };
    format!(
        "**Source of the gain.** Of the {mean:.1} points that the mean of samples gained, {sharpened:.1} are \
         *sharpening*: the model samples its less likely answers less often. {learned}"
    )
}
