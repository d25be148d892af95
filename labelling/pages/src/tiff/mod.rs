//! Decodes the pages of a TIFF, upright and with square pixels.

mod chunks;
mod fax;
mod samples;

use crate::{Document, check_pixels};
use image::DynamicImage;
use image::imageops::FilterType;
use image::metadata::Orientation;
use std::error::Error;
use std::io::Cursor;
use tiff::decoder::ifd::Value;
use tiff::decoder::{Decoder, Limits};
use tiff::tags::Tag;

/// Bits of the tag `NewSubfileType`.
const THUMBNAIL: u32 = 1;
const MASK: u32 = 1 << 2;
/// A fax's pixels are up to this many times as high as they are wide, or as wide as high.
const MAX_STRETCH: f64 = 4.5;

type TiffDecoder<'a> = Decoder<Cursor<&'a [u8]>>;
type Decoded<T> = Result<T, Box<dyn Error>>;

pub(crate) struct TiffPages<'a> {
    bytes: &'a [u8],
    decoder: TiffDecoder<'a>,
    /// The indices of the file's images that are pages.
    pages: Vec<usize>,
}

impl<'a> TiffPages<'a> {
    pub fn open(bytes: &'a [u8]) -> Result<Self, String> {
        Self::list_pages(bytes).map_err(explain)
    }

    fn list_pages(bytes: &'a [u8]) -> Decoded<Self> {
        // The pixels are counted before they are decoded, and the process has a limit of its own.
        let mut decoder = Decoder::new(Cursor::new(bytes))?.with_limits(Limits::unlimited());
        let mut images = Vec::new();
        loop {
            let (width, _) = decoder.dimensions()?;
            images.push((width, read_tag(&mut decoder, Tag::NewSubfileType).unwrap_or_default()));
            if !decoder.more_images() {
                break;
            }
            decoder.next_image()?;
        }
        // Some scanners call a page of the full size a thumbnail.
        let full_widths = images.iter().filter(|(_, kind)| kind & THUMBNAIL == 0).map(|(width, _)| *width);
        let narrowest = full_widths.min().unwrap_or_default();
        let is_page = |&(width, kind): &(u32, u32)| kind & MASK == 0 && (kind & THUMBNAIL == 0 || width >= narrowest);
        let pages = (0..images.len()).filter(|&index| is_page(&images[index])).collect();
        Ok(Self { bytes, decoder, pages })
    }

    /// The size at which the current image has square pixels.
    fn find_size(&mut self) -> Decoded<(u32, u32)> {
        let (width, height) = self.decoder.dimensions()?;
        let [across, down] = [Tag::XResolution, Tag::YResolution].map(|tag| match self.decoder.get_tag(tag) {
            Ok(Value::Rational(pixels, length)) => f64::from(pixels) / f64::from(length),
            _ => f64::NAN,
        });
        let stretch = |side: u32, factor: f64| {
            if (1.1..MAX_STRETCH).contains(&factor) { (f64::from(side) * factor).round() as u32 } else { side }
        };
        Ok((stretch(width, down / across), stretch(height, across / down)))
    }
}

impl Document for TiffPages<'_> {
    fn count_pages(&self) -> usize {
        self.pages.len()
    }

    fn render(&mut self, index: usize, max_pixels: u64) -> Result<DynamicImage, String> {
        self.decoder.seek_to_image(self.pages[index]).map_err(explain)?;
        let (width, height) = self.find_size().map_err(explain)?;
        check_pixels(width, height, max_pixels)?;
        let decoded = match fax::find_encoding(&mut self.decoder) {
            Some(encoding) => fax::decode(&mut self.decoder, self.bytes, encoding),
            None => samples::decode(&mut self.decoder, self.bytes),
        };
        let mut image = decoded.map_err(explain)?;
        if image.width() != width || image.height() != height {
            image = image.resize_exact(width, height, FilterType::Triangle);
        }
        let orientation =
            read_tag(&mut self.decoder, Tag::Orientation).and_then(|code| Orientation::from_exif(code as u8));
        image.apply_orientation(orientation.unwrap_or(Orientation::NoTransforms));
        Ok(image)
    }
}

fn read_tag(decoder: &mut TiffDecoder, tag: Tag) -> Option<u32> {
    decoder.get_tag_unsigned(tag).ok()
}

/// Whether each byte has its bits in reverse order.
fn has_reversed_bits(decoder: &mut TiffDecoder) -> bool {
    read_tag(decoder, Tag::FillOrder) == Some(2)
}

fn explain(error: impl std::fmt::Display) -> String {
    format!("it is damaged, or a kind of TIFF that is not read ({error}); save it again in 8-bit RGB, or as a PDF")
}
