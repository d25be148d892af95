//! Formats events as JSON lines, and numbers and errors for display.

use super::Event;
use quorum_scheduler::Phase;
use serde_json::{Value, json};

/// An event as a JSON line for `--progress json`, or `None` if it is not reported.
pub fn json_line(event: &Event) -> Option<Value> {
    Some(match event {
        Event::Phase(phase) => phase_line(*phase),
        // Too many to be of use in a log.
        Event::Progress { .. }
        | Event::Checkpoint(_)
        | Event::Leased { .. }
        | Event::LeaseEnded { .. }
        | Event::Published { .. } => return None,
        // Steps are counted from 1, as the bar does: `step` of `steps` are done.
        Event::Step { step, steps, metrics, seconds, tokens_per_second, seconds_left, .. } => json!({
            "event": "step", "step": step + 1, "steps": steps, "seconds": seconds, "seconds_left": seconds_left,
            "tokens_per_second": tokens_per_second, "metrics": metrics,
        }),
        Event::Lost { id, pid, seconds } => {
            json!({"event": "lost", "id": id, "pid": pid, "seconds": seconds, "text": lost(id, *pid, *seconds)})
        }
        Event::Evaluated { version, figures: eval_metrics } => {
            json!({"event": "evaluated", "version": version, "figures": eval_metrics})
        }
        Event::Waiting(Some(w)) => {
            json!({
                "event": "waiting", "for": w.whom, "seconds": w.seconds, "limit_seconds": w.limit, "text": w.text(),
                "lost": w.lost,
            })
        }
        Event::Waiting(None) => json!({"event": "waiting", "for": null}),
        Event::Repeating(repeat) => json!({"event": "note", "text": repeat.as_ref()?.to_string()}),
        Event::Note(text) => json!({"event": "note", "text": text}),
    })
}

/// The phase's name, and its step (from 1) or version.
pub fn phase_fields(phase: Phase) -> Value {
    let (name, number) = phase.name_and_number();
    let mut fields = json!({ "phase": name });
    if let Some((key, number)) = number {
        fields[key] = number.into();
    }
    fields
}

fn phase_line(phase: Phase) -> Value {
    let mut line = json!({"event": "phase"});
    if let (Some(line), Value::Object(fields)) = (line.as_object_mut(), phase_fields(phase)) {
        line.extend(fields);
    }
    line
}

pub fn lost(id: &str, pid: u32, seconds: f64) -> String {
    let process = if pid == 0 { String::new() } else { format!(" (process {pid})") };
    format!("{id}{process} was lost: no heartbeat for {seconds:.0} s")
}

pub fn thousands(rate: f64) -> String {
    if rate >= 10_000.0 { format!("{:.1}k", rate / 1000.0) } else { format!("{rate:.0}") }
}

/// Parameters: 3.75 B, 494 M, 1.2 M.
pub fn millions(n: u64) -> String {
    match n as f64 {
        x if x >= 1e9 => format!("{:.2} B", x / 1e9),
        x if x >= 1e8 => format!("{:.0} M", x / 1e6),
        x if x >= 1e5 => format!("{:.1} M", x / 1e6),
        _ => grouped(n),
    }
}

/// Formats `n` with thousands separators.
pub fn grouped(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (i, c) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::text::duration;

    #[test]
    fn json_lines_count_steps_as_the_bar_does() {
        let step = Event::Step {
            step: 0,
            steps: 3,
            metrics: json!({"step": 0}),
            seconds: 1.0,
            tokens_per_second: 2.0,
            seconds_left: 2.0,
            timings: Default::default(),
        };
        let line = json_line(&step).unwrap();
        assert_eq!((&line["step"], &line["steps"]), (&json!(1), &json!(3)));
        assert_eq!(json_line(&Event::Phase(Phase::Train { step: 0 })).unwrap()["step"], 1);
        assert_eq!(json_line(&Event::Note("x".into())).unwrap()["text"], "x");
        let gone = Event::Lost { id: "worker-0".into(), pid: 7, seconds: 10.0 };
        let text = json_line(&gone).unwrap()["text"].as_str().unwrap().to_owned();
        assert!(text.contains("worker-0 (process 7)") && text.contains("10 s"), "{text}");
    }

    #[test]
    fn numbers_are_short() {
        assert_eq!((thousands(873.4), thousands(12_345.0)), ("873".into(), "12.3k".into()));
        assert_eq!([59.4, 61.0, 7300.0].map(duration), ["59 s", "1 min 1 s", "2 h 1 min"]);
    }
}
