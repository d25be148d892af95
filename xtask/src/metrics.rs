//! `check-metrics`: dashboards, alerts, their runbook and the table of docs/reference/metrics.md name the metrics that
//! there are, and all of them.

use anyhow::{Context, Result, bail};
use quorum_core::metric::{ALL, Declared, Kind};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

const DASHBOARDS: &str = "deploy/grafana/dashboards";
const ALERTS: &str = "deploy/prometheus/alerts.yml";
const ALERT_TESTS: &str = "deploy/prometheus/alerts_test.yml";
const RUNBOOK: &str = "docs/clusters/runbook.md";
const TABLE: &str = "docs/reference/metrics.md";

/// Metrics that need no panel, and why.
const ON_NO_DASHBOARD: &[(&str, &str)] = &[
    (
        "quorum_vote_blind_agreement_ratio",
        "off by default (`rollout.blind_share`); metrics.jsonl has it as `blind_agreement_ratio`",
    ),
    ("quorum_vote_field_agreement_ratio", "only with `--schema`; the run's own page charts it"),
];

#[derive(clap::Args)]
pub struct MetricsArgs {
    /// Root of the repository.
    #[arg(long, default_value = ".")]
    root: PathBuf,
    /// Write docs/reference/metrics.md instead of reporting that it is out of date.
    #[arg(long)]
    write: bool,
}

/// Checks everything; fails with every fault at once.
pub fn run(args: &MetricsArgs) -> Result<()> {
    let used = dashboards(&args.root)?;
    if args.write {
        fs::write(args.root.join(TABLE), table(&used))?;
    }
    let mut faults = check_dashboards(&used);
    faults.extend(check_alerts(&args.root)?);
    if read(&args.root.join(TABLE)).unwrap_or_default() != table(&used) {
        faults.push(format!("{TABLE} is not the table of core/src/metric.rs; {REWRITE}"));
    }
    if !faults.is_empty() {
        bail!("{} faults:\n{}", faults.len(), faults.join("\n"));
    }
    println!("{} metrics, {} dashboards, alerts, runbook and table agree", ALL.len(), used.len());
    Ok(())
}

const REWRITE: &str = "run `cargo run --release -p xtask -- check-metrics --write`";

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Names in each dashboard's expressions, by the dashboard's title.
fn dashboards(root: &Path) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut found = BTreeMap::new();
    for path in json_files(&root.join(DASHBOARDS))? {
        let dashboard: Value =
            serde_json::from_str(&read(&path)?).with_context(|| format!("{} is no JSON", path.display()))?;
        let title = dashboard.get("title").and_then(Value::as_str).unwrap_or_default().to_owned();
        let mut names = BTreeSet::new();
        expressions(&dashboard, &mut |text| names.extend(names_in(text)));
        if found.insert(title.clone(), names).is_some() {
            bail!("two dashboards have the title {title:?}");
        }
    }
    if found.is_empty() {
        bail!("no dashboard in {}; run this at the root of the repository", root.join(DASHBOARDS).display());
    }
    Ok(found)
}

fn json_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))?;
    let mut files: Vec<PathBuf> =
        entries.flatten().map(|e| e.path()).filter(|p| p.extension().is_some_and(|e| e == "json")).collect();
    files.sort();
    Ok(files)
}

/// Every `expr` of a dashboard.
fn expressions(value: &Value, take: &mut dyn FnMut(&str)) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                match value {
                    Value::String(text) if key == "expr" => take(text),
                    other => expressions(other, take),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| expressions(item, take)),
        _ => {}
    }
}

/// Words that begin with `quorum_`.
fn names_in(text: &str) -> impl Iterator<Item = String> + '_ {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == ':'))
        .filter(|word| word.starts_with("quorum_"))
        .map(str::to_owned)
}

/// Returns the metric of a series. Histograms are queried with the suffixes `_bucket`, `_sum` and `_count`, other
/// metrics by name.
fn metric_of(series: &str) -> Option<&'static Declared> {
    let base = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| series.strip_suffix(suffix));
    ALL.iter().find(|m| match m.kind {
        Kind::Histogram => base == Some(m.name),
        Kind::Counter | Kind::Gauge => series == m.name,
    })
}

fn check_dashboards(used: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let mut faults = Vec::new();
    for (title, names) in used {
        let unknown = names.iter().filter(|n| metric_of(n).is_none());
        faults.extend(unknown.map(|n| format!("dashboard {title:?} asks for {n}, which no process exports")));
    }
    let shown: BTreeSet<&str> = used.values().flatten().filter_map(|n| metric_of(n)).map(|m| m.name).collect();
    for m in ALL {
        let exempt = ON_NO_DASHBOARD.iter().any(|(name, _)| *name == m.name);
        match (shown.contains(m.name), exempt) {
            (false, false) => faults.push(format!("{} is on no dashboard", m.name)),
            (true, true) => faults.push(format!("{} is on a dashboard and need not be exempt", m.name)),
            _ => {}
        }
    }
    let stale = ON_NO_DASHBOARD.iter().filter(|(name, _)| ALL.iter().all(|m| m.name != *name));
    faults.extend(stale.map(|(name, _)| format!("{name} is exempt and does not exist")));
    faults
}

fn check_alerts(root: &Path) -> Result<Vec<String>> {
    let rules = read(&root.join(ALERTS))?;
    let tests = read(&root.join(ALERT_TESTS))?;
    let runbook = read(&root.join(RUNBOOK))?;
    let mut faults = Vec::new();
    for (file, text) in [(ALERTS, &rules), (ALERT_TESTS, &tests)] {
        let code: String = text.lines().filter(|l| !l.trim_start().starts_with('#')).collect::<Vec<_>>().join("\n");
        let unknown: BTreeSet<String> = names_in(&code).filter(|n| metric_of(n).is_none()).collect();
        faults.extend(unknown.iter().map(|n| format!("{file} asks for {n}, which no process exports")));
    }
    let alerts: Vec<&str> = rules.lines().filter_map(|l| l.trim().strip_prefix("- alert: ")).collect();
    if alerts.is_empty() {
        faults.push(format!("{ALERTS} has no alert"));
    }
    for alert in alerts {
        for case in ["fires", "is silent"] {
            if !tests.contains(&format!("- name: {alert} {case}\n")) {
                faults.push(format!("{ALERT_TESTS} has no case \"{alert} {case}\""));
            }
        }
        if !runbook.contains(&format!("\n## {alert}\n")) {
            faults.push(format!("{RUNBOOK} does not say what to do about {alert}"));
        }
        if !rules.contains(&format!("runbook: {RUNBOOK}#{}\n", alert.to_lowercase())) {
            faults.push(format!("{alert} has no annotation `runbook: {RUNBOOK}#{}`", alert.to_lowercase()));
        }
    }
    Ok(faults)
}

/// The text of docs/reference/metrics.md.
fn table(used: &BTreeMap<String, BTreeSet<String>>) -> String {
    let mut text = String::from(
        "# Metrics\n\n<!-- Generated from core/src/metric.rs by `cargo run --release -p xtask -- check-metrics \
         --write`. -->\n\nEvery process serves Prometheus metrics: the coordinator at `http://127.0.0.1:7071/metrics`, \
         and workers and the learner at their `--metrics` address. The coordinator's `/metrics/all` has \
         the metrics of all of them, and its `/sd` lists them for HTTP service discovery; use one of the two. \
         Dashboards are in `deploy/grafana`, and alerts in `deploy/prometheus`, with a \
         [runbook](../clusters/runbook.md).\n\n| name | type | labels | unit | meaning | dashboards \
         |\n|---|---|---|---|---|---|\n",
    );
    for m in ALL {
        let shows = |names: &&BTreeSet<String>| names.iter().any(|n| metric_of(n).is_some_and(|d| d.name == m.name));
        let titles: Vec<&str> = used
            .iter()
            .filter(|(_, names)| shows(names))
            .map(|(title, _)| title.strip_prefix("Quorum: ").unwrap_or(title))
            .collect();
        let kind = format!("{:?}", m.kind).to_lowercase();
        let _ = writeln!(
            text,
            "| `{}` | {kind} | {} | {} | {} | {} |",
            m.name,
            m.labels.join(", "),
            m.unit,
            m.help.replace('|', "\\|"),
            if titles.is_empty() { "–".to_owned() } else { titles.join(", ") }
        );
    }
    text.push_str("\nNot on any dashboard:\n");
    for (name, why) in ON_NO_DASHBOARD {
        let _ = writeln!(text, "- `{name}`: {why}.");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repository() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
    }

    #[test]
    fn dashboards_alerts_and_table_name_what_there_is() {
        run(&MetricsArgs { root: repository(), write: false }).unwrap();
    }

    #[test]
    fn a_wrong_or_missing_name_is_found() {
        let mut used = dashboards(&repository()).unwrap();
        used.insert("Wrong".into(), ["quorum_learner_stepp".into(), "quorum_reward_value".into()].into());
        let faults = check_dashboards(&used);
        assert!(faults.iter().any(|f| f.contains("quorum_learner_stepp") && f.contains("Wrong")), "{faults:?}");
        assert!(faults.iter().any(|f| f.contains("quorum_reward_value,")), "a histogram has no series of its own name");
        used.retain(|title, _| title == "Wrong");
        assert!(check_dashboards(&used).contains(&"quorum_learner_step is on no dashboard".to_owned()));
    }

    #[test]
    fn an_alert_without_test_or_runbook_is_found() {
        let root = tempfile::tempdir().unwrap();
        for file in [ALERTS, ALERT_TESTS, RUNBOOK] {
            let to = root.path().join(file);
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::copy(repository().join(file), to).unwrap();
        }
        assert!(check_alerts(root.path()).unwrap().is_empty());
        let mut rules = read(&root.path().join(ALERTS)).unwrap();
        rules.push_str("      - alert: NewOne\n        expr: quorum_nothing > 0\n");
        fs::write(root.path().join(ALERTS), rules).unwrap();
        let faults = check_alerts(root.path()).unwrap().join("\n");
        for expected in ["quorum_nothing", "\"NewOne fires\"", "\"NewOne is silent\"", "runbook.md does not say"] {
            assert!(faults.contains(expected), "{expected}: {faults}");
        }
    }
}
