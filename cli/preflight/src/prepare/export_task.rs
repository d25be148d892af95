//! An export brings its run's task: a fixed question, a list of answers or a schema. That gives way to another task.

use super::request::RunRequest;
use quorum_core::config::{self, DataSection, exported, sources};
use quorum_data::template::Template;
use quorum_data::{Dataset, ImageCheck, OpenOptions, without_images};
use quorum_store::settings::LOADER;

/// The keys of a task, with the values of a model that has none.
const TASK: [(&str, &str); 5] = [
    ("data.template", "\"{question}\""),
    ("data.schema", "\"\""),
    ("data.choices", "[]"),
    ("data.choice_ids", "[]"),
    ("eval.scores", "false"),
];

/// The settings that undo the task of the request's model, if the user or their data asks something else.
pub(super) fn list_resets(request: &RunRequest) -> Vec<String> {
    let asked = LOADER.examine(request.config.as_deref(), &request.set).config;
    if !exported::has_settings(&sources::expand_home(&asked.model.path)) {
        return Vec::new();
    }
    let own = config::examine(None, &[format!("model.path={}", serde_json::json!(asked.model.path))]).config;
    let is_fixed = Template::parse(&own.data.template, |_| false).is_fixed();
    let has_other_question = asked.data.template != own.data.template && (is_fixed || !own.data.schema.is_empty());
    let is_other_task = has_other_question
        || asked.data.schema != own.data.schema
        || is_fixed && own.data.schema.is_empty() && has_other_questions(&asked.data);
    if !is_other_task {
        return Vec::new();
    }
    let given = config::list_given_keys(request.config.as_deref(), &request.set);
    let mut resets = Vec::from(TASK.map(|(key, value)| (key, value.to_owned())));
    // The template above is not the user's, so it must not drop the suffix.
    resets.push(("data.suffix", serde_json::json!(asked.data.suffix).to_string()));
    resets.iter().filter(|(key, _)| !given.contains(*key)).map(|(key, value)| format!("{key}={value}")).collect()
}

/// Whether the data has a column of questions, which are not all the one that its template fixes.
fn has_other_questions(data: &DataSection) -> bool {
    let source = sources::expand_home(if data.train.is_empty() { &data.test } else { &data.train });
    let own_questions = DataSection { template: DataSection::default().template, choices: Vec::new(), ..data.clone() };
    let options = OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&own_questions).lazy() };
    let fixed = without_images(&Template::fixed_text(&data.template));
    match Dataset::open(source.as_ref(), &options) {
        Ok(rows) => rows.records().iter().any(|row| without_images(&row.question).trim() != fixed.trim()),
        Err(_) => quorum_hub::is_name(&source),
    }
}
