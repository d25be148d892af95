//! What an endpoint is asked about a row, and the keys under which its reply is stored.

use super::images::SentImage;
use super::object;
use quorum_chat::ChatRequest;
use quorum_core::RunConfig;
use quorum_core::spelling::names::natural;
use quorum_data::schema::Schema;
use quorum_data::{IMAGE_PLACEHOLDER, Limits, Record};
use quorum_store::upgrade::list_limited_requests;
use quorum_votes::ballot::Ballot;
use quorum_votes::inputs::RunInputs;
use serde_json::{Map, Value, json};
use std::collections::HashSet;

/// Minimum output token limit, because a reasoning model's thinking counts as output.
const MIN_TOKENS: u32 = 2048;
/// Follows the question if the whole response counts as the answer. Changing it changes the keys of stored replies.
const ANSWER_ALONE: &str = "\nReply with the answer alone, without a sentence or an explanation.";
const OLLAMA_CONTEXT: usize = 4096;
const OLLAMA_IMAGE_TOKENS: usize = 768;
const BYTES_PER_TOKEN: usize = 3;

/// The output token limit, unless `teacher.extra_body` sets one.
pub(super) fn default_token_limit(config: &RunConfig) -> u64 {
    let with_lists = Schema::from_section(&config.data).filter(Schema::has_lists);
    let for_lists = with_lists.map_or(0, |schema| schema.max_object_tokens() as u64);
    for_lists.max(config.rollout.max_new_tokens.max(MIN_TOKENS).into())
}

/// The question about one row of the input. With a schema, it asks for all fields.
pub(super) struct Prompt<'a> {
    pub inputs: &'a RunInputs,
    pub record: &'a Record,
}

impl Prompt<'_> {
    /// Whether the reply should be the answer alone, as opposed to reasoning that ends in one.
    pub fn is_short(&self) -> bool {
        self.inputs.config.vote.extract.whole
    }

    /// The request, with the images read and encoded.
    pub fn build_request(&self) -> anyhow::Result<ChatRequest> {
        let limits = Limits::from(&self.inputs.config.data);
        let images = self.count_sent_images();
        let mut image_urls = Vec::new();
        for image in self.plan_images(self.inputs.config.data.max_pixels) {
            image_urls.push(image.encode(&limits, images)?);
        }
        let messages = self.build_messages(&self.instruction(), image_urls);
        Ok(ChatRequest { messages, schema: self.build_reply_schema() })
    }

    /// The key of the reply. It leaves out the token limit, which has not shaped a reply that finished, and the fields
    /// that are adapted to the server.
    pub fn key(&self, extra_fields: &Map<String, Value>) -> String {
        self.make_key(extra_fields, self.name_images(self.inputs.config.data.max_pixels))
    }

    /// The keys of replies to the same images without `data.max_pixels`, and to them uncut, which will do as well.
    pub fn list_full_size_keys(&self, extra_fields: &Map<String, Value>) -> [String; 2] {
        [self.name_images(0), self.name_whole_images()].map(|images| self.make_key(extra_fields, images))
    }

    fn make_key(&self, extra_fields: &Map<String, Value>, image_names: Vec<Vec<String>>) -> String {
        let mut fields = Value::from(extra_fields.clone());
        fields.sort_all_objects();
        let messages = self.build_messages(&self.instruction(), image_names);
        hash(&json!({"messages": messages, "fields": fields}))
    }

    /// The keys of a reply to the question alone, with a token limit in the request.
    pub fn list_limited_keys(&self) -> impl Iterator<Item = String> {
        let messages = self.build_messages("", self.name_whole_images());
        list_limited_requests(messages, default_token_limit(&self.inputs.config)).map(|request| hash(&request))
    }

    /// The ballot that a reply gives.
    pub fn read_reply(&self, reply: &str) -> Ballot {
        match self.inputs.train().schema() {
            Some(schema) => object::read_reply(self.inputs, schema, self.record, reply),
            None => Ballot::from_reply(self.inputs, self.record, reply),
        }
    }

    fn instruction(&self) -> String {
        match self.inputs.train().schema() {
            Some(schema) => schema.describe_fields(),
            None if self.is_short() => ANSWER_ALONE.to_owned(),
            None => String::new(),
        }
    }

    /// Whether it may not fit into Ollama's smallest context, by Ollama's own count. Ollama then drops the first images
    /// without an error.
    pub fn may_overflow_ollama(&self) -> bool {
        let images = self.count_sent_images();
        let text = self.build_user_text(&self.instruction());
        images > 0 && images * OLLAMA_IMAGE_TOKENS + text.len() / BYTES_PER_TOKEN > OLLAMA_CONTEXT
    }

    fn count_sent_images(&self) -> usize {
        self.plan_images(0).map(|image| image.strips as usize).sum()
    }

    fn plan_images(&self, max_pixels: u64) -> impl Iterator<Item = SentImage<'_>> {
        self.record.images.iter().map(move |image| SentImage::new(image, &self.inputs.config.data, max_pixels))
    }

    fn name_images(&self, max_pixels: u64) -> Vec<Vec<String>> {
        self.plan_images(max_pixels).map(|image| vec![image.name()]).collect()
    }

    fn name_whole_images(&self) -> Vec<Vec<String>> {
        self.record.images.iter().map(|image| vec![image.hash()]).collect()
    }

    /// The names of each answer of `data.choices`. There are none for a row with options, which are in its question.
    fn listed_names(&self) -> Vec<Vec<String>> {
        if !self.inputs.uses_list(self.record) {
            return Vec::new();
        }
        let data = &self.inputs.config.data;
        data.choices.iter().map(|names| names.iter().map(|name| natural(name)).collect()).collect()
    }

    /// Holds the reply to the listed names. They are in the text as well, because some servers ignore a schema and
    /// others enforce it without showing it to the model.
    fn build_reply_schema(&self) -> Option<Value> {
        if let Some(schema) = self.inputs.train().schema() {
            return Some(schema.to_strict_json());
        }
        let mut names = self.listed_names().concat();
        if !self.is_short() || names.is_empty() {
            return None;
        }

        let mut seen = HashSet::new();
        names.retain(|name| seen.insert(name.clone()));
        let properties = json!({"answer": {"type": "string", "enum": names}});
        Some(json!({"type": "object", "properties": properties, "required": ["answer"], "additionalProperties": false}))
    }

    fn build_messages(&self, instruction: &str, image_urls: Vec<Vec<String>>) -> Value {
        let mut messages = Vec::new();
        let system = self.record.system.as_ref().unwrap_or(&self.inputs.config.template.system);
        if !system.is_empty() {
            messages.push(json!({"role": "system", "content": system}));
        }
        let parts = interleave_images(&self.build_user_text(instruction), image_urls);
        messages.push(json!({"role": "user", "content": parts}));
        messages.into()
    }

    /// The question, followed by the instruction and any listed names.
    fn build_user_text(&self, instruction: &str) -> String {
        let mut question = self.record.question.as_str();
        if self.inputs.schema().is_some() {
            // A schema's question ends with the instruction already.
            question = question.strip_suffix(instruction).unwrap_or(question);
        }
        let mut text = quorum_data::prompt(question, &self.inputs.config.data.suffix) + instruction;

        let lines: Vec<_> = self.listed_names().iter().map(|names| names.join(" / ")).collect();
        if !lines.is_empty() {
            text += &format!("\nThe answer is one of these names:\n{}", lines.join("\n"));
        }
        text
    }
}

/// Splits a text into the parts of a message, with an image or its strips in place of each placeholder.
fn interleave_images(text: &str, image_urls: Vec<Vec<String>>) -> Vec<Value> {
    let mut parts = Vec::new();
    let mut image_urls = image_urls.into_iter();
    for piece in text.split(IMAGE_PLACEHOLDER) {
        if !piece.trim().is_empty() {
            parts.push(json!({"type": "text", "text": quorum_core::text::restore_mentions(piece)}));
        }
        for url in image_urls.next().unwrap_or_default() {
            parts.push(json!({"type": "image_url", "image_url": {"url": url}}));
        }
    }
    parts
}

fn hash(value: &Value) -> String {
    blake3::hash(value.to_string().as_bytes()).to_hex().to_string()
}
