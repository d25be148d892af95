//! RGB image → normalised, flattened patches in the order the vision tower expects, by `preprocessor_config.json`.

use super::{resize_bicubic, smart_resize};
use crate::config::VisionConfig;
use crate::error::ModelError;
use crate::json::{Object, parse_object};
use image::RgbImage;
use std::sync::Arc;

/// Bounds on untrusted settings: small images are enlarged to `min_pixels`, so that one decides how much memory an image takes.
const MAX_PIXELS: usize = 1 << 40;
const MAX_MIN_PIXELS: usize = 1 << 24;

/// One image as the vision tower takes it.
#[derive(Debug, Clone, PartialEq)]
pub struct EncodedImage {
    /// Patches along time, height and width, before merging.
    pub grid: [usize; 3],
    /// `[t·h·w, channels·temporal·patch·patch]` row-major; rows are ordered by merge window (window row, window column, row, column inside).
    pub patches: Patches,
}

/// The numbers of an image's patches. Those of a processor are kept as its pixels, an eighth of their size: the learner holds every view of a step.
#[derive(Debug, Clone, PartialEq)]
pub struct Patches(Held);

#[derive(Debug, Clone, PartialEq)]
enum Held {
    Numbers(Vec<f32>),
    Pixels(RgbImage, ImageProcessor),
}

impl From<Vec<f32>> for Patches {
    fn from(numbers: Vec<f32>) -> Self {
        Self(Held::Numbers(numbers))
    }
}

impl Patches {
    /// How many numbers all patches have.
    pub fn numbers(&self) -> usize {
        match &self.0 {
            Held::Numbers(numbers) => numbers.len(),
            Held::Pixels(image, by) => image.as_raw().len() * by.temporal_patch_size,
        }
    }

    /// Writes each patch that is named into its row, which is as long as a patch.
    ///
    /// # Panics
    /// There is no such patch.
    pub fn write<'a>(&self, rows: impl Iterator<Item = (usize, &'a mut [f32])>) {
        match &self.0 {
            Held::Numbers(all) => rows.for_each(|(i, row)| row.copy_from_slice(&all[i * row.len()..][..row.len()])),
            Held::Pixels(image, by) => by.cut(image, rows),
        }
    }

    /// All patches, one after another.
    pub fn to_vec(&self) -> Vec<f32> {
        match &self.0 {
            Held::Numbers(numbers) => numbers.clone(),
            Held::Pixels(_, by) => {
                let mut all = vec![0.0; self.numbers()];
                self.write(all.chunks_mut(3 * by.temporal_patch_size * by.patch_size.pow(2)).enumerate());
                all
            }
        }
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
    levels: Arc<[[f32; 256]; 3]>,
}

impl ImageProcessor {
    /// Reads `preprocessor_config.json`, or `processor_config.json` of transformers 5, which nests the same under `image_processor`.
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
        if c.number("resample")?.is_some_and(|x| x != 3.0) {
            return Err(c.error("resample", "must be 3 (bicubic)"));
        }
        if c.number("rescale_factor")?.is_some_and(|x| (x - 1.0 / 255.0).abs() > 1e-9) {
            return Err(c.error("rescale_factor", "must be 1/255"));
        }
        let size = c.object("size", "size.")?;
        // min_pixels and max_pixels win where both are given; both names occur inside `size`.
        let bound = |old: &str, new: &str, default: usize| -> Result<usize, ModelError> {
            if let Some(n) = c.size_opt(old, MAX_PIXELS)? {
                return Ok(n);
            }
            let Some(s) = &size else { return Ok(default) };
            Ok(s.size_opt(new, MAX_PIXELS)?.or(s.size_opt(old, MAX_PIXELS)?).unwrap_or(default))
        };
        let mean = triple(&c, "image_mean", [0.481_454_66, 0.457_827_5, 0.408_210_73])?;
        let std = triple(&c, "image_std", [0.268_629_54, 0.261_302_6, 0.275_777_1])?;
        if std.iter().any(|&s| s <= 0.0) {
            return Err(c.error("image_std", "must be positive"));
        }
        let this = Self {
            min_pixels: bound("min_pixels", "shortest_edge", 56 * 56)?,
            max_pixels: bound("max_pixels", "longest_edge", 28 * 28 * 1280)?,
            patch_size: c.size_opt("patch_size", 1 << 10)?.unwrap_or(14),
            temporal_patch_size: c.size_opt("temporal_patch_size", 64)?.unwrap_or(2),
            merge_size: c.size_opt("merge_size", 64)?.unwrap_or(2),
            levels: Arc::new(levels(mean, std)),
        };
        this.check(&c, vision)?;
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

    /// The (height, width) in pixels an image of that size is resized to.
    ///
    /// # Errors
    /// As for [`smart_resize`].
    pub fn target_size(&self, height: usize, width: usize) -> Result<(usize, usize), ModelError> {
        smart_resize(height, width, self.patch_size * self.merge_size, self.min_pixels, self.max_pixels)
    }

    /// Image-pad tokens an image of that grid takes in the text.
    pub fn tokens(&self, grid: [usize; 3]) -> usize {
        grid.iter().product::<usize>() / (self.merge_size * self.merge_size)
    }

    /// Resizes; it is normalised and cut when its patches are read.
    ///
    /// # Errors
    /// As for [`smart_resize`].
    pub fn encode(&self, image: &RgbImage) -> Result<EncodedImage, ModelError> {
        let (height, width) = self.target_size(image.height() as usize, image.width() as usize)?;
        let patches = Patches(Held::Pixels(resize_bicubic(image, width, height), self.clone()));
        Ok(EncodedImage { grid: [1, height / self.patch_size, width / self.patch_size], patches })
    }

    /// Normalises and cuts an image whose sides are multiples of patch × merge: each patch that is named, into its row.
    fn cut<'a>(&self, image: &RgbImage, rows: impl Iterator<Item = (usize, &'a mut [f32])>) {
        let (p, m, levels) = (self.patch_size, self.merge_size, &*self.levels);
        let (windows, stride) = (image.width() as usize / (p * m), image.width() as usize * 3);
        // A patch is made here, so that its row is written from its first number to its last.
        let mut planes = vec![0.0; 3 * p * p];
        for (i, row) in rows {
            let (window, cell) = (i / (m * m), i % (m * m));
            let (top, left) = ((window / windows * m + cell / m) * p, (window % windows * m + cell % m) * p);
            // The next patch's end, in all its lines at once: the processor does not fetch ahead in so many.
            let ahead = image.as_raw().iter().skip(top * stride + (left + 2 * p) * 3).step_by(stride).take(p);
            std::hint::black_box(ahead.fold(0, |all, byte| all | byte));
            let (red, rest) = planes.split_at_mut(p * p);
            let (green, blue) = rest.split_at_mut(p * p);
            for y in 0..p {
                let (pixels, _) = image.as_raw()[(top + y) * stride + left * 3..][..p * 3].as_chunks::<3>();
                let line = y * p..(y + 1) * p;
                let (red, green, blue) = (&mut red[line.clone()], &mut green[line.clone()], &mut blue[line]);
                for (x, pixel) in pixels.iter().enumerate() {
                    [red[x], green[x], blue[x]] = [0, 1, 2].map(|c| levels[c][usize::from(pixel[c])]);
                }
            }
            // A still image is repeated along time.
            for (frames, plane) in
                row.chunks_exact_mut(p * p * self.temporal_patch_size).zip(planes.chunks_exact(p * p))
            {
                frames.chunks_exact_mut(p * p).for_each(|frame| frame.copy_from_slice(plane));
            }
        }
    }
}

/// Normalised value of every grey level per channel, in the reference's order of roundings.
fn levels(mean: [f32; 3], std: [f32; 3]) -> [[f32; 256]; 3] {
    std::array::from_fn(|c| std::array::from_fn(|level| (((level as f64) * (1.0 / 255.0)) as f32 - mean[c]) / std[c]))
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
