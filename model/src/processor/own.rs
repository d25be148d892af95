//! Prompts whose images are left to the checkpoint's own processor. The server and the torch learner each expand them.

use super::{EncodedPrompt, Processor, image_settings};
use crate::error::ModelError;
use crate::json::{Object, parse_object};
use crate::pixels::EncodedImage;
use crate::positions::Positions;
use image::RgbImage;
use std::collections::BTreeMap;

/// Marks and line breaks around an image's tokens.
const FRAME: usize = 3;

/// The most tokens that an image adds to a prompt.
pub(super) fn most_tokens(files: &BTreeMap<String, Vec<u8>>) -> Result<usize, ModelError> {
    let (file, bytes) = image_settings(files)?;
    let map = parse_object(file, bytes)?;
    let root = Object::new(file, "", &map);
    let images = root.object("image_processor", "image_processor.")?.unwrap_or(root);
    if images.boolean("do_pan_and_scan")? == Some(true) {
        return Err(images.error("do_pan_and_scan", "is true, which is not supported; set it to false"));
    }
    let configured = images.size_opt("max_soft_tokens", 1 << 20)?.or(root.size_opt("image_seq_length", 1 << 20)?);
    Ok(configured.unwrap_or(280) + FRAME)
}

impl Processor {
    pub(super) fn unexpanded(
        &self,
        ids: Vec<u32>,
        images: &[RgbImage],
        tokens: usize,
    ) -> Result<EncodedPrompt, ModelError> {
        let length = ids.len() + images.len() * tokens;
        let most = self.max_positions;
        if ids.is_empty() || length > most {
            return Err(ModelError::Prompt(format!(
                "it has {length} tokens, and the model takes 1 to {most}; check its text and the chat template"
            )));
        }
        let Positions { axes, next } = Positions::sequential(ids.len());
        let images = images.iter().map(|image| EncodedImage::for_processor(image.clone(), tokens)).collect();
        Ok(EncodedPrompt { ids, positions: axes, next_position: next, images })
    }
}
