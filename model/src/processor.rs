//! Text and images → model input: chat template, tokenizer, image patches, image-token expansion and positions
//! together.
//!
//! Quorum never samples the *control tokens* that would break a conversation: the delimiters of turns and images,
//! padding and the like. If a question or a label spells one, such as `<|im_end|>`, it stays plain text, unlike in
//! transformers. The exceptions are `<image>` in a question, and a stop token at the end of a response in your data.
//! Other special tokens, such as tags, boxes and thoughts, are sampled and kept in the response. A run warns you if its
//! first responses would often have had a control token. On a GPU or a server, it looks only at the beginning of the
//! responses to one question.
//!
//! The result differs from that of transformers in these ways.
//!
//! - Resizing matches the PIL processors: Pillow 12 for Qwen and Pillow 13 for SmolVLM and InternVL3. The two versions
//!   round differently on tall images, and torchvision and JPEG decoders differ by a few grey levels.
//! - Templates cannot call `strftime_now`, because a prompt must not depend on the date.
//! - The padding token's embedding receives a gradient if it appears in the text.

mod bounds;
mod chats;
mod contrastive;
mod image_tokens;
mod length;
mod options;
mod own;
mod remembered;
mod responses;
mod turns;

pub use turns::Turns;

pub use length::PromptLength;
pub use options::TemplateOptions;

use crate::config::ModelConfig;
use crate::error::ModelError;
use crate::json::parse_object;
use crate::pixels::{EncodedImage, ImageProcessor};
use crate::positions::{Positions, rope_positions};
use crate::spec::{ImageLayout, PositionKind};
use crate::template::{ChatTemplate, template_source};
use crate::tokens::TextTokenizer;
use contrastive::Captions;
use image::RgbImage;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Where an image goes in a prompt's text.
pub(crate) const IMAGE_MARK: &str = "<image>";

/// One prompt as the model takes it.
#[derive(Debug, Clone, PartialEq)]
pub struct EncodedPrompt {
    /// Token ids, image pads expanded.
    pub ids: Vec<u32>,
    /// Rotary positions per axis (temporal, height, width), each as long as `ids`.
    pub positions: [Vec<i32>; 3],
    /// Position, on all axes, of the first generated token.
    pub next_position: i32,
    /// Images, or their tiles, in order of their pads.
    pub images: Vec<EncodedImage>,
}

/// Everything that turns text and images into model input and ids back into text.
#[derive(Debug, Clone)]
pub struct Processor {
    tokenizer: TextTokenizer,
    template: ChatTemplate,
    options: TemplateOptions,
    images: Option<ImageProcessor>,
    /// Where images are left to the checkpoint's own processor: the most tokens that it makes of one.
    own_tokens: Option<usize>,
    image_token: Option<u32>,
    video_token: Option<u32>,
    layout: ImageLayout,
    /// A message of text alone is a list of parts, too.
    content_as_parts: bool,
    /// The template ends even a finished chat with the beginning of a response.
    always_opens_response: bool,
    positions: PositionKind,
    max_positions: usize,
    /// Of a contrastive model.
    captions: Option<Captions>,
    /// The tokens that a pruned model still has, ascending.
    retained_tokens: Option<std::sync::Arc<[u32]>>,
    remembered_captions: Option<std::sync::Arc<remembered::RememberedCaptions>>,
}

impl Processor {
    /// From a checkpoint's side files.
    ///
    /// # Errors
    /// Names the file that is missing or broken.
    pub(crate) fn from_files(files: &BTreeMap<String, Vec<u8>>, config: &ModelConfig) -> Result<Self, ModelError> {
        let tokenizer = TextTokenizer::from_files(files, config)?;
        let source =
            if config.family.is_contrastive() { String::new() } else { template_source(files, config.sees())? };
        let template = ChatTemplate::parse(&source)?;
        let images = match &config.vision {
            None => None,
            Some(vision) => {
                let (file, bytes) = image_settings(files)?;
                Some(ImageProcessor::from_json(file, bytes, vision)?)
            }
        };
        let image_token = config.image_token_id;
        let video_token = config.video_token_id;
        let max_positions = config.text.max_positions;
        let options = TemplateOptions::default();
        let spec = config.spec();
        let causal = spec.layers.iter().all(|layer| layer.attention.causal);
        Ok(Self {
            captions: spec.contrast.map(|_| if causal { Captions::AsLongAsTheyAre } else { Captions::Padded }),
            retained_tokens: None,
            remembered_captions: None,
            tokenizer,
            template,
            options,
            images,
            own_tokens: config.family.has_own_processor().then(|| own::most_tokens(files)).transpose()?,
            image_token,
            video_token,
            layout: spec.vision.map_or(ImageLayout::Dynamic, |vision| vision.images),
            content_as_parts: config.vision.as_ref().is_some_and(|vision| vision.tower.design.content_as_parts),
            always_opens_response: false,
            positions: spec.positions,
            max_positions,
        })
    }

    /// The same processor with these choices for the chat template. The vocabulary is shared.
    pub fn with_template_options(&self, options: TemplateOptions) -> Self {
        Self { options, ..self.clone() }
    }

    /// One user turn. `text` holds `<image>` where each image goes; the generation prompt is added.
    ///
    /// # Errors
    /// The number of marks differs from the number of images, an image cannot be encoded, or the prompt is too long.
    pub fn encode_prompt(&self, text: &str, images: &[RgbImage]) -> Result<EncodedPrompt, ModelError> {
        self.encode_prompt_with_system(None, text, images)
    }

    /// As [`Self::encode_prompt`], after a system turn. `None` takes that of the template options, if any.
    ///
    /// # Errors
    /// As for [`Self::encode_prompt`].
    pub fn encode_prompt_with_system(
        &self,
        system: Option<&str>,
        text: &str,
        images: &[RgbImage],
    ) -> Result<EncodedPrompt, ModelError> {
        self.encode_turns(Turns { system, text, ..Turns::default() }, images)
    }

    /// As [`Self::encode_prompt_with_system`], for a prompt that may end inside the assistant's turn.
    ///
    /// # Errors
    /// As for [`Self::encode_prompt`].
    pub fn encode_turns(&self, turns: Turns, images: &[RgbImage]) -> Result<EncodedPrompt, ModelError> {
        self.encode_turns_after(None, turns, images)
    }

    /// As [`Self::encode_turns`]. An `earlier` prompt must have the same images, which are then not resized again.
    ///
    /// # Errors
    /// As for [`Self::encode_prompt`].
    pub fn encode_turns_after(
        &self,
        earlier: Option<&EncodedPrompt>,
        turns: Turns,
        images: &[RgbImage],
    ) -> Result<EncodedPrompt, ModelError> {
        if self.is_contrastive() {
            return self.image_alone(images);
        }
        self.add_images(earlier, self.tokenize_prompt(turns, images.len())?, images)
    }

    /// The text that [`Self::encode_prompt_with_system`] tokenizes, with one image token for each of the `images`.
    ///
    /// # Errors
    /// The number of marks differs from the number of images, or the template refuses the prompt.
    pub fn render_prompt(&self, system: Option<&str>, text: &str, images: usize) -> Result<String, ModelError> {
        self.render_turns(Turns { system, text, ..Turns::default() }, images)
    }

    /// The same for [`Self::encode_turns`]. A chat with responses is rendered to its end.
    ///
    /// # Errors
    /// As for [`Self::render_prompt`].
    pub fn render_turns(&self, turns: Turns, images: usize) -> Result<String, ModelError> {
        self.check_images(turns, images)?;
        match turns.response {
            Some(_) => self.render_finished(&self.list_messages(turns).into()),
            None => self.render(&self.list_prompt_messages(turns)),
        }
    }

    /// The template `source` with the configured system prompt and thinking mode as its defaults, in place of the
    /// system prompt of an earlier export.
    pub(crate) fn add_template_defaults(&self, source: &str) -> String {
        const SET_SYSTEM: &str = "{% if messages[0]['role'] != 'system' %}{% set messages = ([{\"";
        let is_replaced = |line: &str| self.options.system.is_some() && line.starts_with(SET_SYSTEM);
        let kept = source.split_inclusive('\n').filter(|line| !is_replaced(line)).map(str::to_owned);
        let system = self.options.system.as_deref().map(|text| {
            let turn = json!({"role": "system", "content": self.plain(text)});
            format!(
                "{{% if messages[0]['role'] != 'system' %}}{{% set messages = ([{turn}] + messages | list) | list \
                 %}}{{% endif %}}\n"
            )
        });
        let thinking = self.options.enable_thinking.map(|on| {
            format!("{{% if enable_thinking is not defined %}}{{% set enable_thinking = {on} %}}{{% endif %}}\n")
        });
        system.into_iter().chain(thinking).chain(kept).collect()
    }

    /// The content of a message without images.
    fn plain(&self, text: &str) -> Value {
        if self.content_as_parts { json!([{"type": "text", "text": text}]) } else { json!(text) }
    }

    /// Any conversation in the form chat templates take: a JSON list of `{role, content}`; the generation prompt is
    /// added.
    ///
    /// # Errors
    /// The template refuses it, the images do not match its image parts, an image cannot be encoded, or the prompt is
    /// too long.
    pub fn encode_messages(&self, messages: &Value, images: &[RgbImage]) -> Result<EncodedPrompt, ModelError> {
        self.add_images(None, self.conversation_ids(messages)?, images)
    }

    /// `ids` has one image token for each image.
    fn add_images(
        &self,
        earlier: Option<&EncodedPrompt>,
        ids: Vec<u32>,
        images: &[RgbImage],
    ) -> Result<EncodedPrompt, ModelError> {
        if let Some(tokens) = self.own_tokens {
            return self.unexpanded(ids, images, tokens);
        }
        let ids = self.expand(&ids, &self.crops(images.iter().map(RgbImage::dimensions))?)?;
        let images = match earlier {
            Some(earlier) => earlier.images.clone(),
            None => self.encode_images(images)?,
        };
        let grids: Vec<[usize; 3]> = images.iter().map(|i| i.grid).collect();
        if ids.is_empty() {
            return Err(ModelError::Prompt("it has no tokens; the chat template wrote nothing".to_owned()));
        }
        if ids.len() > self.max_positions {
            let remedy = match self.layout {
                ImageLayout::Dynamic => "lower max_pixels",
                ImageLayout::Tiled { .. } => "set data.tiles = false",
            };
            let problem = format!(
                "it has {} tokens but the model has {} positions; shorten it or {remedy}",
                ids.len(),
                self.max_positions
            );
            return Err(ModelError::Prompt(problem));
        }
        let merge = self.images.as_ref().map_or(1, |p| p.merge_size);
        let positions = match self.positions {
            PositionKind::Sequential => Positions::sequential(ids.len()),
            PositionKind::MRope => rope_positions(&ids, self.image_token, &grids, merge)?,
        };
        Ok(EncodedPrompt { ids, positions: positions.axes, next_position: positions.next, images })
    }

    fn encode_images(&self, images: &[RgbImage]) -> Result<Vec<EncodedImage>, ModelError> {
        let mut crops = Vec::new();
        for image in images {
            crops.extend(self.images.as_ref().ok_or_else(blind)?.encode_crops(image)?);
        }
        Ok(crops)
    }

    /// The text of a conversation before tokenizing, one image token an image.
    ///
    /// # Errors
    /// The template refuses it.
    pub fn render(&self, messages: &Value) -> Result<String, ModelError> {
        let render =
            |messages: &Value| self.template.render(messages, true, &self.options.variables(self.tokenizer.named()));
        match turns::split_prefill(messages) {
            Some((earlier, prefill)) => Ok(turns::append_prefill(&render(&earlier)?, prefill)),
            None => render(messages),
        }
    }

    /// Ids of a conversation, one image token an image. Control tokens spelled out in the messages stay ordinary text.
    fn conversation_ids(&self, messages: &Value) -> Result<Vec<u32>, ModelError> {
        self.tokenizer.encode_conversation(messages, |m| self.render(m))
    }

    /// Ids of plain text: no template, nothing added.
    ///
    /// # Errors
    /// The tokenizer cannot represent the text.
    pub fn encode_text(&self, text: &str) -> Result<Vec<u32>, ModelError> {
        self.tokenizer.encode(text)
    }

    /// The bytes of `text` that each token of [`Self::encode_text`] stands for.
    ///
    /// # Errors
    /// The tokenizer cannot represent the text.
    pub fn token_ranges(&self, text: &str) -> Result<Vec<std::ops::Range<usize>>, ModelError> {
        self.tokenizer.token_ranges(text)
    }

    /// Text of `ids`; invalid UTF-8 becomes U+FFFD.
    ///
    /// # Errors
    /// The tokenizer's decoder fails.
    pub fn decode(&self, ids: &[u32], skip_special: bool) -> Result<String, ModelError> {
        self.tokenizer.decode(ids, skip_special)
    }

    /// Ids that end a completion: generation_config.json's list, then the tokenizer's eos.
    pub fn stop_tokens(&self) -> &[u32] {
        self.tokenizer.stop()
    }

    /// Ids never sampled, ascending: image, video, vision marks, turn start, pad and bos unless they stop, and ids
    /// without a token.
    pub fn forbidden_tokens(&self) -> Vec<u32> {
        self.tokenizer.forbidden().to_vec()
    }

    /// The tokenizer alone.
    pub fn tokenizer(&self) -> &TextTokenizer {
        &self.tokenizer
    }

    /// The image processor of a vision-language model.
    pub fn image_processor(&self) -> Option<&ImageProcessor> {
        self.images.as_ref()
    }
}

/// The file with the image processor's settings, chosen as in transformers: processor_config.json where it has an
/// `image_processor`, else preprocessor_config.json; without that, a processor_config.json that has the settings at its
/// top.
pub(crate) fn image_settings(files: &BTreeMap<String, Vec<u8>>) -> Result<(&'static str, &[u8]), ModelError> {
    let [nested, flat] = ["processor_config.json", "preprocessor_config.json"].map(|f| (f, files.get(f)));
    if let (file, Some(bytes)) = nested {
        let map = parse_object(file, bytes)?;
        let own = ["image_processor_type", "patch_size", "image_mean", "size", "min_pixels"]
            .iter()
            .any(|k| map.contains_key(*k));
        if map.get("image_processor").is_some_and(Value::is_object) || (own && flat.1.is_none()) {
            return Ok((file, bytes));
        }
    }
    match flat {
        (file, Some(bytes)) => Ok((file, bytes)),
        (file, None) => Err(missing(file, "copy it from the checkpoint's source")),
    }
}

fn blind() -> ModelError {
    ModelError::Prompt("it has images but the model has no vision tower; use a vision-language checkpoint".to_owned())
}

fn missing(file: &str, remedy: &str) -> ModelError {
    ModelError::MissingFile { place: "checkpoint".to_owned(), file: file.to_owned(), remedy: remedy.to_owned() }
}
