//! An image as square tiles and a view of the whole, with the sizes and roundings of transformers' Idefics3 image processor.

use super::resize::resize_lanczos;
use crate::config::VisionConfig;
use crate::error::ModelError;
use crate::json::Object;
use image::RgbImage;
use image::imageops::crop_imm;

/// The longest edge, in pixels, that the reference resizes an image to.
pub(crate) const MAX_EDGE: usize = 4096;
/// The key of the processor's settings that turns tiles on.
pub(crate) const SPLITTING: &str = "do_image_splitting";

/// Sizes are in pixels, and pairs are (height, width).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tiling {
    /// Every image is first resized to this longest edge, also upwards.
    longest_edge: usize,
    tile: usize,
    /// The part of a tile's edge that whole patches cover. The encoder does not see the rest.
    pub seen: usize,
    /// Without it, the view of the whole image is the only one.
    pub split: bool,
}

impl Tiling {
    /// From the settings of the image processor.
    pub fn read(c: &Object, vision: &VisionConfig) -> Result<Self, ModelError> {
        let edge = |key, prefix, default| match c.object(key, prefix)? {
            None => Ok(default),
            Some(size) => {
                size.size_opt("longest_edge", MAX_EDGE)?.ok_or_else(|| c.error(key, "must hold longest_edge"))
            }
        };
        let tile = edge("max_image_size", "max_image_size.", 364)?;
        let seen = vision.position_grid() * vision.patch_size;
        if tile / vision.patch_size != vision.position_grid() {
            let problem = format!("is {tile}, but the vision tower takes tiles of {seen} pixels; set it to that");
            return Err(c.error("max_image_size.longest_edge", problem));
        }
        let split = c.boolean(SPLITTING)?.unwrap_or(true);
        Ok(Self { longest_edge: edge("size", "size.", 4 * 364)?, tile, seen, split })
    }

    /// Rows and columns of tiles for an image that is not empty; `[0, 0]` if it is only seen as a whole.
    pub fn tiles(&self, size: [usize; 2]) -> [usize; 2] {
        let stretched = scaled(self.first_size(size), self.longest_edge.next_multiple_of(self.tile), |side| side);
        Some(stretched.map(|side| side.div_ceil(self.tile))).filter(|&n| self.split && n != [1, 1]).unwrap_or([0, 0])
    }

    fn first_size(&self, size: [usize; 2]) -> [usize; 2] {
        scaled(size, self.longest_edge, |side| side.next_multiple_of(2))
    }

    /// The tiles in raster order, then the whole image.
    pub fn crops(&self, image: &RgbImage) -> Vec<RgbImage> {
        let size = [image.height() as usize, image.width() as usize];
        let ([height, width], [rows, columns], tile) = (self.first_size(size), self.tiles(size), self.tile);
        let mut image = resize_lanczos(image, width, height);
        if rows > 0 {
            image = resize_lanczos(&image, columns * tile, rows * tile);
        }
        let seen = self.seen as u32;
        let crop = |of: &RgbImage, row, column| {
            crop_imm(of, (column * tile) as u32, (row * tile) as u32, seen, seen).to_image()
        };
        let tiles = (0..rows * columns).map(|i| crop(&image, i / columns, i % columns));
        tiles.chain([crop(&resize_lanczos(&image, tile, tile), 0, 0)]).collect()
    }
}

/// The size whose longer side is `edge`. The shorter one is truncated, then rounded by `round`.
fn scaled([height, width]: [usize; 2], edge: usize, round: fn(usize) -> usize) -> [usize; 2] {
    let aspect = width as f64 / height as f64;
    let shorter = |side: f64| round(side as usize).max(1);
    if width >= height { [shorter(edge as f64 / aspect), edge] } else { [edge, shorter(edge as f64 * aspect)] }
}
