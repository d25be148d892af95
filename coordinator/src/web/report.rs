//! The dashboard as one file, with scripts, styles, API responses and images embedded.
//! It needs no server and loads nothing. It is meant for sharing, so it holds no original image, no folder of a path,
//! and nothing of a row but what its question and its answers show.

use super::groups::{self, Filter, Order};
use super::source::{ApiError, Source};
use super::thumbnail::make_thumbnail;
use quorum_core::vote::Outcome;
use quorum_data::decode::Limits;
use quorum_store::record::shared::{PathShortener, share_settings, shorten_path};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;

/// Number of groups of each kind to include.
const NEWEST: usize = 8;
const LEAST: usize = 8;
const OF_OUTCOME: usize = 4;
/// Budget for the embedded images, in encoded bytes.
const IMAGES: usize = 8 << 20;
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
    source.read(move |source| assemble(source, overview)).await
}

fn assemble(source: &Source, overview: Value) -> Result<String, ApiError> {
    let steps = source.columns()?.json(0, &[]);
    let (list, details) = samples(source)?;
    let mut images = Map::new();
    let mut budget = IMAGES;
    let config = &source.inputs.config;
    let voters = super::voters::weighed(source, &Default::default())?;
    let of_groups = details.iter().filter_map(|(_, g)| g.get("images")?.as_array()).flatten();
    let of_voters = voters["rows"].as_array().into_iter().flatten().map(|row| &row["image"]);
    let hashes: BTreeSet<&str> = of_groups.chain(of_voters).filter_map(Value::as_str).collect();
    for hash in hashes {
        let Some(bytes) = source.inputs.blob(hash) else { continue };
        let thumbnail = make_thumbnail(&bytes, &Limits::from(&config.data));
        let Some(thumbnail) = thumbnail.filter(|url| url.len() <= budget) else { continue };
        budget -= thumbnail.len();
        images.insert(hash.to_owned(), thumbnail.into());
    }
    let mut answers = Map::new();
    let evaluated = overview["evaluations"].as_object().into_iter().flatten().filter_map(|(step, _)| step.parse().ok());
    let evaluated = BTreeSet::<u64>::from_iter(evaluated);
    for &step in evaluated.first().into_iter().chain(evaluated.last()) {
        answers.insert(format!("evaluations/{step}"), super::validation::list_responses(source, step)?);
    }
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
    let filter =
        |order, outcome: Option<Outcome>, limit| Filter { order, outcome, limit: Some(limit), ..Filter::default() };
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
        ("groups.js", include_str!("../../web/groups.js")),
        ("voters.js", include_str!("../../web/voters.js")),
        ("validation.js", include_str!("../../web/validation.js")),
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
