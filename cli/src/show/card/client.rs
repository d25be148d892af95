//! The card's example of a request to a server.

use super::facts::Facts;
use super::fields::{PROMPT, SCHEMA};
use super::pages::{render_call, render_reader};
use super::text::quote;
use super::usage::render_question;
use quorum_core::RunConfig;
use quorum_store::record::escape::fenced;

pub(super) fn write_section(out: &mut String, config: &RunConfig, facts: &Facts) {
    let is_gguf = facts.served.is_some();
    let servers = if is_gguf {
        "llama.cpp; for Ollama, use the port 11434 and the model's name there"
    } else if facts.adapter {
        "a vLLM that serves the export without `--adapter`"
    } else {
        "vLLM"
    };
    let example = fenced("python", &render_example(config, facts));
    if !config.data.schema.is_empty() {
        *out += &format!(
            "## Fields\n\nThe model replies to the prompt in `{PROMPT}` with one JSON object, which `{SCHEMA}` \
             describes. This asks {servers}:\n\n{example}\n`response_format` is optional. It holds the reply to the \
             schema, and the results below were measured without it.\n\n"
        );
    } else if is_gguf && facts.images {
        *out += &format!("This asks {servers}:\n\n{example}\n");
    }
}

fn render_example(config: &RunConfig, facts: &Facts) -> String {
    let mut prompt = quote(&render_question(config));
    let mut response_format = String::new();
    let mut result = "reply.choices[0].message.content".to_owned();
    if !config.data.schema.is_empty() {
        prompt = format!(r#"open("{PROMPT}", encoding="utf-8").read()"#);
        response_format = format!(
            r#",
    response_format={{"type": "json_schema", "json_schema": {{
        "name": "fields", "schema": json.load(open("{SCHEMA}", encoding="utf-8"))}}}}"#
        );
        result = format!("json.loads({result})");
    }

    let port = if facts.served.is_some() { 8080 } else { 8000 };
    let reader = render_reader(&config.data, facts.has_documents);
    let pages = render_call(&config.data, facts.has_documents, r#""IMAGE.jpg""#);
    let tokens = config.eval_tokens();
    format!(
        r#"import base64, io, json
from openai import OpenAI
{reader}
{pages}prompt = {prompt}
images = []
for page in pages:
    png = io.BytesIO()
    page.save(png, "PNG")
    url = "data:image/png;base64," + base64.b64encode(png.getvalue()).decode()
    images.append({{"type": "image_url", "image_url": {{"url": url}}}})
client = OpenAI(base_url="http://127.0.0.1:{port}/v1", api_key="none")
reply = client.chat.completions.create(
    model=client.models.list().data[0].id, temperature=0, max_tokens={tokens},
    messages=[{{"role": "user", "content": [*images, {{"type": "text", "text": prompt}}]}}]{response_format})
print({result})"#
    )
}
