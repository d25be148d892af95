//! The inputs of a contrastive model: a question's image alone, and captions.

use super::{EncodedPrompt, Processor, PromptLength, blind};
use crate::error::ModelError;
use crate::pixels::ImageProcessor;
use image::RgbImage;
use quorum_core::text::count;
use std::sync::Arc;

/// An image is enlarged until its shorter side fits, so a thinner one would take too much memory.
const THINNEST: u32 = 200;

/// How a model takes captions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Captions {
    AsLongAsTheyAre,
    /// Filled up to all positions with the padding token.
    Padded,
}

impl Processor {
    /// Whether the model compares images with captions, and generates nothing.
    pub fn is_contrastive(&self) -> bool {
        self.captions.is_some()
    }

    /// The tokens of a caption for a contrastive model. It is put in lower case, as these models were trained.
    ///
    /// # Errors
    /// It is too long, or the tokenizer lacks the padding token that the model needs.
    pub fn encode_caption(&self, text: &str) -> Result<Vec<u32>, ModelError> {
        let ids = match &self.remembered_captions {
            Some(remembered) => remembered.tokenize(text)?,
            None => self.tokenize_caption(text)?,
        };
        let Some(retained) = &self.retained_tokens else { return Ok(ids) };
        let index_of = |id| retained.binary_search(id).ok().map(|at| at as u32);
        let problem = || ModelError::Prompt(format!("the caption `{text}` has tokens that the pruned model lacks"));
        ids.iter().map(index_of).collect::<Option<_>>().ok_or_else(problem)
    }

    fn tokenize_caption(&self, text: &str) -> Result<Vec<u32>, ModelError> {
        let mut ids = self.tokenizer.encode_with(&text.to_lowercase(), true)?;
        let most = self.max_positions;
        if ids.is_empty() || ids.len() > most {
            let problem = format!("the caption `{text}` has {} tokens, and the model takes 1 to {most}", ids.len());
            return Err(ModelError::Prompt(problem));
        }
        if self.captions == Some(Captions::Padded) {
            let pad = self.tokenizer.named().get("pad_token").and_then(|token| self.tokenizer.id(token.as_str()?));
            let problem = "is missing or not in the vocabulary; take the file from the checkpoint's source";
            ids.resize(most, pad.ok_or_else(|| ModelError::key("tokenizer_config.json", "pad_token", problem))?);
        }
        Ok(ids)
    }

    /// The tokens that a pruned model still has, ascending. A whole model gives none.
    pub fn retained_tokens(&self) -> &[u32] {
        self.retained_tokens.as_deref().unwrap_or_default()
    }

    pub(crate) fn pruned_to(self, tokens: Arc<[u32]>) -> Self {
        Self { retained_tokens: Some(tokens), ..self }
    }

    /// What encodes the image, if images of these (width, height) are one that can be encoded.
    fn one_image(&self, sizes: &[(u32, u32)]) -> Result<&ImageProcessor, ModelError> {
        let problem = match *sizes {
            [(w, h)] if w.max(h) <= w.min(h).saturating_mul(THINNEST) => return self.images.as_ref().ok_or_else(blind),
            [(w, h)] => format!("its image of {w}×{h} pixels is over {THINNEST} times as long as it is wide"),
            _ => {
                let remedy = if sizes.is_empty() { "" } else { "; for documents, give --pages 1 or --split-pages" };
                format!("it has {}, and a contrastive model takes one{remedy}", count(sizes.len() as u64, "image"))
            }
        };
        Err(ModelError::Prompt(problem))
    }

    pub(super) fn image_alone(&self, images: &[RgbImage]) -> Result<EncodedPrompt, ModelError> {
        let processor = self.one_image(&Vec::from_iter(images.iter().map(RgbImage::dimensions)))?;
        let images = images.iter().map(|image| processor.encode(image)).collect::<Result<_, _>>()?;
        Ok(EncodedPrompt { ids: Vec::new(), positions: Default::default(), next_position: 0, images })
    }

    pub(super) fn length_of_image_alone(&self, sizes: &[(u32, u32)]) -> Result<PromptLength, ModelError> {
        let patches = self.one_image(sizes)?.crops(1, 1)?.grid.iter().product();
        Ok(PromptLength { patches, ..PromptLength::default() })
    }
}
