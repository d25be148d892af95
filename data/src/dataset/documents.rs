//! Turns a document into the images of its pages, which are rendered at once or on demand.
//!
//! With `--split-pages`, a row is named `scan.pdf#page=2`. A table of your own can name pages in the same way, or a
//! range such as `scan.pdf#page=1-2`.
//!
//! Replies and corrections belong to the pages that were read, so a change of `--pages` loses them.

use super::OpenOptions;
use super::name::quoted;
use super::stored::{DocumentPage, StoredImage};
use crate::decode::{DecodeError, Limits};
use crate::error::DataError;
use crate::fault::Fault;
use crate::pages::{self, DocumentFormat, Inspection, PageFile, PageRequest, PageSelection, UnclearField, name_page};
use crate::prompt::IMAGE_PLACEHOLDER;
use crate::record::ImageBytes;
use quorum_core::text::count;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// What decides how a page is rendered, and whether it is refused.
#[derive(Clone, Copy)]
pub(crate) struct RenderSettings {
    limits: Limits,
    max_pages: u32,
}

/// What happens once a page is asked for.
#[derive(Clone)]
pub(crate) enum Deferred {
    Render(Arc<DeferredPages>),
    /// No page of its document can be rendered, for this reason.
    Refuse(Arc<str>),
}

/// The selected pages of a document that is rendered on demand.
pub(crate) struct DeferredPages {
    settings: RenderSettings,
    selection: PageSelection,
    /// The pages that have been tried, by their numbers.
    tried: Mutex<HashMap<u32, Result<PageFile, String>>>,
}

/// How much of a document to render, when one of its pages is asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    OnePage,
    /// This opens the file only once.
    AllPages,
}

enum PageImage {
    /// Or why it could not be rendered whole.
    Rendered(Result<PageFile, String>),
    Deferred(Deferred),
}

struct SelectedPage {
    /// From 1.
    number: u32,
    image: PageImage,
}

/// A document with its selected pages.
pub(super) struct Document<'a> {
    /// The file as it is.
    file: ImageBytes,
    is_photograph: bool,
    page_count: u32,
    pages: Vec<SelectedPage>,
    unclear_fields: Vec<UnclearField>,
    options: &'a OpenOptions,
}

impl RenderSettings {
    fn to_request<'a>(self, bytes: &'a [u8], hash: &'a str, selection: &'a PageSelection) -> PageRequest<'a> {
        PageRequest { bytes, hash, selection, max_pages: self.max_pages, max_pixels: self.limits.max_pixels }
    }
}

impl<'a> Document<'a> {
    /// `bytes` are those of `file`. Pages that are `named` replace `data.pages`.
    pub fn open(
        file: ImageBytes,
        bytes: &[u8],
        named: Option<PageSelection>,
        options: &'a OpenOptions,
    ) -> Result<Self, Fault> {
        let refuse = |reason: String| refuse(&file, &reason);
        check_size(bytes.len() as u64, &options.limits).map_err(refuse)?;
        let is_photograph = DocumentFormat::detect(bytes) == Some(DocumentFormat::Heic);
        let last_named = named.iter().flat_map(|named| &named.ranges).filter_map(|range| range.to.or(range.from)).max();
        let selection = match named {
            Some(named) => named,
            None if is_photograph => PageSelection::default(),
            None => PageSelection::parse(&options.pages).map_err(refuse)?,
        };
        let settings = RenderSettings { limits: options.limits, max_pages: options.max_pages };
        let hash = file.hash();
        let request = settings.to_request(bytes, &hash, &selection);

        let mut document = Self {
            file: file.clone(),
            is_photograph,
            page_count: 1,
            pages: Vec::new(),
            unclear_fields: Vec::new(),
            options,
        };
        if options.render_on_demand {
            document.list_pages(&request, settings).map_err(refuse)?;
        } else {
            document.render_pages(&request).map_err(refuse)?;
        }
        let is_refused = matches!(
            document.pages.first(),
            Some(SelectedPage { image: PageImage::Deferred(Deferred::Refuse(_)), .. })
        );
        if let Some(page) = last_named.filter(|&page| page > document.page_count && !is_refused) {
            return Err(refuse(format!(
                "the row names page {page}, but it has {}",
                count(document.page_count.into(), "page")
            )));
        }
        Ok(document)
    }

    fn render_pages(&mut self, request: &PageRequest) -> Result<(), String> {
        let rendered = pages::render(request)?;
        self.page_count = rendered.page_count;
        self.unclear_fields = rendered.unclear_fields;
        for page in rendered.pages {
            self.pages.push(SelectedPage { number: page.number, image: PageImage::Rendered(page.image) });
        }
        Ok(())
    }

    /// A document that cannot be opened gets one page, so that files can vote on it.
    fn list_pages(&mut self, request: &PageRequest, settings: RenderSettings) -> Result<(), String> {
        match pages::inspect(request)? {
            Inspection::Opened { page_count, selected, unclear_fields } => {
                self.page_count = page_count;
                self.unclear_fields = unclear_fields;
                let pages = DeferredPages { settings, selection: request.selection.clone(), tried: Mutex::default() };
                self.defer(selected, &Deferred::Render(Arc::new(pages)));
            }
            // Its rows are numbered as if its pages were rendered at once.
            Inspection::Refused { reason, .. } if self.is_split() => return Err(reason),
            Inspection::Refused { reason, page_count } => {
                self.page_count = page_count.unwrap_or(1);
                let first = request.selection.ranges.first().and_then(|range| range.from).unwrap_or(1);
                let selected = page_count.map_or(vec![first], |pages| request.selection.list(pages));
                self.defer(selected, &Deferred::Refuse(reason.into()));
            }
        }
        Ok(())
    }

    fn defer(&mut self, numbers: Vec<u32>, deferred: &Deferred) {
        for number in numbers {
            self.pages.push(SelectedPage { number, image: PageImage::Deferred(deferred.clone()) });
        }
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

    /// The images of a row that is about a range of pages, and not about the document. Only the first has a name.
    pub fn join_range(&self, name: &str) -> Result<Vec<ImageBytes>, Fault> {
        let mut name = Some(name.to_owned());
        self.pages.iter().map(|page| self.make_image(page, name.take(), true)).collect()
    }

    /// Each page by itself, with its name.
    pub fn split_pages(&self) -> impl Iterator<Item = (String, Result<ImageBytes, Fault>)> {
        self.pages.iter().map(|page| {
            let name = name_page(self.file.path.as_deref().unwrap_or_default(), page.number);
            (name.clone(), self.make_image(page, Some(name), true))
        })
    }

    fn make_image(&self, page: &SelectedPage, name: Option<String>, stands_alone: bool) -> Result<ImageBytes, Fault> {
        let unclear_fields = self.unclear_fields.iter().filter(|field| field.page == page.number);
        let mut origin = DocumentPage {
            document: self.file.clone(),
            number: page.number,
            page_count: (!self.is_photograph).then_some(self.page_count),
            stands_alone,
            deferred: None,
            unclear_fields: unclear_fields.map(|field| field.name.clone()).collect(),
            fonts: Vec::new(),
        };
        let mut stored = StoredImage {
            finder: AssertUnwindSafe(None),
            // Ballots and corrections are stored under this, so it must not depend on the pixels.
            hash: blake3::hash(name_page(&self.file.hash(), page.number).as_bytes()),
            size: 0,
            dimensions: (0, 0),
            file: Path::new("").into(),
            row: AssertUnwindSafe(None),
            page: None,
        };
        match &page.image {
            PageImage::Deferred(deferred) => origin.deferred = Some(deferred.clone()),
            PageImage::Rendered(rendered) => {
                let refuse = |reason: &String| refuse(&self.file, &origin.add_number(reason));
                let file = rendered.as_ref().map_err(refuse)?;
                check_size(file.size, &self.options.limits).map_err(|reason| refuse(&reason))?;
                stored.size = file.size;
                stored.dimensions = file.dimensions;
                stored.file = file.path.as_path().into();
                origin.fonts.clone_from(&file.fonts);
            }
        }
        stored.page = Some(Box::new(origin));
        Ok(ImageBytes { bytes: Arc::default(), path: name, stored: Some(Arc::new(stored)) })
    }
}

impl DocumentPage {
    /// Renders it, or finds it in the cache. `None` if it was rendered when its data set was opened.
    pub(crate) fn render_on_demand(&self, demand: Demand) -> Option<Result<PageFile, DataError>> {
        let rendered = match self.deferred.as_ref()? {
            Deferred::Refuse(reason) => Err(reason.to_string()),
            Deferred::Render(pages) => self.render(pages, demand),
        };
        Some(rendered.map_err(|reason| DataError::Unrenderable { reason: refuse(&self.document, &reason).reason }))
    }

    fn render(&self, pages: &DeferredPages, demand: Demand) -> Result<PageFile, String> {
        let mut tried = pages.tried.lock().unwrap_or_else(PoisonError::into_inner);
        // The user may have emptied the cache meanwhile.
        let is_current = |outcome: &Result<PageFile, String>| outcome.as_ref().map_or(true, |file| file.path.exists());
        if !tried.get(&self.number).is_some_and(is_current) {
            let bytes = self.document.load().map_err(|error| error.to_string())?;
            let hash = self.document.hash();
            let render =
                |selection: &PageSelection| pages::render(&pages.settings.to_request(&bytes, &hash, selection));
            // A page that crashes the renderer costs no other.
            let all = if demand == Demand::AllPages { render(&pages.selection).ok() } else { None };
            let rendered = all.map_or_else(|| render(&PageSelection::only(self.number)), Ok)?;
            tried.extend(rendered.pages.into_iter().map(|page| (page.number, page.image)));
        }
        let outcome = tried.get(&self.number).cloned().ok_or("it has no such page")?;
        let file = outcome.map_err(|reason| self.add_number(&reason))?;
        check_size(file.size, &pages.settings.limits).map_err(|reason| self.add_number(&reason))?;
        Ok(file)
    }

    /// Says which page a reason is about. A photograph has no pages.
    fn add_number(&self, reason: &str) -> String {
        if self.page_count.is_some() { format!("page {}: {reason}", self.number) } else { reason.to_owned() }
    }
}

fn check_size(bytes: u64, limits: &Limits) -> Result<(), String> {
    let max = limits.max_bytes;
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
