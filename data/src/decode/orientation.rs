//! How a picture is turned: the Orientation of its EXIF block, else of its XMP packet, as Pillow's `exif_transpose`
//! finds them. Damage counts as upright.

use super::png;
use image::metadata::Orientation;
use std::borrow::Cow;
use std::io::Read;

const ORIENTATION: u16 = 0x0112;
/// Inflated bytes of a text chunk that are looked at.
const MAX_TEXT: u64 = 1 << 20;
const EXIF: &[u8] = b"Exif\0\0";
const XMP_OF_JPEG: &[u8] = b"http://ns.adobe.com/xap/1.0/\0";

/// The turn that a file asks for.
pub(super) fn read(bytes: &[u8]) -> Orientation {
    let found = match bytes {
        [0xff, 0xd8, ..] => find_in_jpeg(bytes),
        _ if bytes.starts_with(png::SIGNATURE) => find_in_png(bytes),
        _ if bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP") => find_in_webp(bytes),
        _ => Metadata::default(),
    };
    let declared = found.exif.as_deref().and_then(parse_exif).or_else(|| found.xmp.as_deref().and_then(parse_xmp));
    declared.and_then(Orientation::from_exif).unwrap_or(Orientation::NoTransforms)
}

/// The metadata blocks of a file that may contain its orientation.
#[derive(Default)]
struct Metadata<'a> {
    exif: Option<Cow<'a, [u8]>>,
    xmp: Option<Cow<'a, [u8]>>,
}

/// Segments before the first scan.
fn find_in_jpeg(bytes: &[u8]) -> Metadata<'_> {
    let mut found = Metadata::default();
    let mut at = 2;
    while let Some(&[0xff, marker]) = bytes.get(at..at + 2) {
        if marker == 0xff {
            at += 1;
            continue;
        }
        let Some(&[high, low]) = bytes.get(at + 2..at + 4).filter(|_| marker != 0xda) else { break };
        let end = at + 2 + usize::from(u16::from_be_bytes([high, low])).max(2);
        let Some(data) = bytes.get(at + 4..end) else { break };
        if let Some(block) = data.strip_prefix(EXIF).filter(|_| marker == 0xe1) {
            // A long block goes on in the next segment.
            found.exif.get_or_insert_default().to_mut().extend_from_slice(block);
        } else if let Some(packet) = data.strip_prefix(XMP_OF_JPEG).filter(|_| marker == 0xe1) {
            found.xmp = Some(packet.into());
        }
        at = end;
    }
    found
}

fn find_in_png(bytes: &[u8]) -> Metadata<'_> {
    let mut found = Metadata::default();
    let mut profile = None;
    for chunk in png::chunks(bytes) {
        let data = bytes.get(chunk.data).unwrap_or_default();
        let text = |key: &[u8]| data.strip_prefix(key)?.strip_prefix(b"\0");
        match &chunk.name {
            b"eXIf" => found.exif = Some(data.into()),
            b"iTXt" => found.xmp = text(b"XML:com.adobe.xmp").and_then(international).or(found.xmp),
            b"tEXt" => profile = text(b"Raw profile type exif").map(Cow::from).or(profile),
            b"zTXt" => {
                let packed = text(b"Raw profile type exif").and_then(|t| t.get(1..));
                profile = packed.map(|t| inflate(t).into()).or(profile);
            }
            _ => {}
        }
    }
    found.exif = found.exif.or_else(|| profile.as_deref().and_then(hex).map(Cow::from));
    found
}

/// The text of an `iTXt` chunk, behind its key.
fn international(rest: &[u8]) -> Option<Cow<'_, [u8]>> {
    let (flags, rest) = rest.split_at_checked(2)?;
    let text = rest.splitn(3, |byte| *byte == 0).nth(2)?;
    Some(if flags.first() == Some(&1) { inflate(text).into() } else { text.into() })
}

/// As far as it goes.
fn inflate(packed: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    let _ = flate2::read::ZlibDecoder::new(packed).take(MAX_TEXT).read_to_end(&mut text);
    text
}

/// ImageMagick's way: a blank line, a name, a length, then hexadecimal digits.
fn hex(profile: &[u8]) -> Option<Vec<u8>> {
    let lines = profile.split(|byte| *byte == b'\n').skip(3);
    let digits: Vec<u8> = lines.flatten().filter_map(|d| Some(char::from(*d).to_digit(16)? as u8)).collect();
    Some(digits.chunks_exact(2).map(|pair| pair.iter().fold(0, |n, d| n << 4 | d)).collect())
        .filter(|d: &Vec<u8>| !d.is_empty())
}

fn find_in_webp(bytes: &[u8]) -> Metadata<'_> {
    let mut found = Metadata::default();
    let mut at = 12;
    while let Some(&[a, b, c, d, e, f, g, h]) = bytes.get(at..at + 8) {
        let length = u32::from_le_bytes([e, f, g, h]) as usize;
        let Some(data) = (at + 8).checked_add(length).and_then(|end| bytes.get(at + 8..end)) else { break };
        match &[a, b, c, d] {
            b"EXIF" => found.exif = Some(data.into()),
            b"XMP " => found.xmp = Some(data.into()),
            _ => {}
        }
        at += 8 + length + length % 2;
    }
    found
}

/// `tiff:Orientation="6"` or `<tiff:Orientation>6<`.
fn parse_xmp(packet: &[u8]) -> Option<u8> {
    const NAME: &[u8] = b"tiff:Orientation";
    let occurrences = packet.windows(NAME.len()).enumerate().filter(|(_, w)| *w == NAME);
    occurrences.filter_map(|(at, _)| packet.get(at + NAME.len()..)).find_map(|rest| {
        let value = rest.strip_prefix(b"=\"").or_else(|| rest.strip_prefix(b">"))?;
        value.first().filter(|d| d.is_ascii_digit()).map(|d| d - b'0')
    })
}

/// The value of the tag, 0 if it stands there as something that is no number; `None` if it does not stand there.
fn parse_exif(block: &[u8]) -> Option<u8> {
    let tiff = Tiff::new(block.strip_prefix(EXIF).unwrap_or(block))?;
    let directory = tiff.number(4, 4)?;
    let entries = tiff.number(directory, 2)?;
    let entry =
        (0..entries).map(|i| directory + 2 + 12 * i).find(|e| tiff.number(*e, 2) == Some(ORIENTATION.into()))?;
    let kind = tiff.number(entry + 2, 2)?;
    let count = tiff.number(entry + 4, 4)?;
    let value = |at: usize| match kind {
        6 => tiff.number(at, 1),
        3 | 8 => tiff.number(at, 2),
        4 | 9 => tiff.number(at, 4),
        5 | 10 => {
            let over = tiff.number(at, 4)?;
            let under = tiff.number(at + 4, 4)?;
            over.checked_div(under).filter(|n| n * under == over)
        }
        11 => {
            let value = f32::from_bits(u32::try_from(tiff.number(at, 4)?).ok()?);
            (1..=8).find(|n| *n as f32 == value)
        }
        _ => None,
    };
    let size = match kind {
        6 => 1,
        3 | 8 => 2,
        4 | 9 | 11 => 4,
        _ => 8,
    };
    let inside = count.saturating_mul(size) <= 4;
    let at = if inside { Some(entry + 8) } else { tiff.number(entry + 8, 4) };
    Some(at.and_then(value).and_then(|v| u8::try_from(v).ok()).unwrap_or(0))
}

/// Numbers of a TIFF block in its byte order.
struct Tiff<'a> {
    bytes: &'a [u8],
    big: bool,
}

impl<'a> Tiff<'a> {
    fn new(bytes: &'a [u8]) -> Option<Self> {
        let big = match bytes.get(..4)? {
            b"II*\0" => false,
            b"MM\0*" => true,
            _ => return None,
        };
        Some(Self { bytes, big })
    }

    /// The unsigned number of `size` bytes.
    fn number(&self, at: usize, size: usize) -> Option<usize> {
        let bytes = self.bytes.get(at..at.checked_add(size)?)?.iter();
        let push = |n: usize, byte: &u8| n << 8 | usize::from(*byte);
        Some(if self.big { bytes.fold(0, push) } else { bytes.rev().fold(0, push) })
    }
}
