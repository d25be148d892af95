//! A prompt's augmented images and question text for one step. Workers and the learner share this code, so a sample is trained on the input it was drawn from.

use crate::decode::{DecodeError, Limits, decode};
use crate::prompt::paraphrase;
use crate::view::{self, ViewConfig};
use image::RgbImage;
use quorum_core::config::RunConfig;
use quorum_core::purpose::Purpose;
use quorum_core::seed::views_of_step;
use std::borrow::Cow;

/// A prompt's decoded images and its augmentation settings.
#[derive(Debug)]
pub struct Scene {
    images: Vec<RgbImage>,
    settings: ViewConfig,
    seed: u64,
    paraphrases: Vec<String>,
}

impl Scene {
    /// Decodes the images of the prompt in data row `row`, for `step` of a run with `seed`.
    ///
    /// # Errors
    /// An image that is none, or beyond the limits of `[data]`.
    pub fn new<'a>(
        images: impl IntoIterator<Item = &'a [u8]>,
        config: &RunConfig,
        kind: Purpose,
        (seed, step, row): (u64, u64, u64),
    ) -> Result<Self, DecodeError> {
        let limits = Limits::from(&config.data);
        let images = images.into_iter().map(|bytes| decode(bytes, &limits)).collect::<Result<_, _>>()?;
        Ok(Self {
            images,
            settings: ViewConfig::from(&kind.views(config, step)),
            seed: view::seed_of(views_of_step(seed, step), row),
            paraphrases: config.data.paraphrases.clone(),
        })
    }

    /// All images under one augmentation. Augmentation 0 leaves them unchanged.
    pub fn view(&self, augmentation: u32) -> Vec<RgbImage> {
        self.images.iter().map(|image| view::apply(image, augmentation, &self.settings, self.seed)).collect()
    }

    /// The prompt's text, paraphrased for one augmentation. Augmentation 0 leaves it unchanged.
    pub fn text<'a>(&self, text: &'a str, augmentation: u32) -> Cow<'a, str> {
        paraphrase(text, augmentation, &self.paraphrases)
    }
}
