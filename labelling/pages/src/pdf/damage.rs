//! Finds the parts of a PDF that are missing or cut off.

use flate2::bufread::{DeflateDecoder, ZlibDecoder};
use hayro::hayro_syntax::Filter;
use hayro::hayro_syntax::content::TypedIter;
use hayro::hayro_syntax::content::ops::TypedInstruction;
use hayro::hayro_syntax::object::{Array, Dict, Name, ObjectIdentifier, Stream};
use hayro::hayro_syntax::page::{Page, Resources};
use std::collections::HashSet;
use std::io;

/// Ends compressed data that was flushed, but not finished.
const FLUSHED: &[u8] = b"\0\0\xff\xff";
/// `hayro` stops at an operation that it cannot parse. One with this name is appended, to tell that from the end.
const END: &str = "QuorumEnd";

fn find_last(bytes: &[u8], mark: &[u8]) -> Option<usize> {
    bytes.windows(mark.len()).rposition(|window| window == mark)
}

/// A file that is cut off may still open, with fewer pages or without its last changes.
pub(super) fn check_ending(bytes: &[u8]) -> Result<(), String> {
    let end = find_last(bytes, b"%%EOF").or_else(|| find_last(bytes, b"startxref"));
    match end {
        Some(end) if find_last(&bytes[end..], b" obj").is_none() => Ok(()),
        _ => Err("it is cut off; download or copy it again".to_owned()),
    }
}

pub(super) fn check_page(page: &Page) -> Result<(), String> {
    let entries = page.raw();
    let is_there = match entries.get::<Array>(b"Contents") {
        Some(parts) => parts.filter_iter::<Stream>().filter(is_whole).count() == parts.raw_iter().count(),
        None if entries.get_ref(b"Contents").is_none() => true,
        None => entries.get::<Stream>(b"Contents").is_some_and(|all| is_whole(&all) && page.page_stream().is_some()),
    };
    if !is_there {
        return Err("its content is damaged".to_owned());
    }
    let area = page.intersected_crop_box();
    if area.x1 <= area.x0 || area.y1 <= area.y0 {
        return Err("it is cropped to nothing".to_owned());
    }
    for annotation in entries.get::<Array>(b"Annots").iter().flat_map(Array::filter_iter::<Dict>) {
        if let Some(appearance) = annotation.get::<Dict>(b"AP").and_then(|all| all.get::<Stream>(b"N")) {
            check_appearance(&appearance)?;
        }
    }
    check_operations(page.page_stream().unwrap_or_default(), page.resources(), &mut HashSet::new())
}

/// Checks the images of a stamp or a signature. Its fonts may be those of the whole form.
fn check_appearance(appearance: &Stream) -> Result<(), String> {
    let resources = Resources::new(appearance.dict().get(b"Resources").unwrap_or_default());
    let content = appearance.decoded().unwrap_or_default();
    let mut operations = TypedIter::new(&content);
    let mut is_intact = is_whole(appearance);
    while let Some(operation) = operations.next() {
        if let TypedInstruction::XObject(object) = operation {
            is_intact &= resources.get_x_object(object.0).is_some_and(|object| is_whole(&object));
        }
    }
    if is_intact { Ok(()) } else { Err("a stamp, a signature or a form field on it is damaged".to_owned()) }
}

/// Checks the images, forms and fonts that some drawing operations use.
fn check_operations(content: &[u8], resources: &Resources, seen: &mut HashSet<ObjectIdentifier>) -> Result<(), String> {
    let marked = [content, format!("\nn /{END} Do\n").as_bytes()].concat();
    let mut operations = TypedIter::new(&marked);
    let mut missing_font = None;
    while let Some(operation) = operations.next() {
        match operation {
            TypedInstruction::XObject(object) if object.0.as_str() == END => return Ok(()),
            TypedInstruction::XObject(object) => check_object(object.0, resources, seen)?,
            TypedInstruction::TextFont(font) => {
                missing_font = match resources.get_font(font.0) {
                    Some(found) => name_missing_symbols(&found),
                    None => Some(font.0.as_str().to_owned()),
                };
            }
            other => {
                if let Some(font) = missing_font.as_ref().filter(|_| !read_text(&other).trim_ascii().is_empty()) {
                    return Err(format!("its font `{font:.60}` is missing"));
                }
            }
        }
    }
    Err("its content cannot be read to the end".to_owned())
}

/// The name of a font of ticks and boxes that is not embedded. Its substitute would draw letters.
fn name_missing_symbols(font: &Dict) -> Option<String> {
    let name = font.get::<Name>(b"BaseFont")?.as_str().to_owned();
    let descriptor: Dict = font.get(b"FontDescriptor").unwrap_or_default();
    let is_embedded = ["FontFile", "FontFile2", "FontFile3"].iter().any(|key| descriptor.contains_key(key.as_bytes()));
    let has_symbols = name.contains("Wingdings") || name.contains("Webdings");
    // `fonts` checks those that number their glyphs.
    (has_symbols && !is_embedded && !font.contains_key(b"DescendantFonts")).then_some(name)
}

/// The codes of the characters that an operation shows.
pub(super) fn read_text(operation: &TypedInstruction) -> Vec<u8> {
    use hayro::hayro_syntax::object::String as Text;
    match operation {
        TypedInstruction::ShowText(text) => text.0.as_bytes().to_vec(),
        TypedInstruction::NextLineAndShowText(text) => text.0.as_bytes().to_vec(),
        TypedInstruction::ShowTextWithParameters(text) => text.2.as_bytes().to_vec(),
        TypedInstruction::ShowTexts(texts) => {
            texts.0.filter_iter::<Text>().flat_map(|text| text.as_bytes().to_vec()).collect()
        }
        _ => Vec::new(),
    }
}

fn check_object(name: &Name, resources: &Resources, seen: &mut HashSet<ObjectIdentifier>) -> Result<(), String> {
    let fault = || format!("its image or drawing `{:.60}` is missing or damaged", name.as_str());
    let object = resources.get_x_object(name).ok_or_else(fault)?;
    if !seen.insert(object.obj_id()) {
        return Ok(());
    }
    if !is_whole(&object) {
        return Err(fault());
    }
    if object.dict().get::<Name>(b"Subtype").is_none_or(|kind| kind.as_str() != "Form") {
        return Ok(());
    }
    let content = object.decoded().ok().filter(|_| object.dict().contains_key(b"BBox")).ok_or_else(fault)?;
    match object.dict().get::<Dict>(b"Resources") {
        Some(own) => check_operations(&content, &Resources::new(own), seen),
        None => check_operations(&content, resources, seen),
    }
}

/// Whether a stream goes on to its end, as far as its outermost encoding can show.
fn is_whole(stream: &Stream) -> bool {
    let data = stream.raw_data();
    match stream.filters().first() {
        Some(Filter::FlateDecode) => data.trim_ascii().is_empty() || inflates(&data),
        Some(Filter::Ascii85Decode) => data.contains(&b'~'),
        // The end marker must follow the last scan, since a thumbnail has one of its own.
        Some(Filter::DctDecode) => find_last(&data, b"\xff\xd9") > find_last(&data, b"\xff\xda"),
        _ => true,
    }
}

/// Some writers leave out the checksum or the last block, and lose nothing by that.
fn inflates(data: &[u8]) -> bool {
    match io::copy(&mut ZlibDecoder::new(data), &mut io::sink()) {
        Ok(_) => true,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            let mut without_header = DeflateDecoder::new(data.get(2..).unwrap_or_default());
            data.trim_ascii_end().ends_with(FLUSHED) || io::copy(&mut without_header, &mut io::sink()).is_ok()
        }
        Err(_) => false,
    }
}
