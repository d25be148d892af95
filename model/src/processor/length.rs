//! How long a prompt will be, from its text and the sizes of its images alone: no pixel is touched.
//! For planning, and for finding prompts that a model cannot take before a run begins.

use super::Processor;
use crate::error::ModelError;

/// Length of one encoded prompt.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PromptLength {
    /// Token ids, image pads expanded.
    pub tokens: usize,
    /// Image pads among them.
    pub image_tokens: usize,
    /// Patches of all images, before merging: rows of the vision tower.
    pub patches: usize,
}

impl Processor {
    /// The length of what [`Processor::encode_prompt`] makes of `text` and images of these (width, height), also where
    /// that is too long for the model.
    ///
    /// # Errors
    /// Marks and images differ in number, an image has an impossible shape, or the text does not render as a prompt
    /// with these images.
    pub fn prompt_length(&self, text: &str, images: &[(u32, u32)]) -> Result<PromptLength, ModelError> {
        self.prompt_length_with_system(None, text, images)
    }

    /// The same for [`Processor::encode_prompt_with_system`].
    ///
    /// # Errors
    /// As for [`Self::prompt_length`].
    pub fn prompt_length_with_system(
        &self,
        system: Option<&str>,
        text: &str,
        images: &[(u32, u32)],
    ) -> Result<PromptLength, ModelError> {
        self.measure_turns(super::Turns { system, text, ..Default::default() }, images)
    }

    /// The same for [`Processor::encode_turns`].
    ///
    /// # Errors
    /// As for [`Self::prompt_length`].
    pub fn measure_turns(&self, turns: super::Turns, images: &[(u32, u32)]) -> Result<PromptLength, ModelError> {
        if self.is_contrastive() {
            return self.length_of_image_alone(images);
        }
        let ids = self.tokenize_prompt(turns, images.len())?;
        if let Some(image_tokens) = self.own_tokens.map(|tokens| tokens * images.len()) {
            return Ok(PromptLength { tokens: ids.len() + image_tokens, image_tokens, patches: 0 });
        }
        let crops = self.crops(images.iter().copied())?;
        let ids = self.expand(&ids, &crops)?;
        let image_tokens = ids.iter().filter(|&&id| Some(id) == self.image_token).count();
        let patches = crops.iter().map(|c| c.count() * c.grid.iter().product::<usize>()).sum();
        Ok(PromptLength { tokens: ids.len(), image_tokens, patches })
    }

    /// At least the tokens that [`Self::measure_turns`] counts, mostly without tokenising the text, which takes far
    /// longer than all else.
    ///
    /// # Errors
    /// As for [`Self::prompt_length`].
    pub fn bound_tokens(&self, turns: super::Turns, images: &[(u32, u32)]) -> Result<usize, ModelError> {
        let measure = || Ok(self.measure_turns(turns, images)?.tokens);
        if self.is_contrastive() {
            return measure();
        }
        let text = self.render_turns(turns, images.len())?;
        let Some(mut tokens) = self.tokenizer.bound_tokens(&text) else { return measure() };
        if let Some(own_tokens) = self.own_tokens {
            return Ok(tokens + own_tokens * images.len());
        }
        if self.image_token.map_or(0, |token| self.tokenizer.count_spellings(token, &text)) != images.len() {
            return measure();
        }
        for crops in self.crops(images.iter().copied())? {
            tokens += self.image_ids(&crops)?.len();
        }
        Ok(tokens)
    }

    /// Positions the model has: prompt and response together must not pass them.
    pub fn max_positions(&self) -> usize {
        self.max_positions
    }
}
