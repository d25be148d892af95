//! The dashboard as one file, with scripts, styles, API responses and images embedded.
//! It needs no server and loads nothing. It is meant for sharing, so it holds no original image, no folder of a path,
//! and nothing of a row but what its question and its answers show.

use super::changes::{self, ChangeFilter};
use super::groups::{self, Filter, Order};
use super::source::{ApiError, Source};
use super::thumbnail::make_thumbnail;
use quorum_core::vote::Outcome;
use quorum_data::decode::Limits;
use quorum_store::findings::answers::AnswerSet;
use quorum_store::record::shared::{PathShortener, share_settings, shorten_path};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;

/// Number of groups of each kind to include.
const NEWEST: usize = 8;
const LEAST: usize = 8;
const OF_OUTCOME: usize = 4;
/// The budget for the images of the groups, and that for those of the changed answers, in encoded bytes.
const IMAGES: usize = 8 << 20;
/// The longer side of those images, in pixels.
const GROUP_SIDE: u32 = 512;
const CHANGE_SIDE: u32 = 256;
/// The changed rows that come with their whole responses.
const WITH_RESPONSES: usize = 200;
/// Fields of a group that may name a person: its file, its id and its own system message.
const PRIVATE_FIELDS: [&str; 3] = ["name", "id", "system"];
const NOTICE: &str = "<p class=\"notice\">This report holds examples from the run's data: questions, labels, \
    responses and small copies of images. Look through them before you share it.</p>";

/// Renders the report's HTML.
///
/// # Errors
/// The ledger cannot be read.
pub async fn report_page(source: &Arc<Source>) -> Result<String, ApiError> {
    let mut overview = source.overview().await?;
    overview["run_dir"] = shorten_path(&source.run_dir).into();
    overview["quoted_dir"] = quorum_core::shell::word(&shorten_path(&source.run_dir)).into();
    source.read(move |source| assemble(source, overview)).await
}

fn assemble(source: &Source, mut overview: Value) -> Result<String, ApiError> {
    let steps = source.columns()?.json(0, &[]);
    let (list, details) = samples(source)?;
    let config = &source.inputs.config;
    let voters = super::voters::weighed(source, &Default::default())?;
    let changes = list_all_changes(source, &mut overview)?;

    let mut thumbnails = Thumbnails { source, by_hash: Map::new() };
    let of_groups = details.iter().filter_map(|(_, g)| g.get("images")?.as_array()).flatten();
    let of_voters = voters["rows"].as_array().into_iter().flatten().map(|row| &row["image"]);
    thumbnails.add(of_groups.chain(of_voters), GROUP_SIDE);
    let of_changes = changes["rows"].as_array().into_iter().flatten().filter_map(|row| row["images"].as_array());
    thumbnails.add(of_changes.flatten(), CHANGE_SIDE);
    let images = thumbnails.by_hash;

    let mut answers = Map::new();
    answers.insert("changes".into(), changes);
    answers.insert("run".into(), overview);
    answers.insert("steps".into(), steps);
    answers.insert("groups".into(), list);
    answers.insert("voters?offset=0".into(), voters);
    answers.extend(details);

    let mut answers = Value::Object(answers);
    remove_private_fields(&mut answers);
    PathShortener::new(config, &source.run_dir).shorten(&mut answers);
    answers["run"]["config_toml"] = share_settings(config).to_string().into();
    Ok(page(&json!({ "answers": answers, "images": images })))
}

/// The changed rows of the run's most telling set of answers, which then is the only one in the `overview`.
fn list_all_changes(source: &Source, overview: &mut Value) -> Result<Value, ApiError> {
    let set = AnswerSet::deserialize(&overview["answer_sets"][0]).ok().filter(|set| set.step > 0);
    overview["answer_sets"] = json!(Vec::from_iter(set));
    let Some(set) = set else { return Ok(Value::Null) };
    let mut changes = changes::list(source, set, &ChangeFilter { limit: Some(usize::MAX), ..ChangeFilter::default() })?;
    for row in changes["rows"].as_array_mut().into_iter().flatten().skip(WITH_RESPONSES) {
        row["before"]["response"] = Value::Null;
        row["after"]["response"] = Value::Null;
    }
    Ok(changes)
}

struct Thumbnails<'a> {
    source: &'a Source,
    by_hash: Map<String, Value>,
}

impl Thumbnails<'_> {
    /// Adds these images in their order, until they have used up their budget.
    fn add<'a>(&mut self, hashes: impl Iterator<Item = &'a Value>, longest_side: u32) {
        let limits = Limits::from(&self.source.inputs.config.data);
        let mut used = 0;
        for hash in hashes.filter_map(Value::as_str) {
            if used < IMAGES
                && !self.by_hash.contains_key(hash)
                && let Some(bytes) = self.source.read_image(hash)
                && let Some(thumbnail) = make_thumbnail(&bytes, &limits, longest_side)
            {
                used += thumbnail.len();
                self.by_hash.insert(hash.to_owned(), thumbnail.into());
            }
        }
    }
}

/// Removes them from every group, wherever it is listed.
fn remove_private_fields(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_private_fields),
        Value::Object(fields) => {
            let is_group = fields.contains_key("slot");
            if is_group {
                fields.retain(|name, _| !PRIVATE_FIELDS.contains(&name.as_str()));
            }
            if let Some(Value::Array(names)) = fields.get_mut("image_names") {
                names.clear();
            }
            fields.values_mut().for_each(remove_private_fields);
        }
        _ => {}
    }
}

/// The list of example groups, and the details of each: the newest, those with least agreement, and some of every
/// outcome.
fn samples(source: &Source) -> Result<(Value, Vec<(String, Value)>), ApiError> {
    let filter = |order, outcome: Option<Outcome>, limit| Filter {
        order,
        outcome,
        limit: Some(limit),
        is_recent_only: true,
        ..Filter::default()
    };
    let mut filters = vec![
        filter(Order::Newest, Some(Outcome::Used), NEWEST),
        filter(Order::Agreement, None, LEAST),
        filter(Order::Change, None, NEWEST),
    ];
    filters.extend(Outcome::ALL.map(|o| filter(Order::Newest, Some(o), OF_OUTCOME)));
    let mut seen = BTreeSet::new();
    let mut groups = Vec::new();
    let mut details = Vec::new();
    let mut whole = json!({});
    for filter in &filters {
        let found = groups::list(source, filter)?;
        for group in found.get("groups").and_then(Value::as_array).into_iter().flatten() {
            let number = |key: &str| group.get(key).and_then(Value::as_u64).unwrap_or(0);
            let step = number("step");
            let prompt_index = number("slot") as u32;
            if seen.insert((step, prompt_index)) {
                groups.push(group.clone());
                details.push((format!("groups/{step}/{prompt_index}"), groups::detail(source, step, prompt_index)?));
            }
        }
        whole = found;
    }
    if let Some(object) = whole.as_object_mut() {
        object.insert("matching".into(), groups.len().into());
        object.insert("groups".into(), groups.into());
    }
    Ok((whole, details))
}

/// index.html with all its resources inlined.
fn page(data: &Value) -> String {
    let mut html = include_str!("../../web/index.html").replacen("<main>", &format!("<main>\n{NOTICE}"), 1);
    let styles =
        [("uplot.css", include_str!("../../web/vendor/uPlot.min.css")), ("app.css", include_str!("../../web/app.css"))];
    for (name, text) in styles {
        html = html.replace(&format!("<link rel=\"stylesheet\" href=\"{name}\">"), &format!("<style>{text}</style>"));
    }
    // Escape `<`, so that no answer can close the script element.
    let data = data.to_string().replace('<', "\\u003c");
    let mut scripts = format!("<script>window.QUORUM_REPORT = {data};</script>\n");
    let files = [
        ("uplot.js", include_str!("../../web/vendor/uPlot.iife.min.js")),
        ("charts.js", include_str!("../../web/charts.js")),
        ("connection.js", include_str!("../../web/connection.js")),
        ("groups.js", include_str!("../../web/groups.js")),
        ("voters.js", include_str!("../../web/voters.js")),
        ("changes.js", include_str!("../../web/changes.js")),
        ("runs.js", include_str!("../../web/runs.js")),
        ("app.js", include_str!("../../web/app.js")),
    ];
    for (name, text) in files {
        html = html.replace(&format!("<script src=\"{name}\"></script>\n"), "");
        let _ = writeln!(scripts, "<script>{text}</script>");
    }
    html.replace("</body>", &format!("{scripts}</body>"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_loads_nothing_and_cannot_be_broken_out_of() {
        let html = page(&json!({ "answers": { "x": "</script><script>alert(1)</script>" }, "images": {} }));
        assert!(!html.contains("src=\"") && !html.contains("rel=\"stylesheet\""), "something is still loaded");
        assert!(!html.contains("alert(1)</script>"));
        assert_eq!(html.matches("<script").count(), html.matches("</script>").count());
        assert!(html.contains("uPlot=function") && html.contains("QUORUM_REPORT"));
    }
}
