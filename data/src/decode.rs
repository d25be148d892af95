//! Encoded bytes to RGB, under limits that are checked before anything is allocated; they bound the work too, and no
//! clock decides, so that every machine refuses the same images. The result matches Pillow with transformers: the high
//! byte of 16-bit colours, alpha composited on white, EXIF orientation applied. It differs where Pillow would lose the
//! image: 16-bit grey is scaled and not clipped, and an image that white would blank gets a black ground.

mod jpeg;

use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageFormat, ImageReader, RgbImage};
use quorum_core::config::DataSection;
use std::io::Cursor;

/// What an image may be at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Width × height.
    pub max_pixels: u64,
    /// Encoded bytes.
    pub max_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_pixels: 64 << 20, max_bytes: 32 << 20 }
    }
}

impl From<&DataSection> for Limits {
    fn from(section: &DataSection) -> Self {
        Self { max_pixels: section.max_image_pixels, max_bytes: section.max_image_bytes }
    }
}

/// Why an image cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the image has {bytes} bytes, more than data.max_image_bytes = {max}")]
    TooManyBytes { bytes: u64, max: u64 },
    #[error("the image has {width} × {height} pixels, more than data.max_image_pixels = {max}")]
    TooManyPixels { width: u32, height: u32, max: u64 },
    #[error(
        "the image has {width} × {height} pixels in {scans} scans: more work than {MAX_SCANS} scans of \
         data.max_image_pixels = {max}"
    )]
    TooMuchWork { width: u32, height: u32, scans: u64, max: u64 },
    #[error("not a readable PNG, JPEG, WebP, GIF or BMP image ({0})")]
    Unreadable(String),
}

/// Scans of the largest allowed image that a JPEG may take; smaller ones may take more.
/// Progressive files have about ten.
const MAX_SCANS: u64 = 16;

/// Decodes a PNG, JPEG, WebP, GIF or BMP file; of an animation the first frame.
///
/// # Errors
/// A limit is exceeded or the decoder fails, and the error names which. Never panics on damaged bytes.
pub fn decode(bytes: &[u8], limits: &Limits) -> Result<RgbImage, DecodeError> {
    guarded(|| {
        let mut decoder = open(bytes, limits)?;
        let orientation = read_orientation(&mut decoder);
        let mut picture = DynamicImage::from_decoder(decoder).map_err(unreadable)?;
        picture.apply_orientation(orientation);
        Ok(to_rgb(picture))
    })
}

/// White, unless nothing of the image would show on it.
fn choose_ground(picture: &DynamicImage) -> u8 {
    const NEARLY_WHITE: u8 = 240;

    let pixels = || image::GenericImageView::pixels(picture).map(|(_, _, pixel)| pixel.0);
    let vanishes = |[r, g, b, alpha]: [u8; 4]| blend(r.min(g).min(b), alpha, u8::MAX) >= NEARLY_WHITE;
    let is_blank = picture.color().has_alpha() && pixels().all(vanishes) && pixels().any(|[.., alpha]| alpha > 0);
    if is_blank { 0 } else { u8::MAX }
}

/// Finds whatever [`decode`] would refuse, and gives the width and height that it would.
///
/// # Errors
/// As [`decode`].
pub fn check(bytes: &[u8], limits: &Limits) -> Result<(u32, u32), DecodeError> {
    match jpeg::keep_top(bytes) {
        Some(top) if decode(&top, limits).is_ok() => dimensions(bytes, limits),
        _ => decode(bytes, limits).map(|image| image.dimensions()),
    }
}

/// Width and height in pixels as [`decode`] would give them, turned. No pixel is read.
///
/// # Errors
/// As [`decode`], as far as the header shows.
pub fn dimensions(bytes: &[u8], limits: &Limits) -> Result<(u32, u32), DecodeError> {
    use Orientation::{Rotate90, Rotate90FlipH, Rotate270, Rotate270FlipH};
    guarded(|| {
        let mut decoder = open(bytes, limits)?;
        let (width, height) = decoder.dimensions();
        match read_orientation(&mut decoder) {
            Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH => Ok((height, width)),
            _ => Ok((width, height)),
        }
    })
}

/// Damaged metadata counts as upright.
fn read_orientation(decoder: &mut impl ImageDecoder) -> Orientation {
    decoder.orientation().unwrap_or(Orientation::NoTransforms)
}

/// A decoder that panics has met a damaged image.
fn guarded<T>(work: impl FnOnce() -> Result<T, DecodeError>) -> Result<T, DecodeError> {
    let failed = |_| Err(DecodeError::Unreadable("the decoder failed".to_string()));
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(failed)
}

fn unreadable(error: image::ImageError) -> DecodeError {
    DecodeError::Unreadable(error.to_string().split_whitespace().collect::<Vec<_>>().join(" "))
}

fn few_enough(bytes: &[u8], limits: &Limits) -> Result<(), DecodeError> {
    let bytes = bytes.len() as u64;
    let max = limits.max_bytes;
    if bytes > max { Err(DecodeError::TooManyBytes { bytes, max }) } else { Ok(()) }
}

fn open<'a>(bytes: &'a [u8], limits: &Limits) -> Result<Box<dyn ImageDecoder + 'a>, DecodeError> {
    few_enough(bytes, limits)?;
    let mut reader = ImageReader::new(Cursor::new(bytes))
        .with_guessed_format()
        .map_err(|e| DecodeError::Unreadable(e.to_string()))?;
    let format = reader.format();
    // The widest pixel is RGBA with 16 bits; the pixel limit itself is checked on the header below.
    let mut allowed = image::Limits::default();
    allowed.max_alloc = Some(limits.max_pixels.saturating_mul(8).saturating_add(1 << 20));
    reader.limits(allowed);
    let decoder = reader.into_decoder().map_err(unreadable)?;
    let (width, height) = decoder.dimensions();
    let pixels = u64::from(width) * u64::from(height);
    let max = limits.max_pixels;
    if pixels > max {
        return Err(DecodeError::TooManyPixels { width, height, max });
    }
    if pixels == 0 {
        return Err(DecodeError::Unreadable(format!("{width} × {height} pixels")));
    }
    if format == Some(ImageFormat::Jpeg) {
        let truncated = || DecodeError::Unreadable("the JPEG file is truncated: it has no end marker".to_string());
        let scans = jpeg::count_scans(bytes).ok_or_else(truncated)?;
        if scans.saturating_mul(pixels) > max.saturating_mul(MAX_SCANS) {
            return Err(DecodeError::TooMuchWork { width, height, scans, max });
        }
    }
    Ok(Box::new(decoder))
}

/// Any pixel type to RGB with 8 bits.
fn to_rgb(picture: DynamicImage) -> RgbImage {
    let width = picture.width();
    let height = picture.height();
    let picture = match picture {
        DynamicImage::ImageRgb8(p) => return p,
        other => other,
    };
    let ground = choose_ground(&picture);
    let on_ground = |value, alpha| blend(value, alpha, ground);
    let pixels: Vec<u8> = match &picture {
        DynamicImage::ImageLuma8(p) => p.as_raw().iter().flat_map(|v| [*v; 3]).collect(),
        DynamicImage::ImageLumaA8(p) => p.as_raw().chunks_exact(2).flat_map(|c| [on_ground(c[0], c[1]); 3]).collect(),
        DynamicImage::ImageRgba8(p) => {
            p.as_raw().chunks_exact(4).flat_map(|c| [0, 1, 2].map(|i| on_ground(c[i], c[3]))).collect()
        }
        DynamicImage::ImageLuma16(p) => narrow_samples(p.as_raw()).into_iter().flat_map(|v| [v; 3]).collect(),
        DynamicImage::ImageLumaA16(p) => {
            p.as_raw().chunks_exact(2).flat_map(|c| [on_ground(high(c[0]), high(c[1])); 3]).collect()
        }
        DynamicImage::ImageRgb16(p) => p.as_raw().iter().map(|v| high(*v)).collect(),
        DynamicImage::ImageRgba16(p) => {
            p.as_raw().chunks_exact(4).flat_map(|c| [0, 1, 2].map(|i| on_ground(high(c[i]), high(c[3])))).collect()
        }
        other => other.to_rgb8().into_raw(),
    };
    RgbImage::from_raw(width, height, pixels).unwrap_or_else(|| picture.to_rgb8())
}

/// Keeps the highest 8 bits that are in use, since a sensor of 12 bits would otherwise give a black image.
pub fn narrow_samples(samples: &[u16]) -> Vec<u8> {
    let brightest = samples.iter().copied().max().unwrap_or_default();
    let shift = u8::BITS.saturating_sub(brightest.leading_zeros());
    samples.iter().map(|sample| (sample >> shift) as u8).collect()
}

/// Pillow reads other 16-bit samples by their high byte.
fn high(sample: u16) -> u8 {
    (sample >> 8) as u8
}

/// `value` over `ground` with coverage `alpha`, with the rounding of PIL's `paste`.
fn blend(value: u8, alpha: u8, ground: u8) -> u8 {
    let sum = u32::from(value) * u32::from(alpha) + u32::from(ground) * (255 - u32::from(alpha)) + 128;
    (((sum >> 8) + sum) >> 8) as u8
}

#[cfg(test)]
mod tests;
