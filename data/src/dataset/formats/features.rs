//! The `huggingface` metadata of Parquet and Arrow files, which holds the names that a `ClassLabel`'s numbers stand
//! for.

use crate::dataset::cells::Cell;
use crate::dataset::name::{Step, steps};
use serde_json::Value;

pub(super) const KEY: &str = "huggingface";

pub(super) struct Features(Value);

impl Features {
    pub fn parse(metadata: Option<&str>) -> Self {
        let all: Value = metadata.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        Self(all["info"]["features"].clone())
    }

    /// Replaces class numbers in a row by their names, and -1 by null.
    pub fn name_classes(&self, row: &mut Cell) {
        let Cell::Map(columns) = row else { return };
        for (name, cell) in columns {
            let inner = || {
                steps(name).iter().fold(&self.0, |at, step| match step {
                    Step::Key(key) => &element(at)[key],
                    Step::At(_) => at,
                })
            };
            rename(self.0.get(name.as_str()).unwrap_or_else(inner), cell);
        }
    }
}

/// The type of the items of `[…]`, `Sequence` or `List`.
fn element(feature: &Value) -> &Value {
    let listed = feature.get("feature").filter(|_| feature["_type"].is_string());
    feature.get(0).or(listed).map_or(feature, element)
}

fn rename(feature: &Value, cell: &mut Cell) {
    let feature = element(feature);
    match cell {
        Cell::List(items) => items.iter_mut().for_each(|item| rename(feature, item)),
        Cell::Map(fields) => fields.iter_mut().for_each(|(key, field)| rename(&feature[key.as_str()], field)),
        Cell::Number(number) if feature["_type"] == "ClassLabel" && feature["names"].is_array() => {
            let name = number.parse::<usize>().ok().and_then(|index| feature["names"][index].as_str());
            *cell = name.map_or(Cell::Null, |name| Cell::Text(name.to_owned()));
        }
        _ => {}
    }
}
