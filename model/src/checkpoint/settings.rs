//! A run's settings written into the side files, so that any program that loads them prompts and decodes as the run
//! did.

use super::Checkpoint;
use crate::error::ModelError;
use crate::json::{parse_object, to_text};
use crate::pixels::ImageProcessor;
use crate::processor::image_settings;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

type Files = BTreeMap<String, Vec<u8>>;

const GENERATION: &str = "generation_config.json";
const PROCESSOR: &str = "processor_config.json";

impl Checkpoint {
    /// The side files with the choices of [`Self::configured`]: pixel bounds, tiles, system prompt and thinking mode.
    ///
    /// # Errors
    /// A file that has to change is not a JSON object.
    pub fn configured_files(&self) -> Result<BTreeMap<String, Vec<u8>>, ModelError> {
        let mut files = self.side_files.clone();
        files.remove(super::LISTED);
        if let Some((images, vision)) = self.processor.image_processor().zip(self.config.vision.as_ref()) {
            let (file, bytes) = image_settings(&self.side_files)?;
            if *images != ImageProcessor::from_json(file, bytes, vision)? {
                // Older versions of transformers read the second file even where there is a first.
                for name in [file, "preprocessor_config.json"] {
                    edit(&mut files, name, |map| match map.get_mut("image_processor") {
                        Some(Value::Object(nested)) => set_sizes(nested, images),
                        _ => set_sizes(map, images),
                    })?;
                }
            }
        }
        let defaults = self.processor.template_defaults();
        if !defaults.is_empty() {
            if let Some(source) = files.get_mut("chat_template.jinja") {
                source.splice(..0, defaults.bytes());
            }
            for name in [PROCESSOR, "chat_template.json", "tokenizer_config.json"] {
                edit(&mut files, name, |map| prepend(map.get_mut("chat_template"), &defaults))?;
            }
        }
        Ok(files)
    }

    /// The same checkpoint with the generation settings of a greedy evaluation.
    /// Penalties and sampling settings are dropped: no run applies them.
    ///
    /// # Errors
    /// generation_config.json is not a JSON object.
    pub fn with_greedy_decoding(mut self, max_new_tokens: u32) -> Result<Self, ModelError> {
        self.side_files.entry(GENERATION.to_owned()).or_insert_with(|| b"{}".to_vec());
        edit(&mut self.side_files, GENERATION, |map| {
            map.retain(|key, _| ["bos_token_id", "pad_token_id"].contains(&key.as_str()));
            map.insert("eos_token_id".into(), self.processor.stop_tokens().into());
            map.insert("do_sample".into(), false.into());
            map.insert("max_new_tokens".into(), max_new_tokens.into());
            map.insert("suppress_tokens".into(), self.processor.forbidden_tokens().into());
        })?;
        Ok(self)
    }
}

/// Changes a JSON file, if it is there.
fn edit(files: &mut Files, name: &str, change: impl FnOnce(&mut Map<String, Value>)) -> Result<(), ModelError> {
    if let Some(bytes) = files.get_mut(name) {
        let mut map = parse_object(name, bytes)?;
        change(&mut map);
        *bytes = to_text(&map).into_bytes();
    }
    Ok(())
}

fn set_sizes(map: &mut Map<String, Value>, images: &ImageProcessor) {
    if let Some(Value::Object(settings)) = images.untiled_settings() {
        map.extend(settings);
        return;
    }
    // Which spelling wins depends on the version of transformers.
    map.insert("min_pixels".into(), images.min_pixels.into());
    map.insert("max_pixels".into(), images.max_pixels.into());
    map.insert("size".into(), json!({"shortest_edge": images.min_pixels, "longest_edge": images.max_pixels}));
}

/// Puts `text` before a template, or before each of a list of named ones.
fn prepend(template: Option<&mut Value>, text: &str) {
    match template {
        Some(Value::String(source)) => source.insert_str(0, text),
        Some(Value::Array(named)) => named.iter_mut().for_each(|one| prepend(one.get_mut("template"), text)),
        _ => {}
    }
}
