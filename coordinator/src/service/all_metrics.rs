//! `/metrics/all`: the coordinator's metrics together with those that its members send with their heartbeats, so that
//! Prometheus needs to reach no member.

use crate::run::MemberPage;
use quorum_cluster::member::unpack_metrics;
use quorum_core::metric::{self, Declared, Kind};
use std::collections::{BTreeMap, HashMap};

/// Only the coordinator may report the metrics with this prefix.
const OWN_PREFIX: &str = "quorum_coordinator_";
const HISTOGRAM_SUFFIXES: [&str; 3] = ["_bucket", "_sum", "_count"];

/// Merges the pages, with each metric's series together as the text format asks. A member's series get labels that name
/// it, and its malformed lines are dropped, because one would fail the whole scrape.
pub(super) fn merge_pages(own: &str, members: &[MemberPage], run_id: &str) -> String {
    let catalogue = index_by_series_name();
    let mut series_by_metric: BTreeMap<&str, String> = BTreeMap::new();
    for line in own.lines() {
        if let Some(declared) = catalogue.get(read_series_name(line)) {
            series_by_metric.entry(declared.name).or_default().extend([line, "\n"]);
        }
    }

    for MemberPage { id, role, host, packed } in members {
        let identity = format!(r#"instance="{id}",instance_id="{id}",role="{role}",run_id="{run_id}",host="{host}""#);
        for line in unpack_metrics(packed).unwrap_or_default().lines() {
            if let Some(declared) = catalogue.get(read_series_name(line))
                && !declared.name.starts_with(OWN_PREFIX)
                && let Some(labelled) = add_labels(line, declared, &identity)
            {
                series_by_metric.entry(declared.name).or_default().push_str(&labelled);
            }
        }
    }

    let mut page = String::new();
    for Declared { name, kind, help, .. } in metric::ALL {
        let Some(series) = series_by_metric.get(name) else { continue };
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        page += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{series}");
    }
    page
}

fn index_by_series_name() -> HashMap<String, &'static Declared> {
    let mut catalogue = HashMap::new();
    for declared in metric::ALL {
        let suffixes: &[&str] = if declared.kind == Kind::Histogram { &HISTOGRAM_SUFFIXES } else { &[""] };
        catalogue.extend(suffixes.iter().map(|suffix| (format!("{}{suffix}", declared.name), declared)));
    }
    catalogue
}

fn read_series_name(line: &str) -> &str {
    line.split(['{', ' ']).next().unwrap_or_default()
}

/// Rewrites a series' line with `identity` before its own labels. Returns `None` if it is malformed.
fn add_labels(line: &str, declared: &Declared, identity: &str) -> Option<String> {
    let name = read_series_name(line);
    let (labels, value) = line[name.len()..].rsplit_once(' ')?;
    let value: f64 = value.parse().ok()?;

    let mut rest = if labels.is_empty() { "" } else { labels.strip_prefix('{')?.strip_suffix('}')? };
    let mut keys = Vec::new();
    let mut labelled = format!("{name}{{{identity}");
    while !rest.is_empty() {
        let (key, after_key) = rest.split_once("=\"")?;
        let (text, after_text) = after_key.split_once('"')?;
        let is_declared = key == "le" || declared.labels.contains(&key);
        if !is_declared || keys.contains(&key) || text.contains(|c: char| c == '\\' || c.is_control()) {
            return None;
        }
        keys.push(key);
        labelled += &format!(",{key}=\"{text}\"");
        rest = after_text.strip_prefix(',').unwrap_or(after_text);
    }
    Some(format!("{labelled}}} {value}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, page: &str) -> MemberPage {
        let packed = zstd::bulk::compress(page.as_bytes(), 1).unwrap().into();
        MemberPage { id: id.into(), role: "learner", host: "h".into(), packed }
    }

    fn list_series(page: &str) -> Vec<&str> {
        page.lines().filter(|line| !line.starts_with('#')).collect()
    }

    #[test]
    fn each_series_appears_once_under_its_members_name() {
        let own = "# TYPE quorum_learner_step gauge\nquorum_learner_step 3\n\nquorum_coordinator_epoch 1\n";
        let theirs = "quorum_learner_step 4\nquorum_learner_step_duration_seconds_bucket{phase=\"a b\",le=\"+Inf\"} 2";
        let page = merge_pages(own, &[member("l", theirs)], "r");
        let identity = r#"instance="l",instance_id="l",role="learner",run_id="r",host="h""#;
        let expected = [
            "quorum_coordinator_epoch 1".to_owned(),
            "quorum_learner_step 3".to_owned(),
            format!("quorum_learner_step{{{identity}}} 4"),
            format!(r#"quorum_learner_step_duration_seconds_bucket{{{identity},phase="a b",le="+Inf"}} 2"#),
        ];
        assert_eq!(list_series(&page), expected);
        assert_eq!(page.matches("# TYPE quorum_learner_step gauge").count(), 1);
        assert!(page.contains("# TYPE quorum_learner_step_duration_seconds histogram"));
    }

    #[test]
    fn a_member_can_neither_break_the_page_nor_speak_for_another() {
        let lines = [
            "quorum_coordinator_epoch 9",
            "up 0",
            "quorum_learner_step{instance=\"other\"} 1",
            "quorum_learner_step many",
            "quorum_learner_step 1 1700000000",
            "quorum_learner_loss{term=\"a\",term=\"b\"} 1",
            "quorum_learner_loss{term=\"a\\\"} 1",
            "quorum_learner_loss{term=\"a\" 1",
        ];
        let damaged = MemberPage { packed: "not zstd".into(), ..member("d", "") };
        assert_eq!(merge_pages("", &[member("l", &lines.join("\n")), damaged], "r"), "");
    }
}
