//! The metrics of all steps as columns, read from the ledger once and then appended to.

use quorum_core::health::Point;
use quorum_core::health::fields::FieldShares;
use quorum_store::ledger::StepRow;
use quorum_store::record::step_metrics::{FAMILIES, METRICS, TIMINGS};
use serde_json::{Map, Number, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

/// One value per step and metric; `None` where a step lacks the metric.
#[derive(Debug, Default)]
pub struct Columns {
    /// Counted from 0, as in the ledger; the output counts from 1.
    steps: Vec<u64>,
    columns: BTreeMap<String, Vec<Option<f64>>>,
    /// Input of the health assessment.
    points: Vec<Point>,
    pub(super) field_shares: Vec<FieldShares>,
    /// SHA-256 of the newest version.
    digest: String,
}

impl Columns {
    /// The next step to add, counted from 0.
    pub fn next(&self) -> u64 {
        self.steps.last().map_or(0, |s| s + 1)
    }

    /// Number of steps held.
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    pub fn points(&self) -> &[Point] {
        &self.points
    }

    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Appends a step, unless it is not the next one. A line that is not a JSON object contributes no values.
    pub fn push(&mut self, row: &StepRow) {
        if row.step != self.next() {
            return;
        }
        let parse = |line: &str| serde_json::from_str::<Value>(line).unwrap_or_default();
        let metrics = parse(&row.metrics);
        let timings = parse(&row.timings);
        self.field_shares.push(FieldShares::from_metrics(&metrics));
        self.points.push(Point::from_metrics(&metrics));
        let at = self.steps.len();
        self.steps.push(row.step);
        self.digest.clone_from(&row.digest);
        for (key, value) in [&metrics, &timings].into_iter().filter_map(Value::as_object).flatten() {
            if key == "step" {
                continue;
            }
            let Some(value) = value.as_f64() else { continue };
            let column = self.columns.entry(key.clone()).or_default();
            column.resize(at, None);
            column.push(Some(value));
        }
    }

    /// Valid column names: those that this Quorum version writes, and any others found in a step.
    pub fn names(&self) -> BTreeSet<&str> {
        let own = METRICS.into_iter().chain(TIMINGS).chain(FAMILIES).chain(["step", "version"]);
        own.chain(self.columns.keys().map(String::as_str)).collect()
    }

    /// `{"from", "count", "columns": {"step": […], NAME: […]}}` of the steps from `from` (counted from 1) on; all names
    /// if none are given. Values have 6 significant digits.
    pub fn json(&self, from: u64, names: &[&str]) -> Value {
        let at = self.steps.partition_point(|s| s + 1 < from);
        let steps = self.steps.get(at..).unwrap_or_default();
        let mut columns = Map::new();
        columns.insert("step".into(), steps.iter().map(|s| Value::from(s + 1)).collect());
        for (name, column) in &self.columns {
            let is_family_asked = name.split_once('/').is_some_and(|(family, _)| names.contains(&family));
            if !names.is_empty() && !names.contains(&name.as_str()) && !is_family_asked {
                continue;
            }
            let value = |i: usize| column.get(i).copied().flatten().map_or(Value::Null, short);
            columns.insert(name.clone(), (at..self.steps.len()).map(value).collect());
        }
        serde_json::json!({ "from": from, "count": steps.len(), "columns": columns })
    }
}

impl Columns {
    /// All columns as CSV, one step per line; missing values are empty cells.
    pub fn csv(&self) -> String {
        let head = once("step".to_owned()).chain(self.columns.keys().map(ToString::to_string)).collect();
        let rows = self.steps.iter().enumerate().map(|(i, step)| {
            let values = self.columns.values().map(|column| column.get(i).copied().flatten());
            let cells = values.map(|value| value.map(|v| v.to_string()).unwrap_or_default());
            once((step + 1).to_string()).chain(cells).collect()
        });
        quorum_store::record::escape::csv(once(head).chain(rows))
    }
}

/// Rounds to 6 significant digits.
fn short(value: f64) -> Value {
    if value == 0.0 || !value.is_finite() {
        return if value == 0.0 { Value::from(0) } else { Value::Null };
    }
    let scale = 10f64.powi(5 - value.abs().log10().floor() as i32);
    let rounded = if scale.is_finite() && scale > 0.0 { (value * scale).round() / scale } else { value };
    Number::from_f64(rounded).map_or(Value::Null, Value::Number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(step: u64, metrics: &str) -> StepRow {
        StepRow {
            step,
            version: step + 1,
            digest: format!("d{step}"),
            metrics: metrics.into(),
            timings: format!("{{\"step\":{step},\"step_seconds\":1.5}}"),
            checkpoint: String::new(),
            manifest: String::new(),
        }
    }

    #[test]
    fn columns_keep_their_place_when_a_figure_is_missing() {
        let mut c = Columns::default();
        c.push(&row(0, r#"{"step":0,"reward_mean":0.123456789}"#));
        c.push(&row(1, r#"{"step":1,"kl":2.0}"#));
        c.push(&row(1, r#"{"step":1,"kl":9.0}"#));
        c.push(&row(2, r#"{"step":2,"reward_mean":0.5,"kl":null}"#));
        let json = c.json(0, &[]);
        let columns = &json["columns"];
        assert_eq!(columns["step"], serde_json::json!([1, 2, 3]));
        assert_eq!(columns["reward_mean"], serde_json::json!([0.123457, null, 0.5]));
        assert_eq!(columns["kl"], serde_json::json!([null, 2.0, null]));
        assert_eq!(columns["step_seconds"], serde_json::json!([1.5, 1.5, 1.5]));
        let tail = c.json(3, &["kl"]);
        assert_eq!(tail["columns"], serde_json::json!({"step": [3], "kl": [null]}));
        let csv = "step,kl,reward_mean,step_seconds\n1,,0.123456789,1.5\n2,2,,1.5\n3,,0.5,1.5\n";
        assert_eq!(c.csv(), csv);
        assert_eq!((c.next(), c.digest()), (3, "d2"));
        c.push(&row(3, r#"{"step":3,"of_an_older_version":1}"#));
        assert!(c.names().is_superset(&["step", "version", "kl", "of_an_older_version"].into()));
    }

    #[test]
    fn numbers_are_short_whatever_their_size() {
        for (value, expected) in [(1234567.0, 1234570.0), (1.0e-9 / 3.0, 3.33333e-10), (-0.5, -0.5)] {
            let got = short(value).as_f64().unwrap();
            assert!((got - expected).abs() <= expected.abs() * 1e-12, "{got} {expected}");
        }
        assert_eq!(short(f64::NAN), Value::Null);
    }
}
