//! What an export has for a model that writes the fields of a schema: its prompt and schema, and how to serve it.

use quorum_core::RunConfig;
use quorum_data::schema::Schema;
use quorum_labels::evaluate::EvalMetrics;
use quorum_store::record::escape::{fenced, markdown};
use std::fmt::Write;

const PROMPT: &str = "prompt.txt";
const SCHEMA: &str = "schema.json";

/// The files beside the card; none without a schema.
pub(crate) fn schema_files(config: &RunConfig) -> Vec<(&'static str, String)> {
    let Some(schema) = Schema::from_section(&config.data) else { return Vec::new() };
    vec![(PROMPT, schema.prompt()), (SCHEMA, format!("{:#}\n", schema.to_strict_json()))]
}

/// How to ask a server. llama.cpp's and Ollama's templates add the run's suffix themselves.
pub(super) fn write_section(out: &mut String, config: &RunConfig, is_gguf: bool) {
    if config.data.schema.is_empty() {
        return;
    }

    let address = if is_gguf { "http://127.0.0.1:8080/v1" } else { "http://127.0.0.1:8000/v1" };
    let servers = if is_gguf { "llama.cpp; for Ollama, use the port 11434 and the model's name there" } else { "vLLM" };
    let suffix = quorum_data::prompt("", &config.data.suffix);
    let add_suffix =
        if is_gguf || suffix.is_empty() { String::new() } else { format!(" + {}", super::text::quote(&suffix)) };
    let tokens = config.eval_tokens();

    let example = format!(
        r#"import base64, json
from openai import OpenAI

image = base64.b64encode(open("IMAGE.jpg", "rb").read()).decode()
prompt = open("{PROMPT}", encoding="utf-8").read(){add_suffix}
schema = json.load(open("{SCHEMA}", encoding="utf-8"))
client = OpenAI(base_url="{address}", api_key="none")
reply = client.chat.completions.create(
    model=client.models.list().data[0].id, temperature=0, max_tokens={tokens},
    messages=[{{"role": "user", "content": [
        {{"type": "image_url", "image_url": {{"url": "data:image/jpeg;base64," + image}}}},
        {{"type": "text", "text": prompt}}]}}],
    response_format={{"type": "json_schema", "json_schema": {{"name": "fields", "schema": schema}}}})
print(json.loads(reply.choices[0].message.content))"#
    );
    let _ = writeln!(
        out,
        "## Fields\n\nThe model replies to the prompt in `{PROMPT}` with one JSON object, which `{SCHEMA}` describes. \
         This asks {servers}:\n\n{}\n`response_format` is optional. It holds the reply to the schema, and the results \
         below were measured without it.\n",
        fenced("python", &example)
    );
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
