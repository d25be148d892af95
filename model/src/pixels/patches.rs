//! A resized image → normalised, flattened patches in the order the vision tower expects.

use super::ImageProcessor;
use crate::feature_cache::Key;
use image::RgbImage;

/// Red, green and blue, one byte each in a pixel.
const CHANNELS: usize = 3;

/// One image, or one tile of it, as the vision tower takes it.
#[derive(Debug, Clone, PartialEq)]
pub struct EncodedImage {
    /// Patches along time, height and width, before merging.
    pub grid: [usize; 3],
    /// `[t·h·w, channels·temporal·patch·patch]` row-major; rows are ordered by merge window (window row, window column,
    /// row, column inside).
    pub patches: Patches,
    /// Asks an engine that holds its tower both in 8 bits and in full precision for the latter.
    pub needs_full_precision: bool,
}

impl EncodedImage {
    pub fn new(grid: [usize; 3], patches: Patches) -> Self {
        Self { grid, patches, needs_full_precision: false }
    }

    /// An image that the checkpoint's own processor will turn into at most `tokens` tokens.
    pub(crate) fn for_processor(image: RgbImage, tokens: usize) -> Self {
        Self::new([1, 1, tokens], Patches(Held::Unprocessed(image)))
    }

    /// The image, if it is left to the checkpoint's own processor. `grid` then counts tokens.
    pub fn unprocessed(&self) -> Option<&RgbImage> {
        if let Held::Unprocessed(image) = &self.patches.0 { Some(image) } else { None }
    }

    /// The resized image, if a processor with the same settings would leave it as it is.
    pub fn resized(&self) -> Option<&RgbImage> {
        let Held::Pixels(image, processor) = &self.patches.0 else { return None };
        if processor.tiling.is_some() {
            return None;
        }
        let height = image.height() as usize;
        let width = image.width() as usize;
        let target = processor.target_size(height, width).ok()?;
        if target == (height, width) { Some(image) } else { None }
    }

    /// The image's key in the cache of the tower whose hash is `tower`.
    /// It covers the resized pixels and how they are normalised and cut.
    pub fn key(&self, tower: &Key) -> Key {
        let mut hasher = blake3::Hasher::new_keyed(tower.as_bytes());
        match &self.patches.0 {
            Held::Numbers(numbers) => {
                hasher.update(format!("{:?}", self.grid).as_bytes());
                hasher.update(&to_le_bytes(numbers));
            }
            Held::Unprocessed(image) => {
                hasher.update(&image.width().to_le_bytes());
                hasher.update(image);
            }
            Held::Pixels(image, processor) => {
                let ImageProcessor { patch_size, temporal_patch_size, merge_size, levels, .. } = processor;
                let sizes = (self.grid, image.dimensions(), patch_size, temporal_patch_size, merge_size);
                hasher.update(format!("{sizes:?}").as_bytes());
                hasher.update(&to_le_bytes(levels.as_flattened()));
                hasher.update(image);
            }
        }
        hasher.finalize()
    }
}

fn to_le_bytes(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

/// The values of an image's patches. A processor's output is stored as pixels, an eighth of the size, because the
/// learner holds every augmentation of a step.
#[derive(Debug, Clone, PartialEq)]
pub struct Patches(Held);

#[derive(Debug, Clone, PartialEq)]
enum Held {
    /// Patches that are already normalised and cut.
    Numbers(Vec<f32>),
    /// A resized image, which the processor normalises and cuts whenever its patches are read.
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
    pub(super) fn from_image(resized: RgbImage, processor: &ImageProcessor) -> Self {
        Self(Held::Pixels(resized, processor.clone()))
    }

    /// The number of values in all patches together.
    pub fn numbers(&self) -> usize {
        match &self.0 {
            Held::Numbers(numbers) => numbers.len(),
            Held::Unprocessed(_) => 0,
            Held::Pixels(image, processor) => image.as_raw().len() * processor.temporal_patch_size,
        }
    }

    /// For each `(index, row)`, writes the patch of that index into `row`, which must be as long as a patch.
    ///
    /// # Panics
    /// There is no such patch.
    pub fn write<'a>(&self, rows: impl Iterator<Item = (usize, &'a mut [f32])>) {
        match &self.0 {
            Held::Numbers(numbers) => {
                for (index, row) in rows {
                    let patch_len = row.len();
                    row.copy_from_slice(&numbers[index * patch_len..][..patch_len]);
                }
            }
            Held::Pixels(image, processor) => processor.cut(image, rows),
            Held::Unprocessed(_) => {}
        }
    }

    /// All patches, one after another.
    pub fn to_vec(&self) -> Vec<f32> {
        match &self.0 {
            Held::Numbers(numbers) => numbers.clone(),
            Held::Unprocessed(_) => Vec::new(),
            Held::Pixels(_, processor) => {
                let patch_len = CHANNELS * processor.temporal_patch_size * processor.patch_size.pow(2);
                let mut numbers = vec![0.0; self.numbers()];
                self.write(numbers.chunks_mut(patch_len).enumerate());
                numbers
            }
        }
    }
}

/// The top left pixel of a patch.
#[derive(Clone, Copy)]
struct PatchCorner {
    top: usize,
    left: usize,
}

impl ImageProcessor {
    /// For each `(index, row)`, writes the normalised patch of that index into `row`.
    /// The image's sides must be multiples of patch size × merge size.
    fn cut<'a>(&self, image: &RgbImage, rows: impl Iterator<Item = (usize, &'a mut [f32])>) {
        let plane_len = self.patch_size * self.patch_size;
        let windows_across = image.width() as usize / (self.patch_size * self.merge_size);
        // Each patch is assembled here first, so that its row can be written in one pass from start to end.
        let mut planes = vec![0.0; CHANNELS * plane_len];
        for (index, row) in rows {
            let corner = self.locate_patch(index, windows_across);
            self.prefetch_next_patch(image, corner);
            self.normalise_patch(image, corner, &mut planes);

            // A still image is repeated along time.
            let channels = row.chunks_exact_mut(plane_len * self.temporal_patch_size);
            for (frames, plane) in channels.zip(planes.chunks_exact(plane_len)) {
                for frame in frames.chunks_exact_mut(plane_len) {
                    frame.copy_from_slice(plane);
                }
            }
        }
    }

    /// Patches are numbered one merge window after another. Both the windows and their cells are in row-major order.
    #[inline(always)]
    fn locate_patch(&self, index: usize, windows_across: usize) -> PatchCorner {
        let merge = self.merge_size;
        let window = index / (merge * merge);
        let cell = index % (merge * merge);
        let row = window / windows_across * merge + cell / merge;
        let column = window % windows_across * merge + cell % merge;
        PatchCorner { top: row * self.patch_size, left: column * self.patch_size }
    }

    /// Brings the patch to the right of `corner` into the cache, by reading a byte where each of its lines ends.
    /// The CPU's own prefetcher does not follow that many lines at once.
    #[inline(always)]
    fn prefetch_next_patch(&self, image: &RgbImage, corner: PatchCorner) {
        let stride = image.width() as usize * CHANNELS;
        let first_line_end = corner.top * stride + (corner.left + 2 * self.patch_size) * CHANNELS;
        let line_ends = image.as_raw().iter().skip(first_line_end).step_by(stride).take(self.patch_size);
        std::hint::black_box(line_ends.fold(0, |combined, byte| combined | byte));
    }

    /// Writes the normalised pixels of the patch at `corner` into `planes`, `[channels, patch, patch]`.
    #[inline(always)]
    fn normalise_patch(&self, image: &RgbImage, corner: PatchCorner, planes: &mut [f32]) {
        let side = self.patch_size;
        let stride = image.width() as usize * CHANNELS;
        let [red_levels, green_levels, blue_levels] = &*self.levels;
        let (red_plane, rest) = planes.split_at_mut(side * side);
        let (green_plane, blue_plane) = rest.split_at_mut(side * side);
        for y in 0..side {
            let start = (corner.top + y) * stride + corner.left * CHANNELS;
            let (pixels, _) = image.as_raw()[start..][..side * CHANNELS].as_chunks::<CHANNELS>();
            let line = y * side..(y + 1) * side;
            let red_line = &mut red_plane[line.clone()];
            let green_line = &mut green_plane[line.clone()];
            let blue_line = &mut blue_plane[line];
            for (x, &[red, green, blue]) in pixels.iter().enumerate() {
                red_line[x] = red_levels[usize::from(red)];
                green_line[x] = green_levels[usize::from(green)];
                blue_line[x] = blue_levels[usize::from(blue)];
            }
        }
    }
}
