//! The tokens that stand for an image: the chat template writes one, and the model's image layout determines its
//! expansion.

use super::{EncodedPrompt, Processor, blind};
use crate::error::ModelError;
use crate::pixels::Crops;
use crate::spec::ImageLayout;
use quorum_core::text::count;

impl Processor {
    /// What the tower gets of images of these (width, height).
    pub(super) fn crops(&self, sizes: impl Iterator<Item = (u32, u32)>) -> Result<Vec<Crops>, ModelError> {
        sizes.map(|(w, h)| self.images.as_ref().ok_or_else(blind)?.crops(h as usize, w as usize)).collect()
    }

    /// Replaces each image token with all tokens of its image.
    pub(super) fn expand(&self, ids: &[u32], images: &[Crops]) -> Result<Vec<u32>, ModelError> {
        if self.video_token.is_some_and(|v| ids.contains(&v)) {
            return Err(ModelError::Prompt("it holds a video, which is not supported; use still images".to_owned()));
        }
        let texts: Vec<&[u32]> = ids.split(|&id| Some(id) == self.image_token).collect();
        if texts.len() != images.len() + 1 {
            return Err(ModelError::Prompt(format!(
                "it has {} but {}; the chat template must write one for each image",
                count(texts.len() as u64 - 1, "image token"),
                count(images.len() as u64, "image")
            )));
        }
        let mut out = texts[0].to_vec();
        for (crops, text) in images.iter().zip(&texts[1..]) {
            out.extend(self.image_ids(crops)?);
            out.extend(*text);
        }
        Ok(out)
    }

    pub(super) fn image_ids(&self, crops: &Crops) -> Result<Vec<u32>, ModelError> {
        let pads = self.images.as_ref().ok_or_else(blind)?.tokens(crops.grid);
        let frame = match self.layout {
            ImageLayout::Dynamic => Vec::from_iter(self.image_token),
            ImageLayout::Tiled { markup, .. } => self.tokenizer.encode(&markup(crops.tiles))?,
        };
        let repeated = |id| std::iter::repeat_n(id, if Some(id) == self.image_token { pads } else { 1 });
        Ok(frame.into_iter().flat_map(repeated).collect())
    }

    /// The ids of a prompt as the chat template wrote them, one token an image: for servers, which expand them
    /// themselves.
    pub fn unexpanded_ids(&self, prompt: &EncodedPrompt) -> Vec<u32> {
        let mut out = Vec::new();
        let mut rest = &prompt.ids[..];
        for image in &prompt.images {
            // With or without tiles, an image starts with the first id of its untiled form and ends with that form's
            // remaining ids.
            let whole = self.image_ids(&Crops { grid: image.grid, tiles: [0, 0] }).unwrap_or_default();
            let Some(start) = rest.iter().position(|id| Some(id) == whole.first()) else { break };
            let end = &whole[usize::from(matches!(self.layout, ImageLayout::Tiled { .. }))..];
            let Some(last) = rest.windows(end.len()).position(|ids| ids == end) else { break };
            out.extend(rest[..start].iter().chain(&self.image_token));
            rest = &rest[last + end.len()..];
        }
        [&out, rest].concat()
    }
}
