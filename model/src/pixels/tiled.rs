//! An image as square tiles and a thumbnail of the whole, with the sizes and roundings of transformers' image
//! processors.
//!
//! InternVL3 picks a grid of 1 to 12 tiles of 448 pixels by aspect ratio, and adds a view of the whole if there are
//! several. Each takes 256 tokens.
//!
//! Tile sizes come from the checkpoint, so `data.min_pixels` and `data.max_pixels` are refused. The default lease and
//! step deadlines grow with the number of tiles.

use super::resize::{BICUBIC, BILINEAR, LANCZOS, resize_with};
use crate::config::VisionConfig;
use crate::error::ModelError;
use crate::json::Object;
use image::RgbImage;
use image::imageops::crop_imm;
use serde_json::{Value, json};

/// The longest edge, in pixels, that the reference resizes an image to.
pub(crate) const MAX_EDGE: usize = 4096;

/// How the grid of tiles is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Idefics3: it covers the image, which is first resized to this longest edge, also upwards.
    Cover(usize),
    /// InternVL: it is nearest to the image's aspect ratio among those of so many tiles, at least and at most.
    Aspect(usize, usize),
    /// Contrastive models see no tiles. The image is stretched to the square, or its shorter side is resized to
    /// `shortest` and its middle cut out.
    Square { shortest: Option<usize>, bilinear: bool },
}

/// Sizes are in pixels, and pairs are (height, width).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tiling {
    rule: Rule,
    tile: usize,
    /// The part of a tile's edge that whole patches cover. The encoder does not see the rest.
    pub seen: usize,
    /// Whether to split into tiles. If false, only the thumbnail of the whole image is produced.
    pub split: bool,
    /// Whether [`Self::limit`] has changed the checkpoint's rule.
    is_limited: bool,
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
        let split = c.boolean("do_image_splitting")?.unwrap_or(true);
        Ok(Self { rule: Rule::Cover(edge("size", "size.", 4 * 364)?), tile, seen, split, is_limited: false })
    }

    /// The same for InternVL. Its processor overrides the file's `crop_to_patches`.
    pub fn read_by_aspect(c: &Object, vision: &VisionConfig) -> Result<Self, ModelError> {
        let tile = vision.position_grid() * vision.patch_size;
        if !c.get("size").is_some_and(|size| size["height"] == tile && size["width"] == tile) {
            return Err(c.error("size", format!("must have the height and width {tile} of the vision tower's tiles")));
        }
        let most = c.size_or("max_patches", 256, 12)?;
        let rule = Rule::Aspect(c.size_or("min_patches", most, 1)?, most);
        Ok(Self { rule, tile, seen: tile, split: most > 1, is_limited: false })
    }

    /// The same for SigLIP and CLIP. `crops` is the default for cropping (true for CLIP), which the settings may
    /// override.
    pub fn read_square(c: &Object, vision: &VisionConfig, crops: bool) -> Result<Self, ModelError> {
        let edge = |key: &str, of: &str| match c.object(key, "")? {
            None => Ok(224),
            Some(size) => size.size_opt(of, MAX_EDGE)?.ok_or_else(|| c.error(key, format!("must hold {of}"))),
        };
        // Older files give a bare number.
        let edge = |key, of| {
            if c.get(key).is_some_and(Value::is_number) { c.size_or(key, MAX_EDGE, 0) } else { edge(key, of) }
        };
        let crops = c.boolean("do_center_crop")?.unwrap_or(crops);
        let key = if crops { "crop_size" } else { "size" };
        let tile = edge(key, "height")?;
        let seen = vision.position_grid() * vision.patch_size;
        let shortest = crops.then(|| edge("size", "shortest_edge")).transpose()?;
        if tile / vision.patch_size != vision.position_grid()
            || edge(key, "width")? != tile
            || shortest.is_some_and(|s| s < tile)
        {
            return Err(c.error(key, format!("must be the square of {seen} pixels that the image encoder takes")));
        }
        let bilinear = match c.number("resample")? {
            None | Some(3.0) => false,
            Some(2.0) => true,
            Some(_) => return Err(c.error("resample", "must be 2 (bilinear) or 3 (bicubic)")),
        };
        Ok(Self { rule: Rule::Square { shortest, bilinear }, tile, seen, split: false, is_limited: false })
    }

    /// Allows at most this many tiles, in a way that the settings of transformers' processor can express.
    pub fn limit(&mut self, tiles: usize) {
        match self.rule {
            Rule::Cover(_) if tiles < 4 => self.split = false,
            Rule::Aspect(..) if tiles < 2 => self.split = false,
            Rule::Cover(edge) if self.split && edge > tiles.isqrt() * self.tile => {
                self.rule = Rule::Cover(tiles.isqrt() * self.tile);
                self.is_limited = true;
            }
            Rule::Aspect(least, most) if self.split && most > tiles => {
                self.rule = Rule::Aspect(least.min(tiles), tiles);
                self.is_limited = true;
            }
            _ => {}
        }
    }

    /// The settings of transformers' processor that turn tiles off or limit them, if they are off or limited.
    pub fn fewer_tiles(&self) -> Option<Value> {
        match self.rule {
            Rule::Cover(_) if !self.split => Some(json!({"do_image_splitting": false})),
            Rule::Aspect(..) if !self.split => Some(json!({"min_patches": 1, "max_patches": 1})),
            Rule::Cover(edge) => self.is_limited.then(|| json!({"size": {"longest_edge": edge}})),
            Rule::Aspect(least, most) => self.is_limited.then(|| json!({"min_patches": least, "max_patches": most})),
            Rule::Square { .. } => Some(json!({})),
        }
    }

    /// Rows and columns of tiles for an image that is not empty; `[0, 0]` if it is only seen as a whole.
    pub fn tiles(&self, size: [usize; 2]) -> [usize; 2] {
        let grid = match self.rule {
            Rule::Cover(edge) => scaled(first_size(size, edge), edge.next_multiple_of(self.tile), |side| side)
                .map(|side| side.div_ceil(self.tile)),
            Rule::Aspect(least, most) => self.nearest(size, least, most),
            Rule::Square { .. } => [1, 1],
        };
        if self.split && grid != [1, 1] { grid } else { [0, 0] }
    }

    /// Of two grids that are as near, the larger wins if the image has over half its pixels.
    fn nearest(&self, [height, width]: [usize; 2], least: usize, most: usize) -> [usize; 2] {
        let off = |[rows, columns]: [usize; 2]| (width as f64 / height as f64 - columns as f64 / rows as f64).abs();
        let filled = |[rows, columns]: [usize; 2]| 2 * height * width > self.tile.pow(2) * rows * columns;
        let grids = (least..=most).flat_map(|n| (1..=n).filter(move |&c| n.is_multiple_of(c)).map(move |c| [n / c, c]));
        let better =
            |best, grid| if off(grid) < off(best) || (off(grid) == off(best) && filled(grid)) { grid } else { best };
        grids.reduce(better).unwrap_or([1, 1])
    }

    /// The tiles in raster order, then the whole image.
    pub fn crops(&self, image: &RgbImage) -> Vec<RgbImage> {
        let size = [image.height() as usize, image.width() as usize];
        let [rows, columns] = self.tiles(size);
        let tile = self.tile;
        let seen = self.seen as u32;
        let (canvas, whole) = match self.rule {
            Rule::Cover(edge) => {
                let [height, width] = first_size(size, edge);
                let mut canvas = resize_with(image, width, height, LANCZOS);
                if rows > 0 {
                    canvas = resize_with(&canvas, columns * tile, rows * tile, LANCZOS);
                }
                let whole = resize_with(&canvas, tile, tile, LANCZOS);
                (canvas, whole)
            }
            Rule::Aspect(..) => {
                (resize_with(image, columns * tile, rows * tile, BICUBIC), resize_with(image, tile, tile, BICUBIC))
            }
            Rule::Square { shortest, bilinear } => {
                let [height, width] = size.map(|side| shortest.map_or(tile, |edge| edge * side / size[0].min(size[1])));
                let resized = resize_with(image, width, height, if bilinear { BILINEAR } else { BICUBIC });
                let [top, left] = [height, width].map(|side| ((side - tile) / 2) as u32);
                return vec![crop_imm(&resized, left, top, seen, seen).to_image()];
            }
        };
        let crop = |of: &RgbImage, row, column| {
            crop_imm(of, (column * tile) as u32, (row * tile) as u32, seen, seen).to_image()
        };
        (0..rows * columns).map(|i| crop(&canvas, i / columns, i % columns)).chain([crop(&whole, 0, 0)]).collect()
    }
}

fn first_size(size: [usize; 2], edge: usize) -> [usize; 2] {
    scaled(size, edge, |side| side.next_multiple_of(2))
}

/// The size whose longer side is `edge`. The shorter one is truncated, then rounded by `round`.
fn scaled([height, width]: [usize; 2], edge: usize, round: fn(usize) -> usize) -> [usize; 2] {
    let aspect = width as f64 / height as f64;
    let shorter = |side: f64| round(side as usize).max(1);
    if width >= height { [shorter(edge as f64 / aspect), edge] } else { [edge, shorter(edge as f64 * aspect)] }
}
