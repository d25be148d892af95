//! A resized image → normalised, flattened patches in the order the vision tower expects.

use super::ImageProcessor;
use crate::feature_cache::Key;
use image::RgbImage;

/// One image, or one tile of it, as the vision tower takes it.
#[derive(Debug, Clone, PartialEq)]
pub struct EncodedImage {
    /// Patches along time, height and width, before merging.
    pub grid: [usize; 3],
    /// `[t·h·w, channels·temporal·patch·patch]` row-major; rows are ordered by merge window (window row, window column,
    /// row, column inside).
    pub patches: Patches,
}

impl EncodedImage {
    /// An image that the checkpoint's own processor will turn into at most `tokens` tokens.
    pub(crate) fn for_processor(image: RgbImage, tokens: usize) -> Self {
        Self { grid: [1, 1, tokens], patches: Patches(Held::Unprocessed(image)) }
    }

    /// The image, if it is left to the checkpoint's own processor. `grid` then counts tokens.
    pub fn unprocessed(&self) -> Option<&RgbImage> {
        if let Held::Unprocessed(image) = &self.patches.0 { Some(image) } else { None }
    }

    /// The resized image, if a processor with the same settings would leave it as it is.
    pub fn resized(&self) -> Option<&RgbImage> {
        let Held::Pixels(image, by) = &self.patches.0 else { return None };
        let size = (image.height() as usize, image.width() as usize);
        (by.tiling.is_none() && by.target_size(size.0, size.1).ok()? == size).then_some(image)
    }

    /// Its key in the cache of the tower whose hash is `tower`.
    /// It covers the resized pixels and how they are normalised and cut.
    pub fn key(&self, tower: &Key) -> Key {
        let bytes = |numbers: &[f32]| Vec::from_iter(numbers.iter().flat_map(|x| x.to_le_bytes()));
        let mut hasher = blake3::Hasher::new_keyed(tower.as_bytes());
        match &self.patches.0 {
            Held::Numbers(numbers) => hasher.update(format!("{:?}", self.grid).as_bytes()).update(&bytes(numbers)),
            Held::Unprocessed(image) => hasher.update(&image.width().to_le_bytes()).update(image),
            Held::Pixels(image, by) => {
                let sizes = (self.grid, image.dimensions(), by.patch_size, by.temporal_patch_size, by.merge_size);
                hasher.update(format!("{sizes:?}").as_bytes()).update(&bytes(by.levels.as_flattened())).update(image)
            }
        };
        hasher.finalize()
    }
}

/// The values of an image's patches. A processor's output is stored as pixels, an eighth of the size, because the
/// learner holds every augmentation of a step.
#[derive(Debug, Clone, PartialEq)]
pub struct Patches(Held);

#[derive(Debug, Clone, PartialEq)]
enum Held {
    Numbers(Vec<f32>),
    Pixels(RgbImage, ImageProcessor),
    /// For the checkpoint's own processor. It has no patches.
    Unprocessed(RgbImage),
}

impl From<Vec<f32>> for Patches {
    fn from(numbers: Vec<f32>) -> Self {
        Self(Held::Numbers(numbers))
    }
}

impl Patches {
    pub(super) fn from_image(resized: RgbImage, by: &ImageProcessor) -> Self {
        Self(Held::Pixels(resized, by.clone()))
    }

    /// How many numbers all patches have.
    pub fn numbers(&self) -> usize {
        match &self.0 {
            Held::Numbers(numbers) => numbers.len(),
            Held::Unprocessed(_) => 0,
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
            Held::Unprocessed(_) => {}
        }
    }

    /// All patches, one after another.
    pub fn to_vec(&self) -> Vec<f32> {
        match &self.0 {
            Held::Numbers(numbers) => numbers.clone(),
            Held::Unprocessed(_) => Vec::new(),
            Held::Pixels(_, by) => {
                let mut all = vec![0.0; self.numbers()];
                self.write(all.chunks_mut(3 * by.temporal_patch_size * by.patch_size.pow(2)).enumerate());
                all
            }
        }
    }
}

impl ImageProcessor {
    /// Normalises and cuts an image whose sides are multiples of patch × merge: each patch that is named, into its row.
    fn cut<'a>(&self, image: &RgbImage, rows: impl Iterator<Item = (usize, &'a mut [f32])>) {
        let p = self.patch_size;
        let m = self.merge_size;
        let levels = &*self.levels;
        let windows = image.width() as usize / (p * m);
        let stride = image.width() as usize * 3;
        // A patch is made here, so that its row is written from its first number to its last.
        let mut planes = vec![0.0; 3 * p * p];
        for (i, row) in rows {
            let window = i / (m * m);
            let cell = i % (m * m);
            let top = (window / windows * m + cell / m) * p;
            let left = (window % windows * m + cell % m) * p;
            // The next patch's end, in all its lines at once: the processor does not fetch ahead in so many.
            let ahead = image.as_raw().iter().skip(top * stride + (left + 2 * p) * 3).step_by(stride).take(p);
            std::hint::black_box(ahead.fold(0, |all, byte| all | byte));
            let (red, rest) = planes.split_at_mut(p * p);
            let (green, blue) = rest.split_at_mut(p * p);
            for y in 0..p {
                let (pixels, _) = image.as_raw()[(top + y) * stride + left * 3..][..p * 3].as_chunks::<3>();
                let line = y * p..(y + 1) * p;
                let red = &mut red[line.clone()];
                let green = &mut green[line.clone()];
                let blue = &mut blue[line];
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
