//! Small copies of images for a report. They are encoded from the pixels, so nothing else of the file survives.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::{DynamicImage, ImageResult};
use quorum_data::decode::{Limits, decode};

const JPEG_QUALITY: u8 = 80;

/// The image as the model saw it, which is upright, as a `data:` URL. `None` if it cannot be decoded.
pub(super) fn make_thumbnail(bytes: &[u8], limits: &Limits, longest_side: u32) -> Option<String> {
    let mut image = DynamicImage::from(decode(bytes, limits).ok()?);
    if image.width().max(image.height()) > longest_side {
        image = image.thumbnail(longest_side, longest_side);
    }
    encode_smaller(&image).ok()
}

/// PNG is smaller for drawings and tiny images, and JPEG for photographs.
fn encode_smaller(image: &DynamicImage) -> ImageResult<String> {
    let mut png = Vec::new();
    image.write_with_encoder(PngEncoder::new(&mut png))?;
    let mut jpeg = Vec::new();
    image.write_with_encoder(JpegEncoder::new_with_quality(&mut jpeg, JPEG_QUALITY))?;
    let (format, bytes) = if png.len() <= jpeg.len() { ("png", png) } else { ("jpeg", jpeg) };
    Ok(format!("data:image/{format};base64,{}", STANDARD.encode(bytes)))
}
