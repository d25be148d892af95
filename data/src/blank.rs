//! An image with nothing on it, to ask a question without what it is about.

use crate::decode::{DecodeError, Limits};
use crate::record::ImageBytes;
use image::{ImageFormat, Rgb, RgbImage};
use std::io::Cursor;

/// Mid-grey.
const GREY: Rgb<u8> = Rgb([127; 3]);

/// A grey image of the same size, which gives a prompt of the same length.
///
/// # Errors
/// The size cannot be read, or is beyond the limits.
pub fn blank(image: &ImageBytes, limits: &Limits) -> Result<ImageBytes, DecodeError> {
    let (width, height) = image.dimensions(limits)?;
    let mut bytes = Cursor::new(Vec::new());
    let written = RgbImage::from_pixel(width, height, GREY).write_to(&mut bytes, ImageFormat::Png);
    written.map_err(|e| DecodeError::Unreadable(e.to_string()))?;
    Ok(ImageBytes::new(bytes.into_inner(), None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode::decode;

    #[test]
    fn a_blank_image_has_the_size_and_nothing_else() {
        let mut bytes = Cursor::new(Vec::new());
        let drawn = RgbImage::from_fn(7, 3, |x, y| Rgb([x as u8 * 30, y as u8 * 80, 9]));
        drawn.write_to(&mut bytes, ImageFormat::Png).unwrap();
        let limits = Limits::default();
        let grey = decode(&blank(&ImageBytes::new(bytes.into_inner(), None), &limits).unwrap().bytes, &limits).unwrap();
        assert_eq!(grey.dimensions(), (7, 3));
        assert!(grey.pixels().all(|p| *p == GREY));
        assert!(blank(&ImageBytes::new(*b"no image", None), &limits).is_err());
    }
}
