//! Sizes of images by the run's choice instead of the checkpoint's.

use super::Processor;
use crate::error::ModelError;
use quorum_core::config::DataSection;

impl Processor {
    /// The same processor with its bounds replaced by `data.min_pixels` and `data.max_pixels`, where they are not 0,
    /// and without tiles or with fewer, as `data.tiles` and `data.max_tiles` say. A text model has neither.
    ///
    /// # Errors
    /// The lower bound is above the upper one, of which one may be the checkpoint's; or bounds are set for a model that
    /// sees tiles.
    pub fn with_bounds(mut self, section: &DataSection) -> Result<Self, ModelError> {
        if self.own_tokens.is_some() && (section.min_pixels > 0 || section.max_pixels > 0) {
            let problem = "data.min_pixels and data.max_pixels do not apply to this model, whose own processor sizes \
                           its images; set both to 0";
            return Err(ModelError::Image(problem.to_owned()));
        }
        let Some(images) = &mut self.images else { return Ok(self) };
        if let Some(tiling) = &mut images.tiling {
            if section.min_pixels > 0 || section.max_pixels > 0 {
                return Err(ModelError::Image(format!(
                    "data.min_pixels and data.max_pixels do not apply to this model, which sees tiles of {0}×{0} \
                     pixels; set both to 0, and data.tiles = false for fewer image tokens",
                    tiling.seen
                )));
            }
            tiling.split &= section.tiles;
            if section.max_tiles > 0 {
                tiling.limit(section.max_tiles as usize);
            }
        }
        let chosen = |n: u64, own: usize| if n == 0 { own } else { usize::try_from(n).unwrap_or(usize::MAX) };
        let low = chosen(section.min_pixels, images.min_pixels);
        let high = chosen(section.max_pixels, images.max_pixels);
        if low > high {
            let owner = |n: u64| if n == 0 { "the checkpoint's" } else { "data's" };
            return Err(ModelError::Image(format!(
                "bounds do not fit: data.min_pixels is {low} ({}), above data.max_pixels {high} ({}); set both",
                owner(section.min_pixels),
                owner(section.max_pixels)
            )));
        }
        images.min_pixels = low;
        images.max_pixels = high;
        Ok(self)
    }
}
