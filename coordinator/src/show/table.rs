//! The table at the end of a run: held-out accuracy before and after with 95 % intervals, and the paths of the outputs.

use super::card::fields::rows_by_field;
use super::line::wrapped;
use super::measures::{MEASURES, cell};
use super::report::Report;
use quorum_core::text::{count, duration};
use std::fmt::Write;

/// Width at which prose is wrapped, in columns.
const WIDTH: usize = 80;

/// The table as text.
pub fn table(report: &Report) -> String {
    let outcome = report.outcome.clone().in_run(report.run_dir.as_ref());
    let mut out = Vec::from_iter(outcome.lines().iter().flat_map(|line| wrapped(line, WIDTH))).join("\n") + "\n\n";
    // Writing to a String cannot fail.
    if let (Some(before), Some(after)) = (&report.eval.before, &report.eval.after) {
        let _ = writeln!(out, "held-out accuracy, % [95 % interval], n = {}", after.n);
        let _ = writeln!(out, "{:<21} {:>17}  {:>17}  {:>17}", "", "before", "after", "change, paired");
        for (name, get, gain) in MEASURES {
            let change = match &report.eval.gain {
                Some(gains) => gain(gains).to_string(),
                None => format!("{:+.1}", 100.0 * (get(after).0 - get(before).0)),
            };
            let _ = writeln!(out, "{name:<21} {:>17}  {:>17}  {change:>17}", cell(before, get), cell(after, get));
        }
        for row in rows_by_field(before, after) {
            let [before, after, change] = row.cells();
            let _ = writeln!(out, "{:<21} {before:>5}{:12}  {after:>5}{:12}  {change:>17}", row.name, "", "");
        }
        let _ = writeln!(out);
    }
    if let Some(known) = &report.known_labels {
        wrapped(&known.line(), WIDTH).iter().for_each(|line| _ = writeln!(out, "{line}"));
    }
    if !report.verdict.is_empty() {
        wrapped(&format!("training stability: {}", report.verdict), WIDTH)
            .iter()
            .for_each(|line| _ = writeln!(out, "{line}"));
    }
    if !report.halted.is_empty() {
        wrapped(&report.halted, WIDTH).iter().for_each(|line| _ = writeln!(out, "{line}"));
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
        let _ = writeln!(out, "extended after step {}: docs/run-directory.md says what that means", from.join(", "));
    }
    if report.groups_used == Some(0.0) {
        let _ = writeln!(
            out,
            "nothing was learned: no question in any step had a pseudo-label;\nmetrics.jsonl counts why (votes_…)"
        );
    }
    write_skipped(&mut out, report);
    let _ = writeln!(out, "run directory  {}", report.run_dir);
    let word = quorum_core::shell::word(&report.run_dir);
    let _ = writeln!(out, "view           quorum view {word}");
    let _ = writeln!(out, "report         {}/report.json", report.run_dir);
    let _ = writeln!(out, "metrics        {}/metrics.jsonl", report.run_dir);
    if !report.checkpoint.is_empty() {
        let _ = writeln!(out, "checkpoint     {}/{}", report.run_dir, report.checkpoint);
        let _ = writeln!(out, "export         quorum export {word} --to DIR");
    }
    out
}

/// Writes the counts of skipped rows and lists the first few.
fn write_skipped(out: &mut String, report: &Report) {
    let a = &report.set_aside;
    if a.count() == 0 {
        return;
    }
    let _ = writeln!(
        out,
        "{} skipped ({} of the training data, {} of the test data, {} while running):",
        count(a.count(), "record"),
        a.train,
        a.test,
        a.running
    );
    for one in &a.first {
        let _ = writeln!(out, "  {one}");
    }
    if a.count() > a.first.len() as u64 {
        let _ = writeln!(out, "  … more in {}/{}", report.run_dir, quorum_store::record::skipped::FILE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::report::EvalReport;
    use quorum_labels::evaluate::EvalMetrics;

    #[test]
    fn the_table_shows_changes_in_points() {
        let metrics = |greedy| EvalMetrics {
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
        };
        let report = Report {
            known_labels: None,
            forgetting: None,
            eval: EvalReport { before: Some(metrics(0.7)), after: Some(metrics(0.8)), gain: None },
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
            set_aside: quorum_store::record::skipped::SkippedReport {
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
            groups_used: Some(0.0),
            mismatch_nats_max: None,
        };
        let text = table(&report);
        assert!(text.contains("n = 10") && text.contains("+10.0") && text.contains("80.0 [10.0, 90.0]"), "{text}");
        assert!(
            text.contains("runs/x/checkpoints/step-000003")
                && text.contains("\ntraining stability: watch: responses shrank\n"),
            "{text}"
        );
        assert!(text.contains("8 records skipped") && text.contains("a.parquet, row 3: no image"), "{text}");
        assert!(text.contains("more in runs/x/set-aside.jsonl") && text.contains("nothing was learned"), "{text}");
        assert!(text.contains("extended after step 2") && text.contains("\n1 step, 24 responses, 12 s\n"), "{text}");
        assert!(text.starts_with("not measured: ") && text.contains("compare runs/x --data"), "{text}");
        let accuracy = text.lines().skip_while(|l| !l.starts_with("held-out accuracy")).take_while(|l| !l.is_empty());
        assert!(accuracy.map(console::measure_text_width).all(|w| w <= 79), "{text}");
        let halted = Report { groups_used: Some(2.0), halted: "the sentinel ended the run".into(), ..report };
        let text = table(&halted);
        assert!(!text.contains("nothing was learned") && text.contains("\nthe sentinel ended the run\n"), "{text}");
    }
}
