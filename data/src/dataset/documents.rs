//! Turns a document into the images of its pages, and counts them.

use super::OpenOptions;
use super::name::quoted;
use super::stored::{Page, StoredImage};
use crate::decode::DecodeError;
use crate::fault::Fault;
use crate::pages::{self, DocumentFormat, DrawnPage, PageFile, PageRequest, PageSelection, name_page};
use crate::prompt::IMAGE_PLACEHOLDER;
use crate::record::{ImageBytes, Record};
use quorum_core::text::count;
use std::collections::{HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

/// A document whose selected pages have been drawn.
pub(super) struct Document<'a> {
    /// The file as it is.
    file: ImageBytes,
    is_photograph: bool,
    page_count: u32,
    pages: Vec<DrawnPage>,
    options: &'a OpenOptions,
}

impl<'a> Document<'a> {
    /// `bytes` are those of `file`. A page that is named takes the place of `data.pages`.
    pub fn draw(file: ImageBytes, bytes: &[u8], page: Option<u32>, options: &'a OpenOptions) -> Result<Self, Fault> {
        let refuse = |reason: String| refuse(&file, &reason);
        check_size(bytes.len() as u64, options).map_err(refuse)?;
        let is_photograph = DocumentFormat::detect(bytes) == Some(DocumentFormat::Heic);
        let selection = match page {
            Some(page) => PageSelection::only(page),
            None if is_photograph => PageSelection::default(),
            None => PageSelection::parse(&options.pages).map_err(refuse)?,
        };
        let request = PageRequest {
            bytes,
            hash: &file.hash(),
            selection: &selection,
            max_pages: options.max_pages,
            max_pixels: options.limits.max_pixels,
            is_strict: options.rules().checks_all_parts,
        };
        let drawn = pages::draw(&request).map_err(refuse)?;
        Ok(Self { file, is_photograph, page_count: drawn.page_count, pages: drawn.pages, options })
    }

    /// Whether each of its pages is to be a row.
    pub fn is_split(&self) -> bool {
        self.options.split_pages && !self.is_photograph
    }

    /// All pages as the images of one row. Only the first has a name, which is the document's.
    pub fn join_pages(&self) -> Result<Vec<ImageBytes>, Fault> {
        if self.is_split() && self.pages.len() > 1 {
            let reason = "--split-pages cannot split the row of a table; name each page in a row of its own, as \
                          FILE#page=2, or give the folder of the documents";
            return Err(refuse(&self.file, reason));
        }
        let mut name = self.file.path.clone();
        self.pages.iter().map(|page| self.make_image(page, name.take(), false)).collect()
    }

    /// Each page by itself, with its name.
    pub fn split_pages(&self) -> impl Iterator<Item = (String, Result<ImageBytes, Fault>)> {
        self.pages.iter().map(|page| {
            let name = name_page(self.file.path.as_deref().unwrap_or_default(), page.number);
            (name.clone(), self.make_image(page, Some(name), true))
        })
    }

    fn make_image(&self, page: &DrawnPage, name: Option<String>, stands_alone: bool) -> Result<ImageBytes, Fault> {
        let place = if self.is_photograph { String::new() } else { format!("page {}: ", page.number) };
        let refuse = |reason: &String| refuse(&self.file, &format!("{place}{reason}"));
        let PageFile { path, size, dimensions } = page.image.as_ref().map_err(refuse)?;
        check_size(*size, self.options).map_err(|reason| refuse(&reason))?;
        let origin = Page {
            document: self.file.clone(),
            number: page.number,
            page_count: (!self.is_photograph).then_some(self.page_count),
            stands_alone,
        };
        let stored = StoredImage {
            // Ballots and corrections are stored under this, so it must not depend on the pixels.
            hash: blake3::hash(name_page(&self.file.hash(), page.number).as_bytes()),
            size: *size,
            dimensions: *dimensions,
            file: path.as_path().into(),
            row: AssertUnwindSafe(None),
            page: Some(Box::new(origin)),
        };
        Ok(ImageBytes { bytes: Arc::default(), path: name, stored: Some(Arc::new(stored)) })
    }
}

fn check_size(bytes: u64, options: &OpenOptions) -> Result<(), String> {
    let max = options.limits.max_bytes;
    if bytes > max { Err(DecodeError::TooManyBytes { bytes, max }.to_string()) } else { Ok(()) }
}

fn refuse(file: &ImageBytes, reason: &str) -> Fault {
    Fault::new(Fault::IMAGE_DECODE, format!("{}: {reason}", quoted(file.path.as_deref().unwrap_or("the document"))))
}

/// Repeats each placeholder of a question, once for each page of the file that it stands for.
pub(super) fn place_pages(question: &str, page_counts: impl IntoIterator<Item = usize>) -> String {
    let mut page_counts = page_counts.into_iter();
    let mut placed = String::new();
    for (at, text) in question.split(IMAGE_PLACEHOLDER).enumerate() {
        if at > 0 {
            placed += &IMAGE_PLACEHOLDER.repeat(page_counts.next().unwrap_or(1));
        }
        placed += text;
    }
    placed
}

/// A line on the documents of these records and their pages, if there are any.
pub(super) fn count_pages(records: &[Record], options: &OpenOptions) -> Option<String> {
    let mut page_counts = HashMap::new();
    let mut read = HashSet::new();
    for image in records.iter().flat_map(|record| &record.images) {
        if let Some(Page { document, page_count: Some(page_count), .. }) = image.page() {
            page_counts.insert((&document.path, document.hash()), u64::from(*page_count));
            read.insert((&document.path, image.hash()));
        }
    }
    let all: u64 = page_counts.values().sum();
    let found = format!("{} with {}", count(page_counts.len() as u64, "document"), count(all, "page"));
    let selection = if options.pages.is_empty() { String::new() } else { format!(" (--pages {})", options.pages) };
    match all - read.len() as u64 {
        0 => (all > 0).then_some(found),
        unread => Some(format!("{found}; {} left out{selection}", count(unread, "page"))),
    }
}
