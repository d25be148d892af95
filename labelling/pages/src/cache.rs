//! A document's folder in the cache: its number of pages, and each page's image or the reason why it has none.

use crate::words::Word;
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::{CompressionType, FilterType, PngEncoder};
use image::{DynamicImage, ImageReader};
use quorum_core::durable;
use quorum_data::pages::{PageFile, PageRequest, UnclearField};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

/// Raise it whenever a library or this crate renders or refuses any page differently.
const RENDERER_VERSION: u32 = 13;
/// A page that takes more bytes as a PNG is a photograph or a scan, and is stored as a JPEG.
const LARGEST_PNG: usize = 8 << 20;
const JPEG_QUALITY: u8 = 95;
/// Stands for a page's number while the document is being opened.
pub(crate) const OPENING: u32 = 0;

#[derive(Serialize, Deserialize)]
pub(crate) struct DocumentCache {
    dir: PathBuf,
}

/// How a page depends on the fonts of this machine.
#[derive(Default)]
pub(crate) struct FontUse {
    pub installed: Vec<UsedFont>,
    /// Whether it was refused because no font has its letters.
    pub is_lacking: bool,
}

/// An installed font that a page was rendered with.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct UsedFont {
    /// With a digest of its file.
    name: String,
    path: PathBuf,
    /// The file's size and time of change.
    stamp: Option<(u64, SystemTime)>,
}

impl UsedFont {
    pub fn new(name: &str, path: &Path, content: &[u8]) -> Self {
        let name = format!("{name} ({:.12})", blake3::hash(content).to_hex());
        Self { name, path: path.to_owned(), stamp: read_stamp(path) }
    }
}

fn read_stamp(path: &Path) -> Option<(u64, SystemTime)> {
    let metadata = path.metadata().ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

impl DocumentCache {
    pub fn locate(request: &PageRequest) -> io::Result<Self> {
        let root = quorum_data::pages::locate_cache().ok_or_else(|| io::Error::other("there is no home directory"))?;
        // The limit decides which pages are refused.
        let renderer = format!("{RENDERER_VERSION}-{}", request.max_pixels);
        Ok(Self { dir: std::path::absolute(root)?.join("pages").join(renderer).join(request.hash) })
    }

    /// Documents may be confidential, so only their user can read the folder.
    pub fn create(&self) -> io::Result<&Path> {
        fs::create_dir_all(durable::parent(&self.dir))?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        Ok(&self.dir)
    }

    pub fn read_count(&self) -> Option<u32> {
        fs::read_to_string(self.dir.join("count")).ok()?.parse().ok()
    }

    pub fn write_count(&self, pages: u32) -> io::Result<()> {
        durable::write(&self.dir.join("count"), pages.to_string().as_bytes())
    }

    /// Empty if the document has no digest of its look.
    pub fn read_look(&self) -> Option<String> {
        fs::read_to_string(self.dir.join("look")).ok()
    }

    pub fn write_look(&self, look: &str) -> io::Result<()> {
        durable::write(&self.dir.join("look"), look.as_bytes())
    }

    pub fn read_unclear_fields(&self) -> Vec<UnclearField> {
        read_list(&self.dir.join("fields"))
    }

    pub fn write_unclear_fields(&self, fields: &[UnclearField]) -> io::Result<()> {
        write_list(&self.dir.join("fields"), fields)
    }

    /// Why the renderer could not go on at this page.
    pub fn read_fatal(&self, page: u32) -> Option<String> {
        fs::read_to_string(self.locate_file(page, "fatal")).ok()
    }

    pub fn write_fatal(&self, page: u32, reason: &str) -> io::Result<()> {
        durable::write(&self.locate_file(page, "fatal"), reason.as_bytes())
    }

    /// `None` if the page has not been tried yet, or should be tried again because the fonts may have changed.
    pub fn read_page(&self, page: u32) -> Option<Result<PageFile, String>> {
        if let Ok(reason) = fs::read_to_string(self.locate_file(page, "refused")) {
            return Some(Err(reason));
        }
        let path = self.locate_file(page, "image");
        let dimensions = ImageReader::open(&path).ok()?.with_guessed_format().ok()?.into_dimensions().ok()?;
        let fonts: Vec<UsedFont> = read_list(&self.locate_file(page, "fonts"));
        if fonts.iter().any(|font| read_stamp(&font.path) != font.stamp) {
            return None;
        }
        let fonts = fonts.into_iter().map(|font| font.name).collect();
        Some(Ok(PageFile { size: path.metadata().ok()?.len(), dimensions, path, fonts }))
    }

    /// Why the page was last refused, if that was for want of a font.
    pub fn read_lack_of_font(&self, page: u32) -> Option<String> {
        fs::read_to_string(self.locate_file(page, "fontless")).ok()
    }

    pub fn write_page(&self, page: u32, rendered: &Result<DynamicImage, String>, fonts: &FontUse) -> io::Result<()> {
        match rendered {
            Ok(image) => {
                let path = self.locate_file(page, "image");
                if self.read_page(page).is_none() {
                    // An image that was rendered with an earlier font must not stand beside the new list.
                    _ = fs::remove_file(&path);
                }
                write_list(&self.locate_file(page, "fonts"), &fonts.installed)?;
                durable::write(&path, &encode(image).map_err(io::Error::other)?)
            }
            Err(reason) if fonts.is_lacking => durable::write(&self.locate_file(page, "fontless"), reason.as_bytes()),
            Err(reason) => durable::write(&self.locate_file(page, "refused"), reason.as_bytes()),
        }
    }

    pub fn read_words(&self, page: u32) -> Option<Vec<Word>> {
        serde_json::from_slice(&fs::read(self.locate_file(page, "words")).ok()?).ok()
    }

    pub fn write_words(&self, page: u32, words: &[Word]) -> io::Result<()> {
        durable::write(&self.locate_file(page, "words"), &serde_json::to_vec(words)?)
    }

    fn locate_file(&self, page: u32, extension: &str) -> PathBuf {
        self.dir.join(format!("{page}.{extension}"))
    }
}

/// An empty list has no file.
fn read_list<T: DeserializeOwned>(path: &Path) -> Vec<T> {
    fs::read(path).ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}

fn write_list<T: Serialize>(path: &Path, list: &[T]) -> io::Result<()> {
    if list.is_empty() { Ok(()) } else { durable::write(path, &serde_json::to_vec(list)?) }
}

fn encode(image: &DynamicImage) -> image::ImageResult<Vec<u8>> {
    let mut bytes = Vec::new();
    image.write_with_encoder(PngEncoder::new_with_quality(&mut bytes, CompressionType::Fast, FilterType::Up))?;
    let is_opaque = || image.as_rgba8().is_none_or(|rgba| rgba.pixels().all(|pixel| pixel[3] == u8::MAX));
    if bytes.len() > LARGEST_PNG && is_opaque() {
        bytes.clear();
        image.write_with_encoder(JpegEncoder::new_with_quality(&mut bytes, JPEG_QUALITY))?;
    }
    Ok(bytes)
}
