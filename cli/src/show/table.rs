//! The table at the end of a run: held-out accuracy before and after with 95 % intervals, and the paths of the outputs.

use super::card::fields::rows_by_field;
use super::changes::format_changes;
use super::line::wrap_words;
use super::measures::MEASURES;
use super::report::{EvalReport, LossReport, Report};
use quorum_core::drift::Drift;
use quorum_core::text::{count, duration};
use quorum_votes::evaluate::{BestStep, FieldAccuracy};
use quorum_votes::outcome::Level;
use std::fmt::Write;

/// Width at which prose is wrapped, in columns.
const WIDTH: usize = 80;

/// The table as text.
pub fn table(report: &Report) -> String {
    let mut lines = report.outcome.clone().in_run(report.run_dir.as_ref()).lines();
    lines.splice(1..1, report.warnings.iter().map(|warning| format!("warning: {warning}")));
    let outcome_lines: Vec<String> = lines.iter().flat_map(|line| wrap_words(line, WIDTH)).collect();
    // Writing to a String cannot fail, so the parts ignore the result of `writeln!`.
    let mut out = String::new();
    write_drift_warning(&mut out, report);
    out += &(outcome_lines.join("\n") + "\n\n");
    write_loss(&mut out, report.held_out_loss);
    write_rewards(&mut out, &report.eval);
    write_accuracy(&mut out, &report.eval);
    if let Some(changes) = report.changes.as_ref().filter(|changes| changes.counts.changed > 0) {
        out += &(format_changes(changes, &format!("at step {}", changes.set.step)) + "\n");
    }
    write_training_summary(&mut out, report);
    write_skipped(&mut out, report);
    write_paths(&mut out, report);
    out
}

/// The run's drift, if it has drifted and no gain on the test overrules that.
fn find_standing_drift(report: &Report) -> Option<&Drift> {
    let is_overruled = report.outcome.level == Level::Improved && report.outcome.step == Some(report.steps);
    report.drift.as_ref().filter(|drift| drift.has_drifted() && !is_overruled)
}

/// Says first of all that the model has drifted. The outcome and the paths say what to use instead.
fn write_drift_warning(out: &mut String, report: &Report) {
    let Some(drift) = find_standing_drift(report) else { return };
    write_paragraph(out, &format!("drifted: {}", drift.line));
    let _ = writeln!(out);
}

fn write_loss(out: &mut String, loss: Option<LossReport>) {
    let Some(LossReport { before, after, rows }) = loss else { return };
    let _ = writeln!(out, "held-out loss per token, n = {rows}");
    let _ = writeln!(out, "before {before:.3}  after {after:.3}");
    if after >= before {
        let _ = writeln!(out, "warning: the loss has not fallen; lower optim.learning_rate or run.epochs");
    }
    let _ = writeln!(out);
}

fn write_rewards(out: &mut String, eval: &EvalReport) {
    let rewards = [&eval.before, &eval.after].map(|metrics| metrics.as_ref()?.reward);
    let [Some(before), Some(after)] = rewards else { return };
    let change = eval.gain.and_then(|gains| gains.reward).map(|gain| gain.to_string()).unwrap_or_default();
    let _ = writeln!(out, "held-out reward of greedy responses [95 % interval]");
    let _ = writeln!(out, "before {before}  after {after}");
    let _ = writeln!(out, "change, paired {change}\n");
}

fn write_accuracy(out: &mut String, eval: &EvalReport) {
    let (Some(before), Some(after)) = (&eval.before, &eval.after) else { return };
    if !before.has_accuracy() && !after.has_accuracy() {
        return;
    }
    let rows = if eval.trained_on == 0 { "held-out" } else { "test" };
    let _ = writeln!(out, "{rows} accuracy, % [95 % interval], n = {}", after.n);
    if before.valid.is_some() {
        let _ = writeln!(out, "both models write whole objects here, and invalid JSON counts as wrong");
    }
    let _ = writeln!(out, "{:<21} {:>17}  {:>17}  {:>17}", "", "before", "after", "change, paired");
    for measure in MEASURES {
        let change = match &eval.gain {
            Some(gains) => (measure.gain)(gains).to_string(),
            None => format!("{:+.1}", 100.0 * ((measure.value)(after) - (measure.value)(before))),
        };
        let before = measure.format_cell(before);
        let after = measure.format_cell(after);
        let _ = writeln!(out, "{:<21} {before:>17}  {after:>17}  {change:>17}", measure.name);
    }
    for row in rows_by_field(before, after) {
        let [before, after, change] = row.cells();
        let _ = writeln!(out, "{:<21} {before:>5}{:12}  {after:>5}{:12}  {change:>17}", row.name, "", "");
    }
    for (before, after) in before.sets.iter().zip(&after.sets) {
        let _ = writeln!(out, "greedy on {}, n = {}", after.name, after.n);
        let change = format!("{:+.1}", 100.0 * (after.greedy - before.greedy));
        let _ = writeln!(out, "{:<21} {:>17}  {:>17}  {change:>17}", "", format_set(before), format_set(after));
    }
    let _ = writeln!(out);
}

fn format_set(set: &FieldAccuracy) -> String {
    let [low, high] = set.greedy_interval.map(|end| 100.0 * end);
    format!("{:.1} [{low:.1}, {high:.1}]", 100.0 * set.greedy)
}

fn write_training_summary(out: &mut String, report: &Report) {
    if let Some(known) = &report.known_labels {
        write_paragraph(out, &known.line());
    }
    let is_said_first = report.drift.as_ref().is_some_and(|drift| report.verdict.ends_with(&drift.line));
    if !report.verdict.is_empty() && !report.outcome.nothing_learned && !is_said_first {
        write_paragraph(out, &format!("training stability: {}", report.verdict));
    }
    if let Some(drift) = report.drift.as_ref().filter(|_| find_standing_drift(report).is_none()) {
        let line = match drift.checks.last().filter(|_| drift.has_drifted()) {
            Some(check) => format!("{}; the gain on the test overrules that", check.describe()),
            None => drift.line.clone(),
        };
        write_paragraph(out, &format!("drift check: {line}"));
    }
    if !report.halted.is_empty() {
        write_with_commands(out, &report.halted);
    }

    let _ = writeln!(
        out,
        "{}, {}, {}",
        count(report.steps, "step"),
        count(report.samples, "response"),
        duration(report.seconds)
    );
    if !report.extended_from.is_empty() {
        let from: Vec<String> = report.extended_from.iter().map(u64::to_string).collect();
        let _ = writeln!(out, "extended after step {}: docs/training/resume.md says what that means", from.join(", "));
    }
}

/// Gives each command of a text a line of its own, so that it can be pasted. A command follows a colon, and ends at a
/// semicolon.
fn write_with_commands(out: &mut String, mut text: &str) {
    while let Some(colon) = text.find(": quorum ") {
        write_paragraph(out, &text[..=colon]);
        let rest = &text[colon + ": ".len()..];
        let (command, after) = rest.split_once("; ").unwrap_or((rest, ""));
        let _ = writeln!(out, "  {command}");
        text = after;
    }
    if !text.is_empty() {
        write_paragraph(out, text);
    }
}

fn write_paragraph(out: &mut String, text: &str) {
    for line in wrap_words(text, WIDTH) {
        let _ = writeln!(out, "{line}");
    }
}

/// Writes where the outputs are, and the commands that use them.
fn write_paths(out: &mut String, report: &Report) {
    let _ = writeln!(out, "run directory  {}", report.run_dir);
    let quoted_dir = quorum_core::shell::word(&report.run_dir);
    let _ = writeln!(out, "view           quorum view {quoted_dir}");
    let _ = writeln!(out, "report         {}/report.json", report.run_dir);
    let _ = writeln!(out, "metrics        {}/metrics.jsonl", report.run_dir);
    if !report.checkpoint.is_empty() && !report.outcome.nothing_learned {
        let _ = writeln!(out, "checkpoint     {}/{}", report.run_dir, report.checkpoint);
        if let Some(step) = report.export_step.filter(|&step| step > 0) {
            if step != report.steps {
                let _ = writeln!(out, "last good step {step}, which `export`, `eval`, `answer` and `ask` take");
            }
            let _ = writeln!(out, "export         quorum export {quoted_dir} --to DIR");
        }
        let start_score = report.eval.before.as_ref().map_or(f64::MIN, |start| BestStep::new(0, start, start).score());
        if let Some(best) =
            report.best.filter(|best| best.score() >= start_score && Some(best.step) != report.export_step)
        {
            let _ = writeln!(out, "best step      {}, with {}", best.step, best.describe_score());
            let _ = writeln!(out, "               quorum export {quoted_dir} --step best --to DIR");
        }
    }
}

/// Writes the counts of skipped rows and lists the first few.
fn write_skipped(out: &mut String, report: &Report) {
    let skipped = &report.skipped;
    if skipped.count() == 0 {
        return;
    }
    let _ = writeln!(
        out,
        "{} skipped ({} of the training data, {} of the test data, {} while running):",
        count(skipped.count(), "row"),
        skipped.train,
        skipped.test,
        skipped.running
    );
    for record in &skipped.first {
        let _ = writeln!(out, "  {record}");
    }
    if skipped.count() > skipped.first.len() as u64 {
        let _ = writeln!(out, "  … more in {}/{}", report.run_dir, quorum_store::record::skipped::FILE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_votes::evaluate::EvalMetrics;

    #[test]
    fn the_table_shows_changes_in_points() {
        let metrics = |greedy| EvalMetrics {
            reward: None,
            greedy,
            mean: 0.5,
            mean_cool: 0.5,
            vote: 0.5,
            n: 10,
            greedy_interval: [0.1, 0.9],
            mean_interval: [0.1, 0.9],
            mean_cool_interval: [0.1, 0.9],
            vote_interval: [0.1, 0.9],
            truncated: 0.0,
            valid: None,
            fields: Vec::new(),
            sets: Vec::new(),
        };
        let report = Report {
            choices: Vec::new(),
            changes: None,
            held_out_loss: None,
            warnings: Vec::new(),
            best: None,
            drift: None,
            known_labels: None,
            forgetting: None,
            eval: EvalReport { before: Some(metrics(0.7)), after: Some(metrics(0.8)), gain: None, trained_on: 0 },
            export_step: Some(1),
            verdict: "watch: responses shrank".into(),
            outcome: Default::default(),
            halted: String::new(),
            steps: 1,
            extended_from: vec![2],
            seconds: 12.0,
            samples: 24,
            config_digest: String::new(),
            weights_sha256: String::new(),
            run_id: String::new(),
            run_dir: "runs/x".into(),
            checkpoint: "checkpoints/step-000003".into(),
            epochs: 1,
            quarantined: 0,
            skipped: quorum_store::record::skipped::SkippedReport {
                train: 7,
                test: 0,
                running: 1,
                first: vec![quorum_store::record::skipped::Skipped {
                    set: "train".into(),
                    file: "a.parquet".into(),
                    row: 3,
                    reason: "no image".into(),
                    step: None,
                }],
            },
            workers: Default::default(),
            groups_used: Some(2.0),
            mismatch_nats_max: None,
        };
        let text = table(&report);
        assert!(text.contains("n = 10") && text.contains("+10.0") && text.contains("80.0 [10.0, 90.0]"), "{text}");
        assert!(
            text.contains("runs/x/checkpoints/step-000003")
                && text.contains("\ntraining stability: watch: responses shrank\n"),
            "{text}"
        );
        assert!(text.contains("8 rows skipped") && text.contains("a.parquet, row 3: no image"), "{text}");
        assert!(text.contains("more in runs/x/set-aside.jsonl"), "{text}");
        assert!(text.contains("extended after step 2") && text.contains("\n1 step, 24 responses, 12 s\n"), "{text}");
        assert!(text.starts_with("not measured: ") && text.contains("compare runs/x --data"), "{text}");
        let accuracy = text.lines().skip_while(|l| !l.starts_with("held-out accuracy")).take_while(|l| !l.is_empty());
        let widths: Vec<usize> = accuracy.map(console::measure_text_width).collect();
        assert_eq!(widths.len(), 2 + MEASURES.len(), "{text}");
        assert!(widths.iter().all(|width| *width <= 79), "{text}");
        let halted = Report { halted: "the sentinel ended the run".into(), ..report };
        let text = table(&halted);
        assert!(text.contains("\nthe sentinel ended the run\n"), "{text}");
    }
}
