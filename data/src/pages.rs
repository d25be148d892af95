//! Documents and their pages. Nothing is rendered here: an executable that reads documents installs a [`Renderer`], so
//! that the learner and the workers need none.

use quorum_core::config::CacheSection;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

/// Joins a document's name and a page's number, as in a link to a PDF's page.
const PAGE_MARK: &str = "#page=";
/// A PDF's header may follow this many other bytes.
const PDF_PREAMBLE: usize = 1024;
const NO_RENDERER: &str = "only the command `quorum` can render its pages; convert it to PNG or JPEG";

static RENDERER: OnceLock<Renderer> = OnceLock::new();
static INSPECTOR: OnceLock<Inspector> = OnceLock::new();
static CACHE: Mutex<Option<CacheSection>> = Mutex::new(None);

/// The formats that a [`Renderer`] turns into images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DocumentFormat {
    Pdf,
    Tiff,
    /// One photograph, which has no pages to select.
    Heic,
}

impl DocumentFormat {
    /// The format of a file that begins with these bytes.
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        let brand = bytes.get(4..12).unwrap_or_default();
        if [b"II*\0", b"MM\0*", b"II+\0", b"MM\0+"].iter().any(|magic| bytes.starts_with(*magic)) {
            Some(Self::Tiff)
        } else if [b"ftypheic", b"ftypheix", b"ftypmif1"].iter().any(|magic| brand == *magic) {
            Some(Self::Heic)
        } else if image::guess_format(bytes).is_ok() {
            None
        } else {
            bytes.windows(5).take(PDF_PREAMBLE).any(|start| start == b"%PDF-").then_some(Self::Pdf)
        }
    }
}

/// A value of `data.pages`.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PageSelection {
    /// Empty for all pages.
    pub ranges: Vec<PageRange>,
}

/// Pages count from 1, and `None` is the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PageRange {
    pub from: Option<u32>,
    pub to: Option<u32>,
}

impl PageSelection {
    /// # Errors
    /// The text is no list such as `1-3,last`.
    pub fn parse(text: &str) -> Result<Self, String> {
        if matches!(text.trim(), "" | "all") {
            return Ok(Self::default());
        }
        let ranges = text.split(',').map(parse_range).collect::<Option<_>>();
        let refuse = || format!("`{text}` is no list of pages; count from 1, as in 1, 2-last or 1-3,last");
        ranges.map(|ranges| Self { ranges }).ok_or_else(refuse)
    }

    pub fn only(page: u32) -> Self {
        Self { ranges: vec![PageRange { from: Some(page), to: Some(page) }] }
    }

    /// The selected pages of a document with so many, in the document's order.
    pub fn list(&self, pages: u32) -> Vec<u32> {
        let is_selected = |page: &u32| {
            let covers = |range: &PageRange| (range.from.unwrap_or(pages)..=range.to.unwrap_or(pages)).contains(page);
            self.ranges.is_empty() || self.ranges.iter().any(covers)
        };
        (1..=pages).filter(is_selected).collect()
    }
}

fn parse_range(text: &str) -> Option<PageRange> {
    let parse_page = |page: &str| match page.trim() {
        "last" => Some(None),
        number => number.parse::<u32>().ok().filter(|number| *number > 0).map(Some),
    };
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let range = PageRange { from: parse_page(from)?, to: parse_page(to)? };
    (range.from.unwrap_or(u32::MAX) <= range.to.unwrap_or(u32::MAX)).then_some(range)
}

/// The name of a page that stands alone, such as `scan.pdf#page=2`.
pub fn name_page(document: &str, number: u32) -> String {
    format!("{document}{PAGE_MARK}{number}")
}

/// Undoes [`name_page`].
pub fn split_page_name(name: &str) -> Option<(&str, u32)> {
    let (document, number) = name.rsplit_once(PAGE_MARK)?;
    Some((document, number.parse().ok()?))
}

/// Splits a name such as `scan.pdf#page=2` or `scan.pdf#page=1-3,last` into the document and its pages.
pub fn split_range_name(name: &str) -> Option<(&str, PageSelection)> {
    let (document, pages) = name.rsplit_once(PAGE_MARK)?;
    let selection = PageSelection::parse(pages).ok().filter(|selection| !selection.ranges.is_empty())?;
    Some((document, selection))
}

/// A document, and what to render of it.
pub struct PageRequest<'a> {
    pub bytes: &'a [u8],
    /// BLAKE3 of the bytes, in hex.
    pub hash: &'a str,
    pub selection: &'a PageSelection,
    pub max_pages: u32,
    pub max_pixels: u64,
}

/// What is known of a document before any page is rendered.
pub enum Inspection {
    Opened {
        page_count: u32,
        /// The numbers of the selected pages. There is at least one.
        selected: Vec<u32>,
        unclear_fields: Vec<UnclearField>,
    },
    /// None of its pages can be rendered.
    Refused {
        reason: String,
        /// `None` if it cannot even be opened.
        page_count: Option<u32>,
    },
}

/// A field of a PDF form that may be rendered with another text than its value.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct UnclearField {
    pub page: u32,
    pub name: String,
}

pub struct RenderedDocument {
    /// All of its pages, selected or not.
    pub page_count: u32,
    /// The selected ones. There is at least one.
    pub pages: Vec<RenderedPage>,
    pub unclear_fields: Vec<UnclearField>,
}

pub struct RenderedPage {
    /// From 1.
    pub number: u32,
    /// Or why the page could not be rendered whole.
    pub image: Result<PageFile, String>,
}

/// A page as a PNG or JPEG file.
#[derive(Clone)]
pub struct PageFile {
    pub path: PathBuf,
    pub size: u64,
    pub dimensions: (u32, u32),
    /// The name and a digest of each installed font that it was rendered with.
    pub fonts: Vec<String>,
}

/// Its error says what is wrong with the whole document.
pub type Renderer = fn(&PageRequest) -> Result<RenderedDocument, String>;

/// Lets this process read documents. Only the first call counts.
pub fn install_renderer(renderer: Renderer) {
    RENDERER.get_or_init(|| renderer);
}

/// It fails if the document has none of the selected pages, or for a reason that is not the document's fault.
pub type Inspector = fn(&PageRequest) -> Result<Inspection, String>;

/// Lets this process open documents without rendering them. Only the first call counts.
pub fn install_inspector(inspector: Inspector) {
    INSPECTOR.get_or_init(|| inspector);
}

/// Has this process render pages into the cache of a command's configuration.
pub fn use_cache(cache: &CacheSection) {
    *CACHE.lock().unwrap_or_else(PoisonError::into_inner) = Some(cache.clone());
}

/// The directory of that cache, or of the default one. `None` if it needs a home directory and there is none.
pub fn locate_cache() -> Option<PathBuf> {
    CACHE.lock().unwrap_or_else(PoisonError::into_inner).clone().unwrap_or_default().root()
}

pub(crate) fn render(request: &PageRequest) -> Result<RenderedDocument, String> {
    RENDERER.get().ok_or(NO_RENDERER)?(request)
}

pub(crate) fn inspect(request: &PageRequest) -> Result<Inspection, String> {
    INSPECTOR.get().ok_or(NO_RENDERER)?(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_selected_page_comes_once_and_in_order() {
        let list = |text: &str, pages: u32| PageSelection::parse(text).unwrap().list(pages);
        assert_eq!(list("", 3), [1, 2, 3]);
        assert_eq!(list("last, 1-2", 5), [1, 2, 5]);
        assert_eq!(list("1-3,last", 2), [1, 2]);
        assert_eq!(list("2-last", 3), [2, 3]);
        assert!(list("2-last", 1).is_empty());
        for wrong in ["0", "-1", "2-", "3-1", "last-1", "1,,2", "first", "1-2-3"] {
            assert!(PageSelection::parse(wrong).unwrap_err().contains(wrong));
        }
    }

    #[test]
    fn an_image_that_mentions_a_pdf_is_no_document() {
        assert_eq!(DocumentFormat::detect(b"\xef\xbb\xbf\n%PDF-1.7"), Some(DocumentFormat::Pdf));
        assert_eq!(DocumentFormat::detect(b"\x89PNG\r\n\x1a\n from %PDF-1.7"), None);
    }
}
