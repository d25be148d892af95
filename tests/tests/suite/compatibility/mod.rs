//! What the last release offered, and what any release stored, keeps working. `tests/fixtures` has it, by commit.

mod chained_runs;
mod documents;
mod fields;
mod interfaces;
mod killed_runs;
mod labelling;
mod released_folder;
mod reread;
mod rewarded_run;
mod spread_review;
mod stored_run;
mod workbook;

use std::path::PathBuf;

/// The release whose interface is checked.
const LAST_RELEASE: &str = "ab15acfe";

fn fixtures(release: &str) -> PathBuf {
    quorum_tests::repository().join("tests/fixtures").join(release)
}

/// A part of the last release's interface.
fn read_interface(name: &str) -> String {
    std::fs::read_to_string(fixtures(LAST_RELEASE).join(name)).expect("the snapshot is there")
}

/// Parts of the facts that have changed on purpose. The changelog gives their upgrade steps.
const CHANGED: &[&str] = &[
    "quorum.v1.Rollout.Submit:",
    "_t03",
    ".rules =",
    "anchor_share",
    "quorum_vote_anchor_kept_ratio",
    "PURPOSE_ANCHOR ",
    "#model: .run.epochs =",
    "#model: .replay.share =",
    "export --dtype default",
    ".sentinel.on_trip =",
    ".checkpoint.keep_best =",
    ".rollout.repeats =",
    ".data.answer_lists =",
    ".learner.share_prefixes =",
    "ask --workers",
    "choice in_context",
];

/// Fails with every released fact that no longer holds. New facts are fine.
#[track_caller]
fn assert_preserved(released: impl IntoIterator<Item = impl Into<String>>, now: &[String]) {
    let mut lost: Vec<String> = released.into_iter().map(Into::into).collect();
    assert!(!lost.is_empty(), "the snapshot is empty");
    lost.retain(|fact| !now.contains(fact) && !CHANGED.iter().any(|part| fact.contains(part)));
    assert!(lost.is_empty(), "removed or changed since the release:\n{}", lost.join("\n"));
}

/// The values in nested objects, by their dotted paths.
fn leaves(value: &serde_json::Value) -> std::collections::BTreeMap<String, String> {
    let Some(object) = value.as_object() else { return [(String::new(), value.to_string())].into() };
    object
        .iter()
        .flat_map(|(key, v)| leaves(v).into_iter().map(move |(path, v)| (format!(".{key}{path}"), v)))
        .collect()
}
