//! The size at which an endpoint gets an image, and the strips into which a very long page is cut.

use anyhow::Context;
use base64::prelude::{BASE64_STANDARD, Engine};
use image::RgbImage;
use image::codecs::jpeg::JpegEncoder;
use image::imageops::crop_imm;
use quorum_core::config::DataSection;
use quorum_data::{ImageBytes, Limits};

/// Endpoints scale larger images down themselves, or refuse them.
const LONGEST_EDGE: u32 = 2048;
/// Anthropic has a lower limit for a request with more than so many images.
const MANY_IMAGES: usize = 20;
const LONGEST_EDGE_OF_MANY: u32 = 2000;
const JPEG_QUALITY: u8 = 95;
/// A page is cut if it is this many times as high as it is wide.
const LONG_PAGE: u32 = 3;
const MAX_STRIPS: u32 = 32;
/// A cut may move by this fraction of a strip, to pass between two lines of print.
const LEEWAY: u32 = 16;

pub(super) struct SentImage<'a> {
    image: &'a ImageBytes,
    pub strips: u32,
    /// The limit for each strip, if it has any effect.
    max_pixels: Option<u64>,
}

impl<'a> SentImage<'a> {
    /// `max_pixels` is 0 for no limit.
    pub fn new(image: &'a ImageBytes, data: &DataSection, max_pixels: u64) -> Self {
        let size = image.dimensions(&Limits::from(data)).ok();
        let Some((width, height)) = size else { return Self { image, strips: 1, max_pixels: None } };
        let has_print = image.is_page() || !data.schema.is_empty();
        let strips = if has_print { count_strips(width, height) } else { 1 };
        let is_binding = max_pixels > 0 && max_pixels < u64::from(width) * u64::from(height);
        Self { image, strips, max_pixels: is_binding.then_some(max_pixels) }
    }

    /// Stands for the image in the keys of stored replies.
    pub fn name(&self) -> String {
        let mut name = self.image.hash();
        if self.strips > 1 {
            name += &format!(" in {} strips", self.strips);
        }
        if let Some(max_pixels) = self.max_pixels {
            name += &format!(" of {max_pixels} pixels");
        }
        name
    }

    /// A URL for each strip. The pixels are encoded again, so that metadata such as the GPS location is never sent.
    pub fn encode(&self, limits: &Limits, images_in_request: usize) -> anyhow::Result<Vec<String>> {
        let pixels = quorum_data::decode(&self.image.load()?, limits)?;
        let mut urls = Vec::new();
        for strip in cut_into_strips(pixels, self.strips) {
            let mut jpeg = Vec::new();
            JpegEncoder::new_with_quality(&mut jpeg, JPEG_QUALITY)
                .encode_image(&shrink(strip, self.max_pixels, images_in_request))
                .context("its image cannot be encoded")?;
            urls.push(format!("data:image/jpeg;base64,{}", BASE64_STANDARD.encode(jpeg)));
        }
        Ok(urls)
    }
}

/// A strip is twice as high as it is wide, or higher if it then needs no shrinking.
fn count_strips(width: u32, height: u32) -> u32 {
    if height <= LONGEST_EDGE || height / LONG_PAGE < width {
        return 1;
    }
    let unshrunk = LONGEST_EDGE * LEEWAY / (LEEWAY + 2);
    height.div_ceil(unshrunk.max(2 * width)).min(MAX_STRIPS)
}

/// The strips do not overlap, because a model would then list some items twice.
fn cut_into_strips(page: RgbImage, strips: u32) -> Vec<RgbImage> {
    if strips == 1 {
        return vec![page];
    }
    let step = page.height() / strips;
    let mut cuts = vec![0];
    for even in (1..strips).map(|strip| strip * step) {
        let nearby = even - step / LEEWAY..=even + step / LEEWAY;
        cuts.push(nearby.min_by_key(|&line| (measure_print(&page, line), line.abs_diff(even))).unwrap_or(even));
    }
    cuts.push(page.height());
    cuts.windows(2).map(|ends| crop_imm(&page, 0, ends[0], page.width(), ends[1] - ends[0]).to_image()).collect()
}

/// How much the brightness changes along a line of pixels.
fn measure_print(page: &RgbImage, line: u32) -> u64 {
    let green = |x: u32| page.get_pixel(x, line)[1];
    (1..page.width()).map(|x| u64::from(green(x).abs_diff(green(x - 1)))).sum()
}

fn shrink(pixels: RgbImage, max_pixels: Option<u64>, images_in_request: usize) -> RgbImage {
    let longest = pixels.width().max(pixels.height());
    let area = f64::from(pixels.width()) * f64::from(pixels.height());
    let allowed = max_pixels.map_or(u32::MAX, |max| (f64::from(longest) * (max as f64 / area).sqrt()) as u32);
    let accepted = if images_in_request > MANY_IMAGES { LONGEST_EDGE_OF_MANY } else { LONGEST_EDGE };
    let edge = allowed.clamp(1, accepted);
    if longest <= edge {
        return pixels;
    }
    let scale = |side: u32| (side as usize * edge as usize).div_ceil(longest as usize);
    quorum_model::resize_bicubic(&pixels, scale(pixels.width()), scale(pixels.height()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_twenty_images_are_sent_smaller() {
        let widths = [20, 21].map(|images| shrink(RgbImage::new(2480, 9), None, images).width());
        assert_eq!(widths, [2048, 2000]);
    }

    #[test]
    fn a_till_roll_is_cut_between_its_lines_and_keeps_its_width() {
        let has_ink = |x: u32, y: u32| y % 70 < 60 && x.is_multiple_of(2);
        let roll = RgbImage::from_fn(60, 9000, |x, y| image::Rgb([if has_ink(x, y) { 0 } else { 255 }; 3]));
        let strips = cut_into_strips(roll.clone(), count_strips(60, 9000));
        assert_eq!(strips.len(), 5);
        assert!(strips[1..].iter().all(|strip| measure_print(strip, 0) == 0));
        let sent = Vec::from_iter(strips.into_iter().flat_map(|strip| shrink(strip, None, 5).into_raw()));
        assert!(sent == *roll);
        assert_eq!(count_strips(3024, 4032), 1);
    }
}
