//! A run's settings written into the side files, so that any program that loads them prompts and decodes as the run
//! did.

use super::Checkpoint;
use crate::error::ModelError;
use crate::json::{parse_object, to_text};
use crate::pixels::ImageProcessor;
use crate::processor::image_settings;
use crate::template::PromptFrame;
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
        if !self.processor.add_template_defaults("").is_empty() {
            edit_templates(&mut files, &|source| self.processor.add_template_defaults(source))?;
        }
        Ok(files)
    }

    /// The same checkpoint with chat templates that put `frame` around each question.
    ///
    /// # Errors
    /// A file that has to change is not a JSON object.
    pub fn with_prompt_frame(mut self, frame: &PromptFrame) -> Result<Self, ModelError> {
        edit_templates(&mut self.side_files, &|source| frame.add_to(source))?;
        Ok(self)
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

/// Changes the chat template in every file that has one.
fn edit_templates(files: &mut Files, change: &dyn Fn(&str) -> String) -> Result<(), ModelError> {
    if let Some(source) = files.get_mut("chat_template.jinja") {
        *source = change(&String::from_utf8_lossy(source)).into_bytes();
    }
    for name in [PROCESSOR, "chat_template.json", "tokenizer_config.json"] {
        edit(files, name, |map| edit_template(map.get_mut("chat_template"), change))?;
    }
    Ok(())
}

/// Changes a template, or each of a list of named ones.
fn edit_template(template: Option<&mut Value>, change: &dyn Fn(&str) -> String) {
    match template {
        Some(Value::String(source)) => *source = change(source),
        Some(Value::Array(named)) => named.iter_mut().for_each(|one| edit_template(one.get_mut("template"), change)),
        _ => {}
    }
}
