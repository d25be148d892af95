//! The columns through which a label may still reach reward functions whose ground truth is not the label.
//! No name or value shows that a column is harmless, so all count but those whose purpose is known.

use crate::inputs::RunInputs;
use crate::reward_functions::ScoredRows;
use quorum_core::config::{DataSection, GroundTruth};
use quorum_core::reward::RewardSource;
use quorum_data::Record;
use serde_json::Value;
use std::collections::BTreeSet;

/// What other trainers' data sets keep about a row, beside its content.
const BOOKKEEPING: [&str; 7] = ["ability", "data_source", "id", "idx", "index", "split", "reward_model.style"];
/// The roles of a chat's turns that hold its responses.
const RESPONDERS: [&str; 3] = ["assistant", "gpt", "model"];

impl RunInputs {
    /// The dotted names of those columns. It is empty in a run without such functions.
    pub fn list_open_columns(&self) -> Vec<String> {
        let rollout = &self.config.rollout;
        if rollout.reward != RewardSource::Function || rollout.ground_truth == GroundTruth::Label {
            return Vec::new();
        }
        let rows = ScoredRows::for_training(self);
        let mut open = BTreeSet::new();
        let mut image_folders = BTreeSet::new();
        for record in self.train().records() {
            let Value::Object(columns) = rows.read_without_labels(record.row) else { continue };
            for (name, value) in &columns {
                if !is_model_input(name, value, record, &self.config.data) {
                    collect_open(name, value, &mut open);
                } else if let Some(folder) = find_image_folder(name, value, &self.config.data) {
                    // Images are often sorted into a folder for each class.
                    image_folders.insert(folder.to_owned());
                    open.extend((image_folders.len() > 1).then(|| name.clone()));
                }
            }
        }
        open.into_iter().collect()
    }
}

fn is_model_input(name: &str, value: &Value, record: &Record, data: &DataSection) -> bool {
    let lists_name = |columns: &str| columns.split('|').any(|column| column == name);
    let is_question = match value {
        Value::String(text) => lists_name(&data.question_column) && record.question.contains(text.trim()),
        Value::Array(turns) => lists_name(&data.question_column) && !turns.iter().any(is_response),
        _ => false,
    };
    let are_options = value.as_array().is_some_and(|listed| listed.len() > 1 && *listed == record.choices);
    is_question || are_options || lists_name(&data.image_column) || lists_name(&data.id_column)
}

/// The folder of a row's first image, if this column gives that as a path.
fn find_image_folder<'a>(name: &str, value: &'a Value, data: &DataSection) -> Option<&'a str> {
    let path = value.as_str().or(value[0].as_str()).filter(|path| !path.starts_with("data:"))?;
    let (folder, file) = path.rsplit_once('/')?;
    (data.image_column.split('|').any(|column| column == name) && file.contains('.')).then_some(folder)
}

/// A turn whose text has been taken out as the label is none.
fn is_response(turn: &Value) -> bool {
    let has_role = |key| turn[key].as_str().is_some_and(|role| RESPONDERS.contains(&role));
    let has_text = ["content", "value"].into_iter().any(|key| !turn[key].is_null());
    (has_role("role") || has_role("from")) && has_text
}

fn collect_open(path: &str, value: &Value, open: &mut BTreeSet<String>) {
    let name = path.rsplit('.').next().unwrap_or(path);
    match value {
        Value::Null => {}
        Value::Object(fields) => {
            for (name, value) in fields {
                collect_open(&format!("{path}.{name}"), value, open);
            }
        }
        _ if BOOKKEEPING.contains(&name) || BOOKKEEPING.contains(&path) => {}
        _ => drop(open.insert(path.to_owned())),
    }
}
