//! The settings of `preprocessor_config.json`, and what they make of an image.

use super::tiled::Tiling;
use super::{EncodedImage, Patches, resize_bicubic, smart_resize};
use crate::config::VisionConfig;
use crate::error::ModelError;
use crate::families::{Family, contrastive};
use crate::json::{Object, parse_object};
use crate::spec::ImageLayout;
use image::RgbImage;
use std::sync::Arc;

/// Bounds on untrusted settings: small images are enlarged to `min_pixels`, so that one decides how much memory an
/// image takes.
const MAX_PIXELS: usize = 1 << 40;
const MAX_MIN_PIXELS: usize = 1 << 24;

/// The usual mean and deviation of each channel.
const CLIP: ([f32; 3], [f32; 3]) =
    ([0.481_454_66, 0.457_827_5, 0.408_210_73], [0.268_629_54, 0.261_302_6, 0.275_777_1]);

/// What the vision tower gets of one image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Crops {
    /// Patches of each crop along time, height and width.
    pub grid: [usize; 3],
    /// Rows and columns of tiles, not counting the thumbnail of the whole image.
    pub tiles: [usize; 2],
}

impl Crops {
    /// Passes of the tower.
    pub fn count(&self) -> usize {
        self.tiles[0] * self.tiles[1] + 1
    }
}

/// Settings of the reference image processor.
#[derive(Debug, Clone, PartialEq)]
pub struct ImageProcessor {
    pub min_pixels: usize,
    pub max_pixels: usize,
    pub patch_size: usize,
    pub temporal_patch_size: usize,
    pub merge_size: usize,
    /// What each grey level of a channel is normalised to.
    pub(super) levels: Arc<[[f32; 256]; 3]>,
    /// If set, replaces the pixel bounds.
    pub(crate) tiling: Option<Tiling>,
}

impl ImageProcessor {
    /// Reads `preprocessor_config.json`, or `processor_config.json` of transformers 5, which nests the same under
    /// `image_processor`.
    ///
    /// # Errors
    /// Names the key: an operation we do not do, inconsistent bounds, or sizes that differ from the vision tower's.
    pub fn from_json(file: &str, bytes: &[u8], vision: &VisionConfig) -> Result<Self, ModelError> {
        let map = parse_object(file, bytes)?;
        let root = Object::new(file, "", &map);
        let c = root.object("image_processor", "image_processor.")?.unwrap_or(root);
        for key in ["do_resize", "do_rescale", "do_normalize"] {
            if c.boolean(key)? == Some(false) {
                return Err(c.error(key, "is false, which is not supported; set it to true"));
            }
        }
        if c.number("rescale_factor")?.is_some_and(|x| (x - 1.0 / 255.0).abs() > 1e-9) {
            return Err(c.error("rescale_factor", "must be 1/255"));
        }
        match vision.spec().images {
            ImageLayout::Dynamic => Self::dynamic(&c, vision),
            ImageLayout::Tiled { by_aspect, .. } => Self::tiled(&c, vision, by_aspect),
        }
    }

    fn tiled(c: &Object, vision: &VisionConfig, by_aspect: bool) -> Result<Self, ModelError> {
        let (tiling, (mean, std)) = match by_aspect {
            _ if contrastive::is_clip(vision.tower) => (Tiling::read_square(c, vision, true)?, CLIP),
            _ if Family::find(vision.tower.design.name).is_some_and(Family::is_contrastive) => {
                (Tiling::read_square(c, vision, false)?, ([0.5; 3], [0.5; 3]))
            }
            true => (resample(c, 3, "bicubic").and(Tiling::read_by_aspect(c, vision))?, CLIP),
            false => (resample(c, 1, "Lanczos").and(Tiling::read(c, vision))?, ([0.5; 3], [0.5; 3])),
        };
        Ok(Self {
            min_pixels: tiling.seen.pow(2),
            max_pixels: tiling.seen.pow(2),
            patch_size: vision.patch_size,
            temporal_patch_size: vision.temporal_patch_size,
            merge_size: vision.spatial_merge_size,
            levels: Arc::new(levels(c, mean, std)?),
            tiling: Some(tiling),
        })
    }

    fn dynamic(c: &Object, vision: &VisionConfig) -> Result<Self, ModelError> {
        resample(c, 3, "bicubic")?;
        let size = c.object("size", "size.")?;
        // min_pixels and max_pixels win where both are given; both names occur inside `size`.
        let bound = |old: &str, new: &str, default: usize| -> Result<usize, ModelError> {
            if let Some(n) = c.size_opt(old, MAX_PIXELS)? {
                return Ok(n);
            }
            let Some(s) = &size else { return Ok(default) };
            Ok(s.size_opt(new, MAX_PIXELS)?.or(s.size_opt(old, MAX_PIXELS)?).unwrap_or(default))
        };
        let (mean, std) = CLIP;
        let this = Self {
            min_pixels: bound("min_pixels", "shortest_edge", 56 * 56)?,
            max_pixels: bound("max_pixels", "longest_edge", 28 * 28 * 1280)?,
            patch_size: c.size_opt("patch_size", 1 << 10)?.unwrap_or(14),
            temporal_patch_size: c.size_opt("temporal_patch_size", 64)?.unwrap_or(2),
            merge_size: c.size_opt("merge_size", 64)?.unwrap_or(2),
            levels: Arc::new(levels(c, mean, std)?),
            tiling: None,
        };
        this.check(c, vision)?;
        Ok(this)
    }

    fn check(&self, c: &Object, v: &VisionConfig) -> Result<(), ModelError> {
        for (key, ours, theirs) in [
            ("patch_size", self.patch_size, v.patch_size),
            ("temporal_patch_size", self.temporal_patch_size, v.temporal_patch_size),
            ("merge_size", self.merge_size, v.spatial_merge_size),
        ] {
            if ours != theirs {
                return Err(c.error(
                    key,
                    format!(
                        "is {ours}, but vision_config of config.json has {theirs}; the files belong to different models"
                    ),
                ));
            }
        }
        if self.min_pixels > MAX_MIN_PIXELS {
            let problem = format!("is {}; images would be enlarged to more than any model takes", self.min_pixels);
            return Err(c.error("min_pixels", problem));
        }
        if self.min_pixels > self.max_pixels {
            return Err(c.error("min_pixels", format!("is {}, above max_pixels {}", self.min_pixels, self.max_pixels)));
        }
        Ok(())
    }

    /// The (height, width) in pixels an image of that size is resized to; with tiles, the size of each.
    ///
    /// # Errors
    /// As for [`smart_resize`].
    pub fn target_size(&self, height: usize, width: usize) -> Result<(usize, usize), ModelError> {
        match self.tiling {
            Some(tiling) if height > 0 && width > 0 => Ok((tiling.seen, tiling.seen)),
            _ => smart_resize(height, width, self.patch_size * self.merge_size, self.min_pixels, self.max_pixels),
        }
    }

    /// What [`Self::encode_crops`] makes of an image of that size.
    ///
    /// # Errors
    /// As for [`smart_resize`].
    pub fn crops(&self, height: usize, width: usize) -> Result<Crops, ModelError> {
        let (h, w) = self.target_size(height, width)?;
        let tiles = self.tiling.map_or([0, 0], |tiling| tiling.tiles([height, width]));
        Ok(Crops { grid: [1, h / self.patch_size, w / self.patch_size], tiles })
    }

    /// Whether it splits images into tiles; `None` for a model that has no tiles.
    pub fn splits(&self) -> Option<bool> {
        self.tiling.map(|tiling| tiling.split)
    }

    /// If it cuts no tiles, or fewer than its checkpoint says: the settings that make transformers' processor do the
    /// same.
    pub fn untiled_settings(&self) -> Option<serde_json::Value> {
        self.tiling?.fewer_tiles()
    }

    /// Image-pad tokens an image of that grid takes in the text.
    pub fn tokens(&self, grid: [usize; 3]) -> usize {
        grid.iter().product::<usize>() / (self.merge_size * self.merge_size)
    }

    /// Encodes the whole image: the last result of [`Self::encode_crops`], and the only one when there are no tiles.
    ///
    /// # Errors
    /// As for [`smart_resize`].
    pub fn encode(&self, image: &RgbImage) -> Result<EncodedImage, ModelError> {
        self.encode_crops(image).map(|mut crops| crops.swap_remove(crops.len() - 1))
    }

    /// The image's tiles, if any, then the whole of it.
    /// They are resized here, and normalised and cut when their patches are read.
    ///
    /// # Errors
    /// As for [`smart_resize`].
    pub fn encode_crops(&self, image: &RgbImage) -> Result<Vec<EncodedImage>, ModelError> {
        let grid = self.crops(image.height() as usize, image.width() as usize)?.grid;
        let resized = match self.tiling {
            Some(tiling) => tiling.crops(image),
            None => vec![resize_bicubic(image, grid[2] * self.patch_size, grid[1] * self.patch_size)],
        };
        Ok(resized.into_iter().map(|crop| EncodedImage::new(grid, Patches::from_image(crop, self))).collect())
    }
}

/// Refuses any other filter than the one that PIL calls `number`.
fn resample(c: &Object, number: u8, name: &str) -> Result<(), ModelError> {
    match c.number("resample")? {
        Some(other) if other != f64::from(number) => Err(c.error("resample", format!("must be {number} ({name})"))),
        _ => Ok(()),
    }
}

/// Normalised value of every grey level per channel, in the reference's order of roundings.
/// `mean` and `std` are the defaults.
fn levels(c: &Object, mean: [f32; 3], std: [f32; 3]) -> Result<[[f32; 256]; 3], ModelError> {
    let mean = triple(c, "image_mean", mean)?;
    let std = triple(c, "image_std", std)?;
    if std.iter().any(|&s| s <= 0.0) {
        return Err(c.error("image_std", "must be positive"));
    }
    let level = |c: usize, level: usize| (((level as f64) * (1.0 / 255.0)) as f32 - mean[c]) / std[c];
    Ok(std::array::from_fn(|c| std::array::from_fn(|i| level(c, i))))
}

fn triple(c: &Object, key: &str, default: [f32; 3]) -> Result<[f32; 3], ModelError> {
    let Some(value) = c.get(key) else { return Ok(default) };
    let numbers: Option<Vec<f32>> = value
        .as_array()
        .and_then(|a| a.iter().map(|v| v.as_f64().map(|x| x as f32).filter(|x| x.is_finite())).collect());
    numbers
        .and_then(|n| n.try_into().ok())
        .ok_or_else(|| c.error(key, "must be a list of three numbers, one a channel"))
}
