//! Where a checkpoint keeps its chat template.

use crate::error::ModelError;
use crate::json::parse_object;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Bytes a template may have; the largest published ones have about 10 kB.
const MAX_SOURCE: usize = 1 << 20;
/// The file that is a template.
const RAW: &str = "chat_template.jinja";

/// The chat template, from the first file that has one. Vision-language models (`vision`) have it with their processor,
/// as in transformers: processor_config.json, chat_template.json, chat_template.jinja, tokenizer_config.json; text
/// models with their tokenizer: chat_template.jinja, tokenizer_config.json, chat_template.json.
///
/// # Errors
/// A file is damaged (the error names it), or no file has a template.
pub(crate) fn template_source(files: &BTreeMap<String, Vec<u8>>, vision: bool) -> Result<String, ModelError> {
    let source = find(files, vision)?;
    if source.len() > MAX_SOURCE {
        return Err(ModelError::Template(format!(
            "it has {} bytes, more than any real one; copy it again",
            source.len()
        )));
    }
    Ok(super::frame::remove_frame(&source))
}

fn find(files: &BTreeMap<String, Vec<u8>>, vision: bool) -> Result<String, ModelError> {
    let order: &[&str] = match vision {
        true => &["processor_config.json", "chat_template.json", RAW, "tokenizer_config.json"],
        false => &[RAW, "tokenizer_config.json", "chat_template.json"],
    };
    for &file in order {
        let Some(bytes) = files.get(file) else { continue };
        if file == RAW {
            return String::from_utf8(bytes.clone())
                .map_err(|_| ModelError::Template(format!("{RAW} is not UTF-8; copy it again")));
        }
        let map: Map<String, Value> = parse_object(file, bytes)?;
        match map.get("chat_template") {
            None | Some(Value::Null) => {}
            Some(Value::String(source)) => return Ok(source.clone()),
            Some(Value::Array(named)) => return default_of(file, named),
            Some(_) => return Err(ModelError::key(file, "chat_template", "must be a string")),
        }
    }
    Err(ModelError::MissingFile {
        place: "checkpoint".to_owned(),
        file: "chat_template.json".to_owned(),
        remedy: "copy it, or a tokenizer_config.json with a chat_template, from the checkpoint's source".to_owned(),
    })
}

/// Of several named templates that called "default", as the reference takes it.
fn default_of(file: &str, named: &[Value]) -> Result<String, ModelError> {
    let name = |t: &Value| t.get("name").and_then(Value::as_str).map(str::to_owned);
    let default = named.iter().find(|t| name(t).as_deref() == Some("default"));
    default.and_then(|t| t.get("template")).and_then(Value::as_str).map(str::to_owned).ok_or_else(|| {
        let names: Vec<String> = named.iter().filter_map(name).collect();
        let problem = format!(
            "has no template named \"default\" (but {}); write the one to use into chat_template.jinja",
            names.join(", ")
        );
        ModelError::key(file, "chat_template", problem)
    })
}
