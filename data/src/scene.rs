//! A prompt's augmented images and question text for one step.
//! Workers and the learner share this code, so a sample is trained on the input it was drawn from.

use crate::augmentation::{self, AugmentationConfig};
use crate::decode::{DecodeError, Limits, decode};
use crate::prompt::paraphrase;
use image::RgbImage;
use quorum_core::config::RunConfig;
use quorum_core::seed::augmentation_seed;
use quorum_core::task::TaskKind;
use std::borrow::Cow;

/// A prompt's decoded images and its augmentation settings.
#[derive(Debug)]
pub struct Scene {
    images: Vec<RgbImage>,
    settings: AugmentationConfig,
    seed: u64,
    paraphrases: Vec<String>,
    /// The texts of augmentation 1, 2 and so on, if the augmentations rotate the question's options.
    rotated_texts: Vec<String>,
}

impl Scene {
    /// Decodes the images of the prompt in data row `row`, for `step` of a run with `seed`.
    ///
    /// # Errors
    /// An image that is none, or beyond the limits of `[data]`.
    pub fn new<'a>(
        images: impl IntoIterator<Item = &'a [u8]>,
        config: &RunConfig,
        kind: TaskKind,
        (seed, step, row): (u64, u64, u64),
    ) -> Result<Self, DecodeError> {
        let limits = Limits::from(&config.data);
        let images = images.into_iter().map(|bytes| decode(bytes, &limits)).collect::<Result<_, _>>()?;
        Ok(Self {
            images,
            settings: AugmentationConfig::from(&kind.augmentation(config, step)),
            seed: augmentation::seed_of(augmentation_seed(seed, if config.view.fixed { 0 } else { step }), row),
            paraphrases: config.data.paraphrases.clone(),
            rotated_texts: Vec::new(),
        })
    }

    /// Makes these texts the augmentations, unless there are none. The images then stay unchanged.
    #[must_use]
    pub fn with_rotated_texts(self, texts: &[String]) -> Self {
        Self { rotated_texts: texts.to_vec(), ..self }
    }

    /// Whether every augmentation has the same images.
    pub fn keeps_images(&self) -> bool {
        !self.rotated_texts.is_empty()
    }

    /// All images under one augmentation. Augmentation 0 leaves them unchanged.
    pub fn augmented(&self, augmentation: u32) -> Vec<RgbImage> {
        if self.keeps_images() {
            return self.images.clone();
        }
        self.images.iter().map(|image| augmentation::apply(image, augmentation, &self.settings, self.seed)).collect()
    }

    /// The prompt's text, rotated or paraphrased for one augmentation. Augmentation 0 leaves it unchanged.
    pub fn text<'a>(&self, text: &'a str, augmentation: u32) -> Cow<'a, str> {
        let rotated = (augmentation as usize).checked_sub(1).and_then(|index| self.rotated_texts.get(index));
        match rotated {
            Some(rotated) => Cow::Owned(rotated.clone()),
            None => paraphrase(text, augmentation, &self.paraphrases),
        }
    }
}
