//! Joins a TIFF's strips or tiles. `tiff` is reliable only where it reads such a chunk in one piece: it garbles the
//! colours when it drops a channel, and loses its place in LZW when it reads a tile line by line. So it gets each of
//! those chunks as a file of its own.

use super::{Decoded, TiffDecoder, read_tag};
use std::io::Cursor;
use tiff::decoder::{ChunkType, Decoder, DecodingResult, Limits};
use tiff::tags::{ByteOrder, Tag, Type};

/// Values of the tag `Compression`.
const LZW: u32 = 5;
const JPEG: u32 = 7;
/// Where the data begins in a chunk's own file, with room for the tags before it.
const DATA_START: u32 = 256;

/// As [`Decoder::read_image`]. `file` is the whole TIFF.
pub(super) fn read_image(decoder: &mut TiffDecoder, file: &[u8]) -> Decoded<DecodingResult> {
    let kept_channels = u32::from(decoder.colortype()?.num_samples());
    let channels = read_tag(decoder, Tag::SamplesPerPixel).unwrap_or(1);
    let drops_channels = channels > kept_channels;
    let has_tiles = decoder.get_chunk_type() == ChunkType::Tile;
    match read_tag(decoder, Tag::Compression) {
        Some(JPEG) if drops_channels && has_tiles => Err("its JPEG tiles have an extra channel".into()),
        Some(JPEG) => Ok(decoder.read_image()?),
        Some(LZW) if has_tiles => join_chunks(decoder, file, channels),
        _ if drops_channels => join_chunks(decoder, file, channels),
        _ => Ok(decoder.read_image()?),
    }
}

fn join_chunks(decoder: &mut TiffDecoder, file: &[u8], channels: u32) -> Decoded<DecodingResult> {
    let colour = decoder.colortype()?;
    let stored_bits = usize::from(colour.bit_depth()) * channels as usize;
    let kept_bits = usize::from(colour.bit_depth()) * usize::from(colour.num_samples());
    if kept_bits < stored_bits && !colour.bit_depth().is_multiple_of(8) {
        return Err(format!("its colours are {colour:?}").into());
    }
    let width = decoder.dimensions()?.0 as usize;
    let (chunk_width, chunk_height) = decoder.chunk_dimensions();
    let chunks_across = width.div_ceil(chunk_width as usize);
    let line_bytes = (width * kept_bits).div_ceil(8);
    let chunk_line_bytes = (chunk_width as usize * kept_bits).div_ceil(8);

    let mut image = DecodingResult::U8(Vec::new());
    image.resize_to(&decoder.image_buffer_layout()?, &Limits::unlimited())?;
    let mut buffer = image.as_buffer(0);
    let mut chunks = list_chunks(decoder, file)?.into_iter();
    for band in buffer.as_bytes_mut().chunks_mut(line_bytes.saturating_mul(chunk_height as usize)) {
        for column in 0..chunks_across {
            let chunk = chunks.next().ok_or("some pixels are missing")?;
            let mut pixels = decode_chunk(decoder, chunk, (band.len() / line_bytes) as u32)?;
            if kept_bits < stored_bits {
                pixels = pixels.chunks_exact(stored_bits / 8).flat_map(|all| &all[..kept_bits / 8]).copied().collect();
            }
            let left = column * chunk_line_bytes;
            let length = chunk_line_bytes.min(line_bytes - left);
            for (line, part) in band.chunks_exact_mut(line_bytes).zip(pixels.chunks_exact(chunk_line_bytes)) {
                line[left..left + length].copy_from_slice(&part[..length]);
            }
        }
    }
    Ok(image)
}

fn list_chunks<'a>(decoder: &mut TiffDecoder, file: &'a [u8]) -> Decoded<Vec<&'a [u8]>> {
    let (starts, lengths) = match decoder.get_chunk_type() {
        ChunkType::Strip => (Tag::StripOffsets, Tag::StripByteCounts),
        ChunkType::Tile => (Tag::TileOffsets, Tag::TileByteCounts),
    };
    let mut chunks = Vec::new();
    for (start, length) in decoder.get_tag_u64_vec(starts)?.into_iter().zip(decoder.get_tag_u64_vec(lengths)?) {
        chunks.push(file.get(start as usize..start.saturating_add(length) as usize).ok_or("it is cut off")?);
    }
    Ok(chunks)
}

/// The first lines of a chunk, with all channels.
fn decode_chunk(decoder: &mut TiffDecoder, chunk: &[u8], lines: u32) -> Decoded<Vec<u8>> {
    // No channel of a grey image is dropped.
    let is_black_zero = read_tag(decoder, Tag::PhotometricInterpretation) != Some(0);
    let mut tags = vec![
        (Tag::ImageWidth, decoder.chunk_dimensions().0),
        (Tag::ImageLength, lines),
        (Tag::BitsPerSample, decoder.colortype()?.bit_depth().into()),
        (Tag::PhotometricInterpretation, is_black_zero.into()),
        (Tag::StripOffsets, DATA_START),
        (Tag::StripByteCounts, chunk.len().try_into()?),
    ];
    for tag in [Tag::Compression, Tag::SamplesPerPixel, Tag::Predictor] {
        tags.extend(read_tag(decoder, tag).map(|value| (tag, value)));
    }
    let file = write_file(decoder.byte_order(), &tags, chunk);
    let mut samples = Decoder::new(Cursor::new(file))?.with_limits(Limits::unlimited()).read_image()?;
    Ok(samples.as_buffer(0).as_bytes().to_vec())
}

/// The encoder of `tiff` writes only this machine's byte order.
fn write_file(order: ByteOrder, tags: &[(Tag, u32)], data: &[u8]) -> Vec<u8> {
    let is_big_endian = order == ByteOrder::BigEndian;
    let to_short = if is_big_endian { u16::to_be_bytes } else { u16::to_le_bytes };
    let to_long = if is_big_endian { u32::to_be_bytes } else { u32::to_le_bytes };
    let header = if is_big_endian { b"MM\0*\0\0\0\x08" } else { b"II*\0\x08\0\0\0" };
    let mut file = header.to_vec();
    file.extend(to_short(tags.len() as u16));
    for &(tag, value) in tags {
        file.extend(to_short(tag.to_u16()));
        file.extend(to_short(Type::LONG.to_u16()));
        file.extend(to_long(1));
        file.extend(to_long(value));
    }
    file.resize(DATA_START as usize, 0);
    file.extend(data);
    file
}

#[cfg(test)]
mod tests {
    use crate::Document;
    use crate::tiff::TiffPages;

    /// `tifffile` wrote the pages: RGB with extra channels in strips and tiles, of 8 and 16 bits, with and without a
    /// predictor, and then LZW tiles in RGB, inverted grey and one bit.
    #[test]
    fn extra_channels_and_tiles_leave_the_pixels_as_they_are() {
        let mut pages = TiffPages::open(include_bytes!("chunks.tif")).unwrap();
        assert_eq!(pages.count_pages(), 7);
        for index in 0..7 {
            let ink = if index < 5 { [200, 30, 90] } else { [0; 3] };
            let paint = |x, y| image::Rgb(if x < 20 && y < 18 { ink } else { [255; 3] });
            assert!(pages.render(index, 1000).unwrap().to_rgb8() == image::RgbImage::from_fn(27, 21, paint), "{index}");
        }
    }
}
