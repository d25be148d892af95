//! Renders the output of `quorum status` as a terminal screen, or as one line for pipes. Pure. The metrics match those
//! of the dashboard and the progress line.

use super::line::{bar, wrapped, wrapped_metrics};
use super::progress::{evaluated, spent, step_metrics};
use console::{Alignment, measure_text_width, pad_str, truncate_str};
use quorum_cluster::foreign::inert;
use quorum_core::text::{self, duration};
use quorum_labels::evaluate::EvalMetrics;
use quorum_labels::outcome::Outcome;
use quorum_scheduler::Phase;
use quorum_store::record::text::thousands;
use serde_json::Value;

/// Index of the fleet table column that shrinks on a narrow terminal; `NARROW` is its minimum width.
const DEVICE: usize = 2;
const NARROW: usize = 6;

/// The screen in lines that fit `width` columns, at most `height` of them.
pub(crate) fn render_screen(status: &Value, width: usize, height: usize) -> Vec<String> {
    let text = |key: &str| status.get(key).and_then(Value::as_str).unwrap_or_default();
    let seconds = status.get("seconds").and_then(Value::as_f64).unwrap_or(0.0);
    let mut lines = vec![format!("run {} · {} · {}", text("run_id"), inert(text("run_dir")), duration(seconds))];
    lines
        .extend(outcome(status).iter().flat_map(Outcome::lines).take(2).flat_map(|line| wrapped(&inert(&line), width)));
    lines.extend(wrapped(&judgement(status), width));
    let reasons = status.pointer("/verdict/reasons").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    let more = reasons.iter().skip(1).filter_map(|r| r.get("text")?.as_str());
    lines.extend(more.flat_map(|text| wrapped(&format!("  {}", inert(text)), width)));
    lines.push(String::new());
    lines.push(step_bar(status, width));
    lines.extend(waiting(status).iter().flat_map(|text| wrapped(text, width)));
    lines.extend(pace(status).map(|parts| parts.join("  ")).iter().flat_map(|text| wrapped(text, width)));
    lines.extend(times(status));
    lines.extend(newest_evaluation(status).iter().flat_map(|text| wrapped_metrics(text, width)));
    let table = if members(status).is_empty() { Vec::new() } else { fleet(status, width) };
    lines.extend((!table.is_empty()).then(String::new));
    let free_lines = height.saturating_sub(lines.len());
    let hidden = table.len().saturating_sub(free_lines);
    if hidden > 0 {
        let shown = free_lines.saturating_sub(1);
        lines.extend(table.iter().take(shown).cloned());
        lines.push(format!("… and {} more; see all with --json", table.len() - shown.max(1)));
    } else {
        lines.extend(table);
    }
    lines.truncate(height.max(1));
    lines.iter().map(|line| truncate_str(line, width, "…").into_owned()).collect()
}

/// The run in one line.
pub(crate) fn render_status_line(status: &Value) -> String {
    let mut parts = vec![format!("step {}", count(status)), doing(status)];
    parts.extend(pace(status).into_iter().flatten());
    parts.extend(waiting(status));
    parts.push(text::count(workers(status).len() as u64, "worker"));
    parts.extend(outcome(status).map(|outcome| outcome.level.to_string()));
    parts.push(judgement(status));
    parts.retain(|p| !p.is_empty());
    console::strip_ansi_codes(&parts.join("  ")).into_owned()
}

/// A fingerprint of the status for detecting changes. It excludes rates and times, which always change.
pub(crate) fn status_fingerprint(status: &Value) -> String {
    let get = |key: &str| status.get(key).map(Value::to_string).unwrap_or_default();
    let level = status.pointer("/verdict/level").map(Value::to_string).unwrap_or_default();
    let evaluations = status.get("evaluations").and_then(Value::as_object).map_or(0, serde_json::Map::len);
    let waits = status.pointer("/waiting/for").map(Value::to_string).unwrap_or_default();
    [get("state"), get("epoch"), get("committed"), get("doing"), level, waits, evaluations.to_string()].join(" ")
        + &workers(status).join(" ")
}

fn workers(status: &Value) -> Vec<&str> {
    let role = |m: &&Value| m.get("role").and_then(Value::as_str) == Some("rollout_worker");
    members(status).iter().filter(role).filter_map(|m| m.get("id")?.as_str()).collect()
}

fn members(status: &Value) -> &[Value] {
    status.get("members").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

fn outcome(status: &Value) -> Option<Outcome> {
    serde_json::from_value(status.get("outcome")?.clone()).ok()
}

fn judgement(status: &Value) -> String {
    let ended = match status.get("state").and_then(Value::as_str) {
        Some("failed") => "Failed",
        Some("halted") => "Halted",
        _ => "",
    };
    if !ended.is_empty() {
        let reason = status.get("reason").and_then(Value::as_str).unwrap_or_default();
        return format!("{}  {}", console::style(ended).red().bold(), inert(reason));
    }
    let text = |key: &str| status.pointer(&format!("/verdict/{key}")).and_then(Value::as_str).unwrap_or_default();
    let word = match text("level") {
        "starting" => console::style("Starting").dim(),
        "healthy" => console::style("Healthy training").dim(),
        "watch" => console::style("Watch").yellow().bold(),
        "collapsing" => console::style("Collapsing").red().bold(),
        "failing" => console::style("Failing").red().bold(),
        // The ledger was busy.
        _ => return String::new(),
    };
    format!("{word}  {}", inert(text("line")))
}

fn count(status: &Value) -> String {
    let number = |key: &str| status.get(key).and_then(Value::as_u64).unwrap_or(0);
    format!("{}/{}", number("committed"), number("steps"))
}

/// What is under way.
fn doing(status: &Value) -> String {
    let number = |path: &str| status.pointer(path).and_then(Value::as_u64);
    let done = || {
        let all = number("/tasks/all")?;
        let open = number("/tasks/open")?;
        (all > 0).then(|| format!(", {} of {all}", all.saturating_sub(open)))
    };
    let done = done().unwrap_or_default();
    let step = number("/doing/step").unwrap_or(1);
    let version = number("/doing/version").unwrap_or(0);
    match status.pointer("/doing/phase").and_then(Value::as_str) {
        Some("evaluate") => Phase::Evaluate { version }.describe() + &done,
        Some("teach") => Phase::Teach { version }.describe() + &done,
        Some("sample") => format!("sampling step {step}{done}"),
        Some("train") => format!("training step {step}"),
        Some("complete") => "complete".into(),
        _ => String::new(),
    }
}

fn step_bar(status: &Value, width: usize) -> String {
    let number = |key: &str| status.get(key).and_then(Value::as_u64).unwrap_or(0);
    bar(&format!("step {}", count(status)), number("committed"), number("steps"), &[doing(status)], width)
}

/// Describes which processes the run is waiting for, for how long, and the deadline.
fn waiting(status: &Value) -> Option<String> {
    status.pointer("/waiting/text")?.as_str().map(str::to_owned)
}

fn pace(status: &Value) -> Option<Vec<String>> {
    let metrics = status.get("last_step").filter(|m| !m.is_null())?;
    let get = |key: &str| status.pointer(&format!("/pace/{key}")).and_then(Value::as_f64);
    Some(step_metrics(metrics, [get("step_seconds")?, get("seconds_left")?], get("tokens_per_second")?))
}

/// Where the time of the newest step went.
fn times(status: &Value) -> Option<String> {
    let get = |key: &str| status.pointer(&format!("/pace/{key}_seconds")).and_then(Value::as_f64);
    Some(spent(get("step")?, [get("sample")?, get("wait")?, get("train")?]))
}

fn newest_evaluation(status: &Value) -> Option<String> {
    let evaluations = status.get("evaluations")?.as_object()?;
    let newest = evaluations.iter().filter_map(|(v, f)| Some((v.parse::<u64>().ok()?, f))).max_by_key(|(v, _)| *v)?;
    let metrics: EvalMetrics = serde_json::from_value(newest.1.clone()).ok()?;
    Some(evaluated(newest.0, &metrics))
}

/// The table of members, header first.
fn fleet(status: &Value, width: usize) -> Vec<String> {
    const HEAD: [&str; 8] = ["process", "role", "device", "weights", "prompts", "groups", "tokens/s", "last seen"];
    let mut rows = vec![HEAD.map(str::to_owned)];
    rows.extend(members(status).iter().map(row));
    let mut widths: [usize; 8] =
        std::array::from_fn(|i| rows.iter().map(|r| measure_text_width(&r[i])).max().unwrap_or(0));
    let beyond = (widths.iter().sum::<usize>() + 2 * (widths.len() - 1)).saturating_sub(width);
    widths[DEVICE] = widths[DEVICE].saturating_sub(beyond).max(NARROW);
    let aligned = |row: &[String; 8]| {
        let cells = row.iter().zip(widths).enumerate().map(|(i, (cell, width))| {
            let side = if i <= DEVICE { Alignment::Left } else { Alignment::Right };
            pad_str(&truncate_str(cell, width, "…"), width, side, None).into_owned()
        });
        cells.collect::<Vec<_>>().join("  ")
    };
    rows.iter().map(aligned).collect()
}

fn row(member: &Value) -> [String; 8] {
    let text = |key: &str| member.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let number = |key: &str| member.get(key).and_then(Value::as_f64).unwrap_or(0.0);
    let worker = member.get("role").and_then(Value::as_str) == Some("rollout_worker");
    let of_worker = |text: String| if worker { text } else { "–".into() };
    [
        text("id"),
        text("role").replace('_', " "),
        text("instruction_set"),
        format!("{:.0}", number("version")),
        of_worker(format!("{:.0}", number("leases"))),
        of_worker(format!("{:.0}", number("delivered"))),
        of_worker(thousands(number("tokens_per_second"))),
        format!("{} ago", duration(number("last_seen_seconds_ago"))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn status() -> Value {
        let member = |id: &str, role: &str| {
            json!({"id": id, "role": role, "instruction_set": "cpu, avx512 and more",
                "version": 7, "leases": 2, "delivered": 31, "tokens_per_second": 1234.4, "last_seen_seconds_ago": 0.4})
        };
        json!({
            "run_id": "r1", "run_dir": "runs/x", "state": "running", "epoch": 1, "steps": 20, "committed": 7, "seconds": 83.0,
            "doing": {"phase": "sample", "step": 8}, "tasks": {"all": 64, "open": 60},
            "pace": {"tokens_per_second": 2400.0, "seconds_left": 65.0, "step_seconds": 5.0,
                "sample_seconds": 3.0, "wait_seconds": 0.25, "train_seconds": 1.75},
            "last_step": {"reward_mean": 0.25, "agreement_mean": 0.75, "entropy_sampled": 1.0, "votes_used": 10},
            "verdict": {"level": "watch", "line": "responses shrank", "reasons": [{"text": "responses shrank"}, {"text": "a second one"}]},
            "evaluations": {"0": eval_metrics(0.5), "12": eval_metrics(0.6), "6": eval_metrics(0.1)},
            "members": [member("learner-0", "learner"), member("worker-0", "rollout_worker"), member("worker-1", "rollout_worker")],
        })
    }

    fn eval_metrics(greedy: f64) -> Value {
        json!({"greedy": greedy, "mean": 0.5, "mean_cool": 0.5, "vote": 0.5, "n": 10, "truncated": 0.0,
            "greedy_interval": [0.0, 1.0], "mean_interval": [0.0, 1.0], "mean_cool_interval": [0.0, 1.0], "vote_interval": [0.0, 1.0]})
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
            "the model of step 12 on 10 held-out questions: greedy 60.0 % [0.0, 100.0]  mean 50.0 % [",
            "worker-1   rollout worker  cpu, avx512 and more        7        2      31      1234    0 s ago",
        ];
        expected.iter().for_each(|w| assert!(text.contains(w), "{w}: {text}"));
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
