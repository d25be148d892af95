//! What an export has for a model that writes the fields of a schema: its prompt and schema, and its results.

use quorum_core::RunConfig;
use quorum_data::schema::Schema;
use quorum_store::record::escape::markdown;
use quorum_votes::evaluate::EvalMetrics;

pub(super) const PROMPT: &str = "prompt.txt";
pub(super) const SCHEMA: &str = "schema.json";

/// The files beside the card; none without a schema.
pub(crate) fn schema_files(config: &RunConfig) -> Vec<(&'static str, String)> {
    let Some(schema) = Schema::from_section(&config.data) else { return Vec::new() };
    vec![(PROMPT, schema.prompt()), (SCHEMA, format!("{:#}\n", schema.to_strict_json()))]
}

/// The rows of the table of results that only a schema has.
pub(crate) fn rows_by_field(before: &EvalMetrics, after: &EvalMetrics) -> Vec<FieldRow> {
    let mut rows = Vec::new();
    for (before, after) in before.fields.iter().zip(&after.fields) {
        rows.push(FieldRow { name: format!("greedy, {}", after.name), before: before.greedy, after: after.greedy });
    }
    if let Some(before) = before.valid
        && let Some(after) = after.valid
    {
        rows.push(FieldRow { name: "valid JSON".to_owned(), before, after });
    }
    rows
}

/// A share before and after training.
pub(crate) struct FieldRow {
    pub name: String,
    before: f64,
    after: f64,
}

impl FieldRow {
    /// Before, after and the change, in points.
    pub fn cells(&self) -> [String; 3] {
        let before = 100.0 * self.before;
        let after = 100.0 * self.after;
        [format!("{before:.1}"), format!("{after:.1}"), format!("{:+.1}", after - before)]
    }

    pub(super) fn to_markdown(&self) -> String {
        format!("| {} | {} |", markdown(&self.name), self.cells().join(" | "))
    }
}
