//! Black-and-white pages in the encodings of fax machines, which most office scanners use too.

use super::{Decoded, TiffDecoder, has_reversed_bits, read_tag};
use hayro_ccitt::{DecodeSettings, EncodingMode};
use image::{DynamicImage, GrayImage};
use tiff::tags::Tag;

/// Values of the tag `Compression`.
const HUFFMAN: u32 = 2;
const GROUP_3: u32 = 3;
const GROUP_4: u32 = 4;
const GROUP_3_OPTIONS: Tag = Tag::Unknown(292);
const BLACK_IS_ZERO: u32 = 1;

pub(super) fn find_encoding(decoder: &mut TiffDecoder) -> Option<EncodingMode> {
    let is_two_dimensional = read_tag(decoder, GROUP_3_OPTIONS).is_some_and(|options| options & 1 == 1);
    match read_tag(decoder, Tag::Compression)? {
        GROUP_3 if is_two_dimensional => Some(EncodingMode::Group3_2D),
        HUFFMAN | GROUP_3 => Some(EncodingMode::Group3_1D),
        GROUP_4 => Some(EncodingMode::Group4),
        _ => None,
    }
}

/// `file` is the whole TIFF.
pub(super) fn decode(decoder: &mut TiffDecoder, file: &[u8], encoding: EncodingMode) -> Decoded<DynamicImage> {
    let (width, height) = decoder.dimensions()?;
    let compression = read_tag(decoder, Tag::Compression);
    let strip_rows = read_tag(decoder, Tag::RowsPerStrip).unwrap_or(height).max(1);
    let starts = decoder.get_tag_u64_vec(Tag::StripOffsets)?;
    let lengths = decoder.get_tag_u64_vec(Tag::StripByteCounts)?;
    let is_inverted = read_tag(decoder, Tag::PhotometricInterpretation) == Some(BLACK_IS_ZERO);
    let mut page = FaxPage { width, first_colour: if is_inverted { 0 } else { u8::MAX }, pixels: Vec::new() };
    for (top, (start, length)) in (0..height).step_by(strip_rows as usize).zip(starts.into_iter().zip(lengths)) {
        let mut strip =
            file.get(start as usize..start.saturating_add(length) as usize).ok_or("it is cut off")?.to_vec();
        if has_reversed_bits(decoder) {
            strip = strip.into_iter().map(u8::reverse_bits).collect();
        }
        let settings = DecodeSettings {
            columns: width,
            rows: strip_rows.min(height - top),
            end_of_block: true,
            end_of_line: compression == Some(GROUP_3),
            rows_are_byte_aligned: compression == Some(HUFFMAN),
            encoding,
            strict: true,
            cancel: None,
        };
        hayro_ccitt::decode(&strip, &mut page, &settings).map_err(|error| error.to_string())?;
    }
    Ok(GrayImage::from_raw(width, height, page.pixels).ok_or("some lines are missing")?.into())
}

struct FaxPage {
    width: u32,
    /// The grey level with which each line begins.
    first_colour: u8,
    pixels: Vec<u8>,
}

impl hayro_ccitt::Decoder for FaxPage {
    fn push_row(&mut self, changes: &[u32]) {
        let start = self.pixels.len();
        let mut colour = self.first_colour;
        for &end in changes.iter().chain([&self.width]) {
            self.pixels.resize(start + end.min(self.width) as usize, colour);
            colour = !colour;
        }
    }
}
