//! Turns a TIFF's samples into grey or colour pixels of 8 bits.

use super::{Decoded, TiffDecoder, chunks, has_reversed_bits, read_tag};
use image::{DynamicImage, GrayImage, RgbImage, RgbaImage};
use quorum_data::decode::narrow_samples;
use tiff::ColorType;
use tiff::decoder::DecodingResult;
use tiff::tags::Tag;

/// `file` is the whole TIFF.
pub(super) fn decode(decoder: &mut TiffDecoder, file: &[u8]) -> Decoded<DynamicImage> {
    let (width, height) = decoder.dimensions()?;
    let colour = decoder.colortype()?;
    if has_reversed_bits(decoder) {
        return Err("its bits are in reverse order".into());
    }
    if read_tag(decoder, Tag::PlanarConfiguration) == Some(2) && !matches!(colour, ColorType::Gray(_)) {
        return Err("its colours are stored apart".into());
    }
    let is_white_zero = read_tag(decoder, Tag::PhotometricInterpretation) == Some(0);
    let is_black_zero = read_tag(decoder, Tag::PhotometricInterpretation) == Some(1);
    let samples = match chunks::read_image(decoder, file)? {
        DecodingResult::U8(samples) => samples,
        // The decoder has inverted all 16 bits, also those that are not in use.
        DecodingResult::U16(samples) if is_white_zero => {
            let stored = Vec::from_iter(samples.iter().map(|sample| !sample));
            narrow_samples(&stored).iter().map(|level| !level).collect()
        }
        DecodingResult::U16(samples) => narrow_samples(&samples),
        _ => return Err("its samples are no whole numbers from 0 to 65,535".into()),
    };
    let from_grey = |samples| GrayImage::from_raw(width, height, samples).map(DynamicImage::from);
    let from_rgb = |samples| RgbImage::from_raw(width, height, samples).map(DynamicImage::from);
    let image = match colour {
        ColorType::Gray(bits @ (1 | 2 | 4)) => from_grey(unpack_grey(&samples, width as usize, bits.into())),
        ColorType::Gray(8 | 16) => from_grey(samples),
        ColorType::Multiband { bit_depth: 8 | 16, num_samples: 2 } if is_black_zero => {
            let has_alpha = matches!(read_tag(decoder, Tag::ExtraSamples), Some(1 | 2));
            let to_rgba = |&[grey, alpha]: &[u8; 2]| [grey, grey, grey, if has_alpha { alpha } else { u8::MAX }];
            let pixels = samples.as_chunks().0.iter().flat_map(to_rgba).collect();
            RgbaImage::from_raw(width, height, pixels).map(DynamicImage::from)
        }
        ColorType::RGB(8 | 16) => from_rgb(samples),
        ColorType::RGBA(8 | 16) => RgbaImage::from_raw(width, height, samples).map(DynamicImage::from),
        ColorType::CMYK(8) => from_rgb(samples.as_chunks().0.iter().flat_map(convert_cmyk).collect()),
        ColorType::YCbCr(8) => from_rgb(samples.as_chunks().0.iter().flat_map(convert_ycbcr).collect()),
        other => return Err(format!("its colours are {other:?}").into()),
    };
    Ok(image.ok_or("some pixels are missing")?)
}

/// Each line begins with a new byte.
fn unpack_grey(packed: &[u8], width: usize, bits: usize) -> Vec<u8> {
    let white = (1 << bits) - 1;
    let mut levels = Vec::new();
    for line in packed.chunks_exact((width * bits).div_ceil(8)) {
        let read = |at: usize| line[at / 8] >> (8 - bits - at % 8) & white;
        levels.extend((0..width).map(|x| read(x * bits) * (u8::MAX / white)));
    }
    levels
}

fn convert_cmyk(&[cyan, magenta, yellow, black]: &[u8; 4]) -> [u8; 3] {
    [cyan, magenta, yellow].map(|ink| (u16::from(!ink) * u16::from(!black) / 255) as u8)
}

/// As JPEG defines it.
fn convert_ycbcr(&[luma, blue, red]: &[u8; 3]) -> [u8; 3] {
    let blue = f32::from(blue) - 128.0;
    let red = f32::from(red) - 128.0;
    [1.402 * red, -0.344 * blue - 0.714 * red, 1.772 * blue].map(|chroma| (f32::from(luma) + chroma + 0.5) as u8)
}
