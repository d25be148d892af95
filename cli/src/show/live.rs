//! Renders the output of `quorum status` as a terminal screen, or as one line for pipes. Pure. The metrics match those
//! of the dashboard and the progress line.

mod members;

use super::line::{render_bar, wrap_metrics, wrap_words};
use super::metric_lines::{StepPace, format_evaluation, format_step_metrics};
use console::truncate_str;
use members::{list_worker_ids, render_member_table};
use quorum_cluster::foreign::inert;
use quorum_core::text::{count, duration};
use quorum_scheduler::Phase;
use quorum_store::record::Repeat;
use quorum_votes::evaluate::EvalMetrics;
use quorum_votes::outcome::Outcome;
use serde_json::Value;

/// The screen in lines that fit `width` columns, at most `height` of them.
pub(crate) fn render_screen(status: &Value, width: usize, height: usize) -> Vec<String> {
    let mut lines = render_header(status, width);
    lines.push(String::new());
    lines.extend(render_progress(status, width));

    let table = render_member_table(status, width);
    if !table.is_empty() {
        lines.push(String::new());
        let free_lines = height.saturating_sub(lines.len());
        lines.extend(shorten_table(table, free_lines));
    }

    lines.truncate(height.max(1));
    lines.iter().map(|line| truncate_str(line, width, "…").into_owned()).collect()
}

/// The run's name, outcome and health.
fn render_header(status: &Value, width: usize) -> Vec<String> {
    let run_id = read_text(status, "/run_id");
    let run_dir = inert(read_text(status, "/run_dir"));
    let seconds = status["seconds"].as_f64().unwrap_or(0.0);
    let mut lines = vec![format!("run {run_id} · {run_dir} · {}", duration(seconds))];
    if let Some(outcome) = read_outcome(status) {
        for line in outcome.lines().iter().take(2) {
            lines.extend(wrap_words(&inert(line), width));
        }
    }

    lines.extend(wrap_words(&describe_health(status), width));
    let reasons = status["verdict"]["reasons"].as_array().map(Vec::as_slice).unwrap_or_default();
    // The verdict's own line has the first reason.
    for reason in reasons.iter().skip(1) {
        if let Some(text) = reason["text"].as_str() {
            lines.extend(wrap_words(&format!("  {}", inert(text)), width));
        }
    }
    lines
}

/// The bar of steps and the newest metrics.
fn render_progress(status: &Value, width: usize) -> Vec<String> {
    let committed = read_count(status, "/committed");
    let steps = read_count(status, "/steps");
    let mut lines = vec![render_bar(&format_steps(status), committed, steps, &[describe_phase(status)], width)];
    if let Some(wait) = describe_wait(status) {
        lines.extend(wrap_words(&wait, width));
    }
    if let Some(metrics) = format_newest_step(status) {
        lines.extend(wrap_words(&metrics.join("  "), width));
    }
    if let Some(times) = format_step_times(status) {
        lines.push(times);
    }
    if let Some(evaluation) = format_newest_evaluation(status) {
        lines.extend(wrap_metrics(&evaluation, width));
    }
    lines
}

/// Replaces the rows that do not fit in `height` lines with their number.
fn shorten_table(mut table: Vec<String>, height: usize) -> Vec<String> {
    if table.len() > height {
        let shown = height.saturating_sub(1);
        // The header is not counted, even if it is left out.
        let hidden = table.len() - shown.max(1);
        table.truncate(shown);
        table.push(format!("… and {hidden} more; see all with --json"));
    }
    table
}

/// The run in one line.
pub(crate) fn render_status_line(status: &Value) -> String {
    let mut parts = vec![format_steps(status), describe_phase(status)];
    parts.extend(format_newest_step(status).unwrap_or_default());
    parts.extend(describe_wait(status));
    parts.push(count(list_worker_ids(status).len() as u64, "worker"));
    if let Some(outcome) = read_outcome(status) {
        parts.push(outcome.heading());
    }
    parts.push(describe_health(status));
    parts.retain(|part| !part.is_empty());
    console::strip_ansi_codes(&parts.join("  ")).into_owned()
}

/// A fingerprint of the status for detecting changes. It excludes rates and times, which always change.
pub(crate) fn status_fingerprint(status: &Value) -> String {
    let pointers = ["/state", "/epoch", "/committed", "/doing", "/repeating", "/verdict/level", "/waiting/for"];
    let values = pointers.map(|pointer| status.pointer(pointer).map(Value::to_string).unwrap_or_default());
    let evaluations = status["evaluations"].as_object().map_or(0, serde_json::Map::len);
    format!("{} {evaluations}{}", values.join(" "), list_worker_ids(status).join(" "))
}

/// The string at a JSON pointer; empty if there is none.
fn read_text<'a>(status: &'a Value, pointer: &str) -> &'a str {
    status.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The whole number at a JSON pointer; 0 if there is none.
fn read_count(status: &Value, pointer: &str) -> u64 {
    status.pointer(pointer).and_then(Value::as_u64).unwrap_or(0)
}

fn read_outcome(status: &Value) -> Option<Outcome> {
    serde_json::from_value(status.get("outcome")?.clone()).ok()
}

/// Why the run failed or was halted, or else how stable its training is.
fn describe_health(status: &Value) -> String {
    let describe_end =
        |word: &str| format!("{}  {}", console::style(word).red().bold(), inert(read_text(status, "/reason")));
    match read_text(status, "/state") {
        "failed" => describe_end("Failed"),
        "halted" => describe_end("Halted"),
        _ => describe_verdict(status),
    }
}

fn describe_verdict(status: &Value) -> String {
    let word = match read_text(status, "/verdict/level") {
        "starting" => console::style("Starting").dim(),
        "healthy" => console::style("Healthy training").dim(),
        "watch" => console::style("Watch").yellow().bold(),
        "collapsing" => console::style("Collapsing").red().bold(),
        "failing" => console::style("Failing").red().bold(),
        // The ledger was busy.
        _ => return String::new(),
    };
    format!("{word}  {}", inert(read_text(status, "/verdict/line")))
}

fn format_steps(status: &Value) -> String {
    format!("step {}/{}", read_count(status, "/committed"), read_count(status, "/steps"))
}

fn describe_phase(status: &Value) -> String {
    if let Ok(repeat) = serde_json::from_value::<Repeat>(status["repeating"].clone()) {
        return repeat.to_string();
    }
    let done = match read_count(status, "/rows/all") {
        0 => String::new(),
        all => format!(", {} of {all}", read_count(status, "/rows/done")),
    };
    let step = status["doing"]["step"].as_u64().unwrap_or(1);
    let version = read_count(status, "/doing/version");
    match read_text(status, "/doing/phase") {
        "evaluate" => Phase::Evaluate { version }.describe() + &done,
        "check_drift" => Phase::CheckDrift { version }.describe() + &done,
        "teach" => Phase::Teach { version }.describe() + &done,
        "sample" => format!("sampling step {step}{done}"),
        "train" => format!("training step {step}"),
        "complete" => {
            status["final_check"].as_str().map_or("complete".into(), |check| format!("running {}", inert(check)))
        }
        _ => String::new(),
    }
}

/// Describes which processes the run is waiting for, for how long, and the deadline.
fn describe_wait(status: &Value) -> Option<String> {
    status["waiting"]["text"].as_str().map(str::to_owned)
}

fn format_newest_step(status: &Value) -> Option<Vec<String>> {
    let metrics = status.get("last_step").filter(|metrics| !metrics.is_null())?;
    let pace = &status["pace"];
    let pace = StepPace {
        seconds: pace["step_seconds"].as_f64()?,
        seconds_left: pace["seconds_left"].as_f64()?,
        tokens_per_second: pace["tokens_per_second"].as_f64()?,
    };
    Some(format_step_metrics(metrics, pace))
}

/// Where the time of the newest step went.
fn format_step_times(status: &Value) -> Option<String> {
    let pace = &status["pace"];
    let step = pace["step_seconds"].as_f64()?;
    let sampling = pace["sample_seconds"].as_f64()?;
    let waiting = pace["wait_seconds"].as_f64()?;
    let training = pace["train_seconds"].as_f64()?;
    Some(format!(
        "newest step {step:.1} s = sampling {sampling:.1} s + waiting {waiting:.1} s + training {training:.1} s"
    ))
}

fn format_newest_evaluation(status: &Value) -> Option<String> {
    let evaluations = status["evaluations"].as_object()?;
    let by_version = evaluations.iter().filter_map(|(version, metrics)| Some((version.parse::<u64>().ok()?, metrics)));
    let (version, metrics) = by_version.max_by_key(|(version, _)| *version)?;
    let metrics: EvalMetrics = serde_json::from_value(metrics.clone()).ok()?;
    Some(format_evaluation(version, &metrics))
}

#[cfg(test)]
mod tests {
    use super::*;
    use console::measure_text_width;
    use serde_json::json;

    fn status() -> Value {
        let member = |id: &str, role: &str| {
            json!({"id": id, "role": role, "instruction_set": "cpu, avx512 and more",
                "version": 7, "leases": 2, "delivered": 31, "tokens_per_second": 1234.4, "last_seen_seconds_ago": 0.4})
        };
        json!({
            "run_id": "r1", "run_dir": "runs/x", "state": "running", "epoch": 1,
            "steps": 20, "committed": 7, "seconds": 83.0,
            "doing": {"phase": "sample", "step": 8}, "rows": {"all": 64, "done": 4},
            "pace": {"tokens_per_second": 2400.0, "seconds_left": 65.0, "step_seconds": 5.0,
                "sample_seconds": 3.0, "wait_seconds": 0.25, "train_seconds": 1.75},
            "last_step": {"reward_mean": 0.25, "agreement_mean": 0.75, "entropy_sampled": 1.0, "votes_used": 10},
            "verdict": {"level": "watch", "line": "responses shrank",
                "reasons": [{"text": "responses shrank"}, {"text": "a second one"}]},
            "evaluations": {"0": eval_metrics(0.5), "12": eval_metrics(0.6), "6": eval_metrics(0.1)},
            "members": [member("learner-0", "learner"), member("worker-0", "rollout_worker"),
                member("worker-1", "rollout_worker")],
        })
    }

    fn eval_metrics(greedy: f64) -> Value {
        json!({"greedy": greedy, "mean": 0.5, "mean_cool": 0.5, "vote": 0.5, "n": 10, "truncated": 0.0,
            "greedy_interval": [0.0, 1.0], "mean_interval": [0.0, 1.0],
            "mean_cool_interval": [0.0, 1.0], "vote_interval": [0.0, 1.0]})
    }

    #[test]
    fn a_screen_holds_the_figures_and_fits() {
        let lines = render_screen(&status(), 200, 50);
        let text = console::strip_ansi_codes(&lines.join("\n")).into_owned();
        let expected = [
            "run r1 · runs/x · 1 min 23 s",
            "Watch  responses shrank\n  a second one\n",
            "step 7/20 ━━━━━━━━━╌",
            "sampling step 8, 4 of 64",
            "reward 0.250  agreement 0.750  1 min 5 s left  2.0 rows/s  2400 tok/s",
            "newest step 5.0 s = sampling 3.0 s + waiting 0.2 s + training 1.8 s",
            "the model of step 12 on 10 held-out rows: greedy 60.0 % [0.0, 100.0]  mean 50.0 % [",
            "worker-1   rollout worker  cpu, avx512 and more        7        2      31      1234    0 s ago",
        ];
        for part in expected {
            assert!(text.contains(part), "{part}: {text}");
        }
        let learner = lines.iter().find(|l| l.starts_with("learner-0")).unwrap();
        assert_eq!(learner.matches('–').count(), 3, "{learner}");
        let narrow = render_screen(&status(), 80, 50);
        assert!(narrow.iter().all(|l| measure_text_width(l) <= 80), "{narrow:#?}");
        assert!(narrow.last().unwrap().contains("cpu, … ") && narrow.last().unwrap().ends_with("ago"), "{narrow:#?}");
        assert!(narrow.iter().any(|l| l.trim_start().ends_with("vote 50.0 % [0.0, 100.0]")), "{narrow:#?}");
        let low = render_screen(&status(), 80, 12);
        assert_eq!(low.len(), 12);
        assert!(low[11].starts_with("… and 3 more"), "{low:#?}");
        let mut ended = status();
        ended["outcome"] = json!({"level": "worse", "line": "it fell"});
        assert_eq!(render_screen(&ended, 80, 50)[1], "worse: it fell");
        ended["reason"] = "the sentinel ended the run".into();
        ended["state"] = "halted".into();
        assert!(
            render_status_line(&ended).ends_with("Halted  the sentinel ended the run"),
            "{}",
            render_status_line(&ended)
        );
    }

    #[test]
    fn rates_and_times_alone_are_no_news() {
        let now = status();
        let mut later = status();
        later["pace"]["tokens_per_second"] = 9.0.into();
        later["members"][1]["leases"] = 0.into();
        later["seconds"] = 99.0.into();
        assert_eq!(status_fingerprint(&now), status_fingerprint(&later));
        later["committed"] = 8.into();
        assert_ne!(status_fingerprint(&now), status_fingerprint(&later));
        let line = "step 7/20  sampling step 8, 4 of 64  reward 0.250  agreement 0.750  1 min 5 s left  2.0 rows/s  \
                    2400 tok/s  2 workers  Watch  responses shrank";
        assert_eq!(render_status_line(&now), line);
    }
}
